-- Sets up the Refrain connector "people". Requires PostgreSQL 15 or later.
-- Run this script again after changing the connector's configuration. It revokes no grants.
BEGIN;
SET LOCAL client_min_messages = warning;
-- Queries would queue behind this script while it waits for a lock.
SET LOCAL lock_timeout = '5s';

DO $do$ BEGIN
  IF NOT EXISTS (SELECT FROM pg_roles WHERE rolname = 'sync') THEN
    CREATE ROLE "sync" LOGIN;
  END IF;
END $do$;

CREATE SCHEMA IF NOT EXISTS refrain_internal;

CREATE TABLE IF NOT EXISTS refrain_internal."people_decisions" (
  identifier_type text COLLATE "C" NOT NULL,
  identifier text COLLATE "C" NOT NULL,
  allowed boolean NOT NULL,
  reason text NOT NULL,
  PRIMARY KEY (identifier, identifier_type)
);

CREATE TABLE IF NOT EXISTS refrain_internal."people_status" (
  singleton boolean PRIMARY KEY DEFAULT true CHECK (singleton),
  scope text NOT NULL,
  writer uuid,
  revision bigint,
  fresh_until timestamptz NOT NULL DEFAULT '-infinity'
);

-- Decisions for another namespace, purpose or region expire at once.
DELETE FROM refrain_internal."people_status" WHERE scope <> 'default analytics';
INSERT INTO refrain_internal."people_status" (scope) VALUES ('default analytics') ON CONFLICT DO NOTHING;
UPDATE refrain_internal."people_status"
SET fresh_until = least(fresh_until, clock_timestamp() + interval '60 seconds');

-- The allowed identifiers. Empty unless the decisions are fresh.
CREATE OR REPLACE VIEW refrain_internal."people_allowed" WITH (security_barrier) AS
SELECT identifier_type, identifier FROM refrain_internal."people_decisions"
WHERE allowed AND (SELECT fresh_until > clock_timestamp() FROM refrain_internal."people_status");

-- The connector's privileges.
GRANT USAGE ON SCHEMA refrain_internal TO "sync";
GRANT SELECT, INSERT, UPDATE, DELETE ON refrain_internal."people_decisions" TO "sync";
GRANT SELECT, UPDATE (writer, revision, fresh_until) ON refrain_internal."people_status" TO "sync";
GRANT USAGE ON SCHEMA "public" TO "sync";
GRANT SELECT ("email", "id") ON "public"."customers" TO "sync";

-- The table with a column for the decision. Readers need their own access to the table.
CREATE SCHEMA IF NOT EXISTS refrain;
CREATE OR REPLACE VIEW refrain."people" WITH (security_invoker) AS
SELECT NOT (
  (coalesce("public"."customers"."email"::text COLLATE "C", '') <> '' OR coalesce("public"."customers"."id"::text COLLATE "C", '') <> '')
  AND (coalesce("public"."customers"."email"::text COLLATE "C", '') = '' OR EXISTS (
    SELECT FROM refrain_internal."people_allowed" AS refrain_allowed
    WHERE refrain_allowed.identifier_type = 'email'
      AND refrain_allowed.identifier = "public"."customers"."email"::text COLLATE "C"))
  AND (coalesce("public"."customers"."id"::text COLLATE "C", '') = '' OR EXISTS (
    SELECT FROM refrain_internal."people_allowed" AS refrain_allowed
    WHERE refrain_allowed.identifier_type = 'account'
      AND refrain_allowed.identifier = "public"."customers"."id"::text COLLATE "C"))
) AS "opted_out", "public"."customers".*
FROM "public"."customers";
GRANT USAGE ON SCHEMA refrain TO "app";
GRANT SELECT ON refrain."people", refrain_internal."people_allowed" TO "app";

DROP POLICY IF EXISTS "refrain:people" ON "public"."customers";
DROP POLICY IF EXISTS "refrain:people:guard" ON "public"."customers";
DROP POLICY IF EXISTS "refrain:people:audience" ON "public"."customers";
CREATE POLICY "refrain:people:audience" ON "public"."customers" FOR SELECT TO "sync" USING (true);
-- Policies do not apply to queries that name a partition or a child table.
DO $do$ BEGIN
  DECLARE exposed record; BEGIN
    FOR exposed IN WITH RECURSIVE children (child) AS (
      SELECT inhrelid FROM pg_inherits WHERE inhparent = '"public"."customers"'::regclass
      UNION SELECT inhrelid FROM pg_inherits JOIN children ON inhparent = child
    ) SELECT reader, child::regclass FROM children, unnest(ARRAY['analyst']) AS reader
    WHERE has_any_column_privilege(reader, child, 'SELECT') LOOP
      RAISE 'revoke the access of % to %, which bypasses the policy', exposed.reader, exposed.child;
    END LOOP;
  END;
END $do$;
-- Enables row security. The policy refrain_unrestricted preserves the access of other
-- roles. Drop it before you add a permissive policy, which would otherwise have no effect.
DO $do$ BEGIN
  IF NOT (SELECT relrowsecurity FROM pg_class WHERE oid = '"public"."customers"'::regclass) THEN
    ALTER TABLE "public"."customers" ENABLE ROW LEVEL SECURITY;
    DROP POLICY IF EXISTS refrain_unrestricted ON "public"."customers";
    CREATE POLICY refrain_unrestricted ON "public"."customers" USING (true);
  END IF;
END $do$;
GRANT SELECT ON refrain_internal."people_allowed" TO "analyst";
CREATE POLICY "refrain:people" ON "public"."customers" AS RESTRICTIVE FOR SELECT TO "analyst" USING (
  (coalesce("public"."customers"."email"::text COLLATE "C", '') <> '' OR coalesce("public"."customers"."id"::text COLLATE "C", '') <> '')
  AND (coalesce("public"."customers"."email"::text COLLATE "C", '') = '' OR EXISTS (
    SELECT FROM refrain_internal."people_allowed" AS refrain_allowed
    WHERE refrain_allowed.identifier_type = 'email'
      AND refrain_allowed.identifier = "public"."customers"."email"::text COLLATE "C"))
  AND (coalesce("public"."customers"."id"::text COLLATE "C", '') = '' OR EXISTS (
    SELECT FROM refrain_internal."people_allowed" AS refrain_allowed
    WHERE refrain_allowed.identifier_type = 'account'
      AND refrain_allowed.identifier = "public"."customers"."id"::text COLLATE "C"))
);
-- Hides all rows if a DROP ... CASCADE removes the policy above.
CREATE POLICY "refrain:people:guard" ON "public"."customers" AS RESTRICTIVE FOR SELECT TO "analyst" USING (
  EXISTS (SELECT FROM pg_catalog.pg_policy WHERE polrelid = '"public"."customers"'::regclass AND polname = 'refrain:people')
);

COMMIT;
