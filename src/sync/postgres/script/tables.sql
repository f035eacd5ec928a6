-- Sets up the Refrain connector "{name}". Requires PostgreSQL 15 or later.
-- Run this script again after changing the connector's configuration. It revokes no grants.
BEGIN;
SET LOCAL client_min_messages = warning;
SET LOCAL statement_timeout = 0;

-- Takes all locks or none. Queries lock these relations in any order, so waiting for one lock while
-- holding another could deadlock. The waits are short, because queries queue behind them.
DO {$}
DECLARE
  relation regclass;
BEGIN
  FOR attempt IN 1..20 LOOP
    BEGIN
      PERFORM set_config('lock_timeout', '1s', true);
      FOR relation IN
        SELECT oid FROM (
          SELECT to_regclass(name)::oid, place
          FROM unnest(ARRAY[{locked}]) WITH ORDINALITY AS names (name, place)
          UNION SELECT polrelid, 2 FROM pg_policy WHERE polname = 'refrain:{name}:related'
        ) AS relations (oid, place) WHERE oid IS NOT NULL ORDER BY place
      LOOP
        EXECUTE format('LOCK TABLE ONLY %s IN ACCESS EXCLUSIVE MODE', relation);
        PERFORM set_config('lock_timeout', '40ms', true);
      END LOOP;
      RETURN;
    EXCEPTION WHEN lock_not_available OR deadlock_detected THEN
      PERFORM pg_sleep(0.5);
    END;
  END LOOP;
  RAISE 'cannot lock %; apply the script again when no long query uses it', relation;
END {$};
SET LOCAL lock_timeout = '500ms';

DO {$} BEGIN
  IF NOT EXISTS (SELECT FROM pg_roles WHERE rolname = {role_name}) THEN
    CREATE ROLE {role} LOGIN;
  END IF;
END {$};

CREATE SCHEMA IF NOT EXISTS refrain_internal;

CREATE TABLE IF NOT EXISTS {decisions} (
  identifier_type text COLLATE "C" NOT NULL,
  identifier text COLLATE "C" NOT NULL,
  allowed boolean NOT NULL,
  reason text NOT NULL,
  PRIMARY KEY (identifier, identifier_type)
);

-- One bit per primary key, which is set if the row is allowed.
CREATE TABLE IF NOT EXISTS {chunks} (chunk bigint PRIMARY KEY, bits bytea NOT NULL);

CREATE TABLE IF NOT EXISTS {status} (
  singleton boolean PRIMARY KEY DEFAULT true CHECK (singleton),
  scope text NOT NULL,
  writer uuid,
  revision bigint,
  fresh_until timestamptz NOT NULL DEFAULT '-infinity'
);
ALTER TABLE {status}
  ADD IF NOT EXISTS layout text,
  ADD IF NOT EXISTS script_id uuid,
  -- Tells the connector that an all-zero ID beside a real identifier needs no decision.
  ADD IF NOT EXISTS ignores_zeros boolean DEFAULT true,
  ADD IF NOT EXISTS key_column text,
  ADD IF NOT EXISTS bitmap_writer uuid,
  ADD IF NOT EXISTS bitmap_table oid,
  ADD IF NOT EXISTS bitmap_horizon xid8,
  ADD IF NOT EXISTS bitmap_first bigint,
  ADD IF NOT EXISTS bitmap_last bigint;

-- Decisions for another namespace, purpose or region expire at once.
DELETE FROM {status} WHERE scope <> {scope};
INSERT INTO {status} (scope) VALUES ({scope}) ON CONFLICT DO NOTHING;
UPDATE {status} SET
  fresh_until = least(fresh_until, clock_timestamp() + interval '{freshness} seconds'),
  -- A migration may have replaced a column without changing any row version.
  bitmap_writer = NULL,
  script_id = gen_random_uuid(),
  layout = {layout};

-- Called for a statement that starts after the decisions in its snapshot have expired.
CREATE OR REPLACE FUNCTION {stale}(fresh_until timestamptz) RETURNS boolean
LANGUAGE plpgsql STABLE PARALLEL SAFE AS {$} BEGIN
  IF {raises} THEN
    RAISE object_not_in_prerequisite_state USING
      MESSAGE = 'the opt-outs of the Refrain connector "{name}" are stale',
      DETAIL = format('The decisions in this snapshot expired at %s.', fresh_until),
      HINT = 'Retry in a new transaction. If that fails, run `refrain sync status`.';
  END IF;
  RETURN false;
END {$};

-- The allowed identifiers. Empty unless the decisions are fresh.
CREATE OR REPLACE VIEW {allowed} WITH (security_barrier) AS
SELECT identifier_type, identifier FROM {decisions}
WHERE allowed AND (
  SELECT CASE WHEN max(fresh_until) > statement_timestamp() THEN true
    ELSE {stale}(max(fresh_until)) END
  FROM {status});

-- The same identifiers without the barrier, which would keep a join from using the index. Readers
-- cannot add conditions, because they have no access to this schema. The CASE hides the statistics
-- of `allowed`: if outdated ones predicted no rows, a join could take quadratic time.
CREATE OR REPLACE VIEW {joined} AS
SELECT identifier_type, identifier FROM {decisions}
WHERE CASE WHEN allowed THEN true END IS NOT NULL AND (
  SELECT CASE WHEN max(fresh_until) > statement_timestamp() THEN true
    ELSE {stale}(max(fresh_until)) END
  FROM {status});

-- The low cost keeps the planner from compiling a query for lookups that it rarely performs.
CREATE OR REPLACE FUNCTION {allows}(kind text, value text) RETURNS boolean
STABLE PARALLEL SAFE COST 1
RETURN EXISTS (
  SELECT FROM {allowed} WHERE identifier_type = kind AND identifier = value COLLATE "C");

-- The bitmap, if it is valid. It applies to row versions whose transaction ID is outside the range
-- from `horizon` to `future`. IDs are compared as bytes, so the range must not wrap around.
-- Only `source` expires, because a cursor may read the other columns in a later statement.
CREATE OR REPLACE VIEW {bitmap} AS
SELECT CASE WHEN fresh_until > statement_timestamp()
    AND (SELECT count(*) FROM {chunks}) = (bitmap_last >> 13) - (bitmap_first >> 13) + 1
  THEN bitmap_table END AS source,
  bitmap_first AS first, bitmap_last AS last,
  xidsend(bitmap_horizon::xid) AS horizon, xidsend((future & 4294967295)::text::xid) AS future,
  (SELECT string_agg(bits, '' ORDER BY chunk) FROM {chunks}) AS bits
FROM {status}, LATERAL (SELECT pg_snapshot_xmax(pg_current_snapshot())) AS now (xid),
  LATERAL (SELECT now.xid::text::bigint + 16777216) AS later (future)
WHERE bitmap_writer = writer
  AND bitmap_horizon <= now.xid AND bitmap_horizon::text::bigint >> 32 = future >> 32;

GRANT EXECUTE ON FUNCTION {stale}, {allows} TO PUBLIC;

-- The connector's privileges.
GRANT USAGE ON SCHEMA refrain_internal TO {role};
GRANT SELECT, INSERT, UPDATE, DELETE ON {decisions}, {chunks} TO {role};
GRANT SELECT, UPDATE (writer, revision, fresh_until, bitmap_writer, bitmap_table, bitmap_horizon,
  bitmap_first, bitmap_last) ON {status} TO {role};
