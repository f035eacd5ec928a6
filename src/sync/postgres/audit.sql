-- Returns the kind and the object of each finding. It takes no lock on the application's tables.
WITH RECURSIVE settings AS NOT MATERIALIZED (
  SELECT $1::text AS connector, $2::text AS layout, $3::text AS source, $4::text[] AS related,
    $5::text[] AS restricted, $6::text[] AS exempt, $7::text[] AS columns, $8::text[] AS types,
    $9::text AS poll_column, $10::boolean AS has_view, $11::boolean AS reads_table
), relations AS NOT MATERIALIZED (
  SELECT pg_class.*, nspname, nspname || '.' || relname AS name,
    ARRAY[nspname || '.' || relname, relname::text] && exempt AS is_exempt
  FROM pg_class JOIN pg_namespace ON pg_namespace.oid = relnamespace, settings
), protected AS (
  SELECT wanted, wanted = source AS is_source, relations.*,
    'refrain:' || connector || CASE WHEN wanted = source THEN '' ELSE ':related' END AS policy
  FROM settings CROSS JOIN unnest(source || related) AS wanted
  LEFT JOIN relations ON name = wanted OR relname = wanted AND pg_table_is_visible(relations.oid)
), listed AS (
  SELECT pg_roles.* FROM pg_roles, settings WHERE rolname = ANY (restricted)
), subjects AS (
  -- The roles to which the policy applies.
  SELECT member.oid FROM pg_roles AS member
  WHERE NOT member.rolsuper AND NOT member.rolbypassrls
    AND EXISTS (SELECT FROM listed WHERE pg_has_role(member.oid, listed.oid, 'USAGE'))
    AND NOT EXISTS (
      SELECT FROM protected
      WHERE pg_has_role(member.oid, relowner, 'USAGE') AND NOT relforcerowsecurity)
), parents (oid) AS (
  SELECT inhparent FROM pg_inherits JOIN protected ON inhrelid = protected.oid
  UNION SELECT inhparent FROM pg_inherits JOIN parents ON inhrelid = parents.oid
), children (oid) AS (
  SELECT inhrelid FROM pg_inherits JOIN protected ON inhparent = protected.oid
  UNION SELECT inhrelid FROM pg_inherits JOIN children ON inhparent = children.oid
), readers (oid, is_table, bypasses) AS (
  -- The relations through which protected rows can be read. A view applies the policies of its
  -- owner, and a materialized view keeps the rows of its last refresh.
  SELECT oid, true, false FROM protected
  UNION SELECT oid, true, true FROM (TABLE parents UNION TABLE children) AS family
  UNION SELECT reader.oid, false, bypasses OR reader.relkind = 'm'
    OR is_table AND reader.relowner NOT IN (TABLE subjects) AND NOT EXISTS (
      SELECT FROM pg_options_to_table(reader.reloptions)
      WHERE CASE option_name WHEN 'security_invoker' THEN option_value::boolean END)
  FROM readers
  JOIN pg_depend ON refclassid = 'pg_class'::regclass AND refobjid = readers.oid
    AND classid = 'pg_rewrite'::regclass
  JOIN pg_rewrite ON pg_rewrite.oid = objid AND ev_class <> readers.oid
  JOIN relations AS reader ON reader.oid = ev_class AND reader.relkind IN ('v', 'm')
  WHERE NOT reader.is_exempt
), readable AS NOT MATERIALIZED (
  SELECT * FROM relations WHERE NOT is_exempt AND EXISTS (
    SELECT FROM subjects WHERE has_schema_privilege(subjects.oid, relnamespace, 'USAGE')
      AND has_any_column_privilege(subjects.oid, relations.oid, 'SELECT'))
), mapped AS (
  SELECT column_name, identifier_type, attnum, atttypid, atttypmod
  FROM settings CROSS JOIN unnest(columns, types) AS mapping (column_name, identifier_type)
  LEFT JOIN pg_attribute ON attname = column_name AND NOT attisdropped
    AND attrelid = (SELECT oid FROM protected WHERE is_source LIMIT 1)
), base_types (column_name, oid, modifier) AS (
  SELECT column_name, atttypid, atttypmod FROM mapped
  UNION SELECT column_name, typbasetype, typtypmod FROM base_types JOIN pg_type USING (oid)
  WHERE typtype = 'd'
), script AS (
  SELECT to_jsonb(status) ->> 'layout' AS applied, to_jsonb(status) ? 'ignores_zeros' AS is_current,
    to_jsonb(status) ->> 'key_column' AS key_column,
    to_jsonb(status) ->> 'bitmap_writer' = writer::text AS has_bitmap
  FROM {status} AS status
)
SELECT 'old_script', current_database()::text FROM script WHERE NOT is_current
UNION SELECT 'query_path', CASE
  WHEN has_bitmap THEN 'bitmap'
  WHEN key_column IS NOT NULL THEN 'bitmap_pending'
  WHEN EXISTS (
    SELECT FROM relations AS used
    JOIN pg_depend ON refclassid = 'pg_class'::regclass AND refobjid = used.oid
    JOIN pg_rewrite ON classid = 'pg_rewrite'::regclass AND pg_rewrite.oid = objid
    WHERE nspname = 'refrain_internal' AND relname = connector || '_joined' AND ev_class <> used.oid
  ) THEN 'joins'
  ELSE 'lookups' END FROM script, settings
