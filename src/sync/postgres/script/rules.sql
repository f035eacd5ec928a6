
DROP POLICY IF EXISTS "refrain:{name}" ON {source};
DROP POLICY IF EXISTS "refrain:{name}:guard" ON {source};
DROP POLICY IF EXISTS "refrain:{name}:audience" ON {source};

DO {$}
DECLARE
  source constant regclass := {source_name};
  related constant regclass[] := ARRAY[{related}]::regclass[];
  restricted constant text[] := ARRAY[{restricted_names}]::text[];
  roles constant text := (SELECT string_agg(quote_ident(role), ', ') FROM unnest(restricted) role);
  reader_names constant text[] := ARRAY[{reader_names}]::text[];
  readers constant text := (SELECT string_agg(quote_ident(role), ', ') FROM unnest(reader_names) role);
  -- True for a row that has an identifier, and whose identifiers are all allowed.
  condition text := {condition};
  -- The same condition for the view, which unlike a policy can join the decisions.
  view_condition text := {join_condition};
  joins text := {joins};
  formerly regclass[] := ARRAY[source];
  key text;
  is_dense boolean;
  relation regclass;
  item record;
BEGIN
  IF {reads_table} THEN
    CREATE POLICY "refrain:{name}:audience" ON {source} FOR SELECT TO {role} USING (true);
    GRANT SELECT ({columns}) ON {source} TO {role};
    -- The connector reads the table in pages along its primary key.
    FOR item IN SELECT attname FROM pg_index JOIN pg_attribute ON attrelid = indrelid
      WHERE indrelid = source AND indisprimary AND attnum = ANY (indkey[0:indnkeyatts - 1])
    LOOP
      EXECUTE format('GRANT SELECT (%I) ON %s TO %I', item.attname, source, {role_name});
    END LOOP;
  END IF;

  -- A plain table with an integer primary key gets the row bitmap.
  SELECT attname INTO key
  FROM pg_index JOIN pg_class ON pg_class.oid = indrelid
  JOIN pg_attribute ON attrelid = indrelid AND attnum = indkey[0]
  WHERE {is_whole_table} AND indrelid = source AND indisprimary AND indnkeyatts = 1
    AND atttypid IN ('int2'::regtype, 'int4'::regtype, 'int8'::regtype)
    AND relkind = 'r' AND NOT relhassubclass;
  IF key IS NOT NULL THEN
    EXECUTE format('SELECT max(%1$I)::numeric - min(%1$I) < {max_keys} FROM %2$s', key, source)
    INTO is_dense;
    key := CASE WHEN is_dense IS NOT false THEN key END;
  END IF;
  IF key IS NOT NULL THEN
    condition := format({bitmap_condition}, key);
  END IF;
  -- A view with joins is read-only, so one that somebody may write or lock keeps its lookups.
  IF key IS NOT NULL OR EXISTS (
    SELECT FROM pg_class, LATERAL (
      SELECT relacl UNION ALL SELECT attacl FROM pg_attribute WHERE attrelid = pg_class.oid
    ) AS grants (list), aclexplode(list)
    WHERE oid = to_regclass({view_name}) AND grantee <> relowner
      AND privilege_type IN ('INSERT', 'UPDATE', 'DELETE')
  ) THEN
    view_condition := condition;
    joins := '';
  END IF;
  UPDATE {status} SET key_column = key;

  -- The table with a column for the decision. Readers need their own access to the table.
  IF readers IS NULL THEN
    DROP VIEW IF EXISTS {view};
  ELSE
    CREATE SCHEMA IF NOT EXISTS refrain;
    EXECUTE format(
      'CREATE OR REPLACE VIEW %1$s WITH (security_invoker) AS SELECT NOT (%2$s) AS %3$I, %4$s.* '
      'FROM %4$s%5$s', {view_name}, view_condition, {view_column}, {source_name}, joins);
    EXECUTE format('GRANT USAGE ON SCHEMA refrain TO %s', readers);
    EXECUTE format('GRANT SELECT ON %s, %s TO %s', {view_name}, {granted}, readers);
    -- Other roles may have been granted the view, by hand or under an earlier configuration.
    FOR item IN SELECT rolname FROM pg_roles WHERE joins <> '' AND (rolname = ANY (restricted)
      OR oid IN (SELECT grantee FROM pg_class, aclexplode(relacl)
        WHERE pg_class.oid = {allowed_name}::regclass AND privilege_type = 'SELECT'))
    LOOP
      EXECUTE format('GRANT SELECT ON %s TO %I', {joined_name}, item.rolname);
    END LOOP;
    -- With the bitmap, the view also reads two system columns, which column grants do not include.
    FOR item IN SELECT reader FROM unnest(reader_names) AS reader
      WHERE key IS NOT NULL AND has_any_column_privilege(reader, source, 'SELECT')
        AND NOT has_table_privilege(reader, source, 'SELECT')
    LOOP
      EXECUTE format('GRANT SELECT (tableoid, xmin) ON %s TO %I', source, item.reader);
    END LOOP;
  END IF;

  FOR relation IN SELECT polrelid FROM pg_policy WHERE polname = 'refrain:{name}:related' LOOP
    EXECUTE format('DROP POLICY "refrain:{name}:related" ON %s', relation);
    formerly := formerly || relation;
  END LOOP;

  IF roles IS NOT NULL THEN
    FOREACH relation IN ARRAY source || related LOOP
      -- Policies do not apply to queries that name a partition or a child table.
      FOR item IN WITH RECURSIVE children (child) AS (
        SELECT inhrelid FROM pg_inherits WHERE inhparent = relation
        UNION SELECT inhrelid FROM pg_inherits JOIN children ON inhparent = child
      ) SELECT reader, child::regclass FROM children, unnest(restricted) AS reader
      WHERE has_any_column_privilege(reader, child, 'SELECT') LOOP
        RAISE 'revoke the access of % to %, which bypasses the policy', item.reader, item.child;
      END LOOP;
      -- The policy refrain_unrestricted preserves the access of other roles. Drop it before you add
      -- a permissive policy, which would otherwise have no effect.
      IF NOT (SELECT relrowsecurity FROM pg_class WHERE oid = relation) THEN
        EXECUTE format('ALTER TABLE %s ENABLE ROW LEVEL SECURITY', relation);
        EXECUTE format('DROP POLICY IF EXISTS refrain_unrestricted ON %s', relation);
        EXECUTE format('CREATE POLICY refrain_unrestricted ON %s USING (true)', relation);
      END IF;
    END LOOP;

    EXECUTE format('GRANT SELECT ON %s TO %s', {granted}, roles);
    EXECUTE format(
      'CREATE POLICY "refrain:{name}" ON %s AS RESTRICTIVE FOR SELECT TO %s USING (%s)',
      source, roles, condition);
    -- Hides all rows if a DROP ... CASCADE removes the policy above.
    EXECUTE format(
      'CREATE POLICY "refrain:{name}:guard" ON %1$s AS RESTRICTIVE FOR SELECT TO %2$s USING ('
      'EXISTS (SELECT FROM pg_catalog.pg_policy WHERE polrelid = %1$L::regclass AND polname = %3$L))',
      source, roles, 'refrain:{name}');

    -- A related row is visible only if the protected rows that it references are visible.
    FOR place IN 1..cardinality(related) LOOP
      relation := related[place];
      SELECT string_agg(format('(%s OR EXISTS (SELECT FROM %s AS refrain_parent WHERE %s))',
        nulls, confrelid::regclass, matches), ' AND ') INTO condition
      FROM pg_constraint, LATERAL (
        SELECT string_agg(format('%s.%I IS NULL', relation, own.attname), ' OR '),
          string_agg(format('refrain_parent.%I = %s.%I', other.attname, relation, own.attname), ' AND ')
        FROM unnest(conkey, confkey) AS pair (own_number, other_number)
        JOIN pg_attribute AS own ON own.attrelid = conrelid AND own.attnum = own_number
        JOIN pg_attribute AS other ON other.attrelid = confrelid AND other.attnum = other_number
      ) AS parts (nulls, matches)
      WHERE contype = 'f' AND conrelid = relation AND confrelid <> relation
        AND confrelid = ANY (source || related[1:place - 1]);
      IF condition IS NULL THEN
        RAISE '% has no foreign key to % or to an earlier related table', relation, source;
      END IF;
      EXECUTE format(
        'CREATE POLICY "refrain:{name}:related" ON %s AS RESTRICTIVE FOR SELECT TO %s USING (%s)',
        relation, roles, condition);
    END LOOP;
  END IF;

  -- Disables row security where this script enabled it and no policy needs it.
  FOREACH relation IN ARRAY formerly LOOP
    IF ARRAY(SELECT polname::text FROM pg_policy WHERE polrelid = relation
      AND polname NOT LIKE 'refrain:%:audience') = ARRAY['refrain_unrestricted'] THEN
      EXECUTE format('DROP POLICY refrain_unrestricted ON %s', relation);
      EXECUTE format('ALTER TABLE %s DISABLE ROW LEVEL SECURITY', relation);
    END IF;
  END LOOP;

  RAISE INFO '{name}: %', CASE
    WHEN key IS NOT NULL THEN {bitmap_path}
    WHEN readers IS NOT NULL AND joins <> '' THEN {joins_path}
    ELSE {lookups_path} END;
END {$};

COMMIT;