UNION SELECT 'layout', '' FROM script, settings WHERE applied <> layout
UNION SELECT 'policy', wanted FROM protected, settings
WHERE restricted <> '{}' AND NOT (coalesce(relrowsecurity, false) AND EXISTS (
  SELECT FROM pg_policy
  WHERE polrelid = protected.oid AND polname = policy AND NOT polpermissive AND polcmd IN ('r', '*')
    AND polroles @> ARRAY(SELECT oid FROM listed)
    AND (SELECT count(*) FROM listed) = (SELECT count(DISTINCT name) FROM unnest(restricted) name)
    -- The policy follows a renamed column, but the connector reads the one that has its name now.
    AND NOT EXISTS (SELECT FROM mapped WHERE is_source AND attnum NOT IN (
      SELECT refobjsubid FROM pg_depend WHERE classid = 'pg_policy'::regclass
        AND objid = pg_policy.oid AND refobjid = polrelid))
    -- A replaced expression no longer refers to the decisions or to the referenced table.
    AND EXISTS (
      SELECT FROM pg_depend JOIN relations AS used ON used.oid = refobjid
      WHERE classid = 'pg_policy'::regclass AND objid = pg_policy.oid
        AND refclassid = 'pg_class'::regclass AND used.oid <> polrelid
        AND (used.nspname = 'refrain_internal' OR NOT is_source))))
UNION SELECT 'view', '' FROM settings WHERE has_view AND NOT EXISTS (
  SELECT FROM relations AS own
  JOIN pg_rewrite ON ev_class = own.oid
  JOIN pg_depend ON classid = 'pg_rewrite'::regclass AND objid = pg_rewrite.oid
  JOIN protected ON is_source AND refclassid = 'pg_class'::regclass AND refobjid = protected.oid
  WHERE own.nspname = 'refrain' AND own.relname = connector)
UNION SELECT 'bypass', rolname FROM listed WHERE oid NOT IN (TABLE subjects)
UNION SELECT 'bypass', rolname FROM pg_roles AS member, protected, settings
WHERE NOT rolsuper AND member.oid NOT IN (TABLE subjects) AND rolname <> ALL (exempt)
  AND EXISTS (SELECT FROM listed WHERE pg_has_role(member.oid, listed.oid, 'MEMBER'))
  AND has_any_column_privilege(member.oid, protected.oid, 'SELECT')
-- A foreign key that is newer than the policy, or that the policy cannot follow without recursion.
UNION SELECT CASE WHEN is_earlier THEN 'policy' ELSE 'foreign_key' END, own.wanted
FROM settings CROSS JOIN protected AS own
JOIN pg_constraint ON conrelid = own.oid AND contype = 'f'
JOIN protected AS parent ON parent.oid = confrelid, LATERAL (
  SELECT array_position(source || related, parent.wanted)
    < array_position(source || related, own.wanted)) AS place (is_earlier)
WHERE NOT own.is_source AND (is_earlier OR conname <> ALL (exempt))
  AND NOT conkey::int[] <@ ARRAY(
    SELECT refobjsubid FROM pg_depend JOIN pg_policy ON pg_policy.oid = objid
    WHERE classid = 'pg_policy'::regclass AND polname = own.policy AND refobjid = own.oid)
UNION SELECT 'exposed', name FROM readable WHERE oid IN (SELECT oid FROM readers WHERE bypasses)
UNION SELECT 'reader', rolname FROM pg_roles, relations, settings
WHERE nspname = 'refrain_internal'
  AND relname IN (connector || '_decisions', connector || '_allowed', connector || '_joined')
  AND (rolcanlogin OR pg_roles.oid IN (TABLE subjects)) AND NOT rolbypassrls
  AND rolname <> ALL (exempt) AND NOT pg_has_role(pg_roles.oid, relowner, 'USAGE')
  AND NOT pg_has_role(pg_roles.oid, current_user, 'USAGE')
  AND has_schema_privilege(pg_roles.oid, relnamespace, 'USAGE')
  AND has_any_column_privilege(pg_roles.oid, relations.oid, 'SELECT, INSERT, UPDATE')
UNION SELECT 'blind', wanted FROM protected, settings
WHERE is_source AND reads_table AND row_security_active(protected.oid) AND (
  SELECT coalesce(bool_or(NOT polpermissive)
    OR NOT bool_or(polname IN (policy || ':audience', 'refrain_unrestricted')), true)
  FROM pg_policy WHERE polrelid = protected.oid AND polcmd IN ('r', '*') AND EXISTS (
    SELECT FROM unnest(polroles) AS role
    WHERE CASE role WHEN 0 THEN true ELSE pg_has_role(role, 'USAGE') END))
UNION SELECT 'column', column_name FROM mapped WHERE NOT EXISTS (
  SELECT FROM base_types JOIN pg_type USING (oid)
  WHERE base_types.column_name = mapped.column_name AND (
    typname IN ('text', 'varchar', 'bpchar', 'name', 'citext', 'int2', 'int4', 'int8', 'uuid')
    OR typname = 'bytea' AND identifier_type ~ '^sha256_|_sha256$'
    OR typname = 'numeric' AND modifier >= 4 AND (modifier - 4) & 65535 = 0))
-- The cluster does not warn about addresses under a type that has been written.
UNION SELECT 'email_type', column_name FROM mapped
WHERE identifier_type NOT IN ('email', 'sha256_email', 'email_sha256') AND (
  SELECT avg((identifier LIKE '_%@_%._%')::int) > 0.5 FROM (
    SELECT identifier FROM {decisions} AS decisions
    WHERE decisions.identifier_type = mapped.identifier_type LIMIT 1000) AS sample)
UNION SELECT 'unprotected_table', readable.name FROM readable
JOIN pg_constraint ON conrelid = readable.oid AND contype = 'f' AND conparentid = 0
WHERE confrelid IN (SELECT oid FROM protected)
  AND NOT EXISTS (SELECT FROM protected WHERE protected.oid = conrelid)
UNION SELECT 'restore_conflict', name FROM relations JOIN pg_roles ON pg_roles.oid = relowner
WHERE relkind = 'm' AND relations.oid IN (SELECT oid FROM readers)
  AND NOT rolsuper AND NOT rolbypassrls AND EXISTS (
    SELECT FROM protected
    WHERE protected.relrowsecurity AND NOT pg_has_role(pg_roles.oid, protected.relowner, 'USAGE'))
UNION SELECT 'unindexed_poll', poll_column FROM settings, protected
WHERE is_source AND poll_column IS NOT NULL AND NOT EXISTS (
  SELECT FROM pg_index JOIN pg_attribute ON attrelid = indrelid AND attnum = indkey[0]
  WHERE indrelid = protected.oid AND attname = poll_column)
ORDER BY 1, 2
