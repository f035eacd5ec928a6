//! Generates the setup script and the audience query. Only names from the configuration file are
//! interpolated; identifiers are always bound parameters or `COPY` data.

use std::fmt::Write as _;

use anyhow::Result;

use super::PostgresConfig;

/// Returns the qualified name of one of a connector's tables or views.
pub fn relation(connector: &str, suffix: &str) -> String {
    // Only the view is in a schema that readers may use. The other relations would reveal
    // identifiers that a reader's grants on the original table do not cover.
    let schema = if suffix.is_empty() {
        "refrain"
    } else {
        "refrain_internal"
    };
    format!("{schema}.{}", quote(&format!("{connector}{suffix}")))
}

fn quote(name: &str) -> String {
    format!("\"{}\"", name.replace('"', "\"\""))
}

fn literal(text: &str) -> String {
    let prefix = if text.contains('\\') { "E" } else { "" };
    format!(
        "{prefix}'{}'",
        text.replace('\\', "\\\\").replace('\'', "''")
    )
}

/// Wraps PL/pgSQL statements in a `DO` block, with a quoting tag that they do not contain.
fn do_block(body: &str) -> String {
    let mut tag = "$do$".to_owned();
    while body.contains(&tag) {
        tag.insert(1, '_');
    }
    format!("DO {tag} BEGIN\n  {body}\nEND {tag};")
}

fn quote_all<'a>(names: impl IntoIterator<Item = &'a String>) -> String {
    let names: Vec<_> = names.into_iter().map(|name| quote(name)).collect();
    names.join(", ")
}

impl PostgresConfig {
    /// Returns the quoted schema, if there is one, and the quoted table name with that schema.
    fn source(&self) -> (Option<String>, String) {
        match self.table.split_once('.') {
            Some((schema, table)) => (
                Some(quote(schema)),
                format!("{}.{}", quote(schema), quote(table)),
            ),
            None => (None, quote(&self.table)),
        }
    }

    pub(super) fn audience_query(&self) -> String {
        let columns = self.columns.keys().map(|name| quote(name) + "::text");
        let columns = columns.collect::<Vec<_>>().join(", ");
        let from = match &self.query {
            Some(query) => format!("({}\n) AS audience", query.trim().trim_end_matches(';')),
            None => self.source().1,
        };
        format!("SELECT {columns} FROM {from}")
    }

    /// Returns a condition that is true if a row has an identifier and all of them are allowed.
    fn allowed_condition(&self, name: &str, source: &str) -> String {
        let allowed = relation(name, "_allowed");
        let (mut present, mut conditions) = (Vec::new(), Vec::new());
        for (column, kind) in &self.columns {
            let value = format!("{source}.{}::text COLLATE \"C\"", quote(column));
            present.push(format!("coalesce({value}, '') <> ''"));
            conditions.push(format!(
                "(coalesce({value}, '') = '' OR EXISTS (\n    SELECT FROM {allowed} AS \
                 refrain_allowed\n    WHERE refrain_allowed.identifier_type = {}\n      AND \
                 refrain_allowed.identifier = {value}))",
                literal(kind)
            ));
        }
        format!(
            "({})\n  AND {}",
            present.join(" OR "),
            conditions.join("\n  AND ")
        )
    }

    pub fn sql(&self, name: &str) -> Result<String> {
        let user = self.database().user()?;
        let (role, (schema, source)) = (quote(&user), self.source());
        let [view, decisions, status, allowed] =
            ["", "_decisions", "_status", "_allowed"].map(|suffix| relation(name, suffix));
        let (scope, columns) = (literal(&self.scope()), quote_all(self.columns.keys()));
        let condition = self.allowed_condition(name, &source);
        let freshness = self.freshness.as_secs();
        let create_role = do_block(&format!(
            "IF NOT EXISTS (SELECT FROM pg_roles WHERE rolname = {}) THEN\n    CREATE ROLE {role} \
             LOGIN;\n  END IF;",
            literal(&user)
        ));
        let mut sql = format!(
            r#"-- Sets up the Refrain connector "{name}". Requires PostgreSQL 15 or later.
-- Run this script again after changing the connector's configuration. It revokes no grants.
BEGIN;
SET LOCAL client_min_messages = warning;
-- Queries would queue behind this script while it waits for a lock.
SET LOCAL lock_timeout = '5s';

{create_role}

CREATE SCHEMA IF NOT EXISTS refrain_internal;

CREATE TABLE IF NOT EXISTS {decisions} (
  identifier_type text COLLATE "C" NOT NULL,
  identifier text COLLATE "C" NOT NULL,
  allowed boolean NOT NULL,
  reason text NOT NULL,
  PRIMARY KEY (identifier, identifier_type)
);

CREATE TABLE IF NOT EXISTS {status} (
  singleton boolean PRIMARY KEY DEFAULT true CHECK (singleton),
  scope text NOT NULL,
  writer uuid,
  revision bigint,
  fresh_until timestamptz NOT NULL DEFAULT '-infinity'
);

-- Decisions for another namespace, purpose or region expire at once.
DELETE FROM {status} WHERE scope <> {scope};
INSERT INTO {status} (scope) VALUES ({scope}) ON CONFLICT DO NOTHING;
UPDATE {status}
SET fresh_until = least(fresh_until, clock_timestamp() + interval '{freshness} seconds');

-- The allowed identifiers. Empty unless the decisions are fresh.
CREATE OR REPLACE VIEW {allowed} WITH (security_barrier) AS
SELECT identifier_type, identifier FROM {decisions}
WHERE allowed AND (SELECT fresh_until > clock_timestamp() FROM {status});

-- The connector's privileges.
GRANT USAGE ON SCHEMA refrain_internal TO {role};
GRANT SELECT, INSERT, UPDATE, DELETE ON {decisions} TO {role};
GRANT SELECT, UPDATE (writer, revision, fresh_until) ON {status} TO {role};
"#
        );
        if self.query.is_some() {
            writeln!(
                sql,
                "-- Also grant any other columns that the audience query reads."
            )?;
        }
        if self.file.is_none() {
            if let Some(schema) = schema {
                writeln!(sql, "GRANT USAGE ON SCHEMA {schema} TO {role};")?;
            }
            writeln!(sql, "GRANT SELECT ({columns}) ON {source} TO {role};")?;
        }
        if self.readers.is_empty() {
            writeln!(sql, "\nDROP VIEW IF EXISTS {view};")?;
        } else {
            let (column, readers) = (quote(&self.view_column), quote_all(&self.readers));
            writeln!(
                sql,
                "
-- The table with a column for the decision. Readers need their own access to the table.
CREATE SCHEMA IF NOT EXISTS refrain;
CREATE OR REPLACE VIEW {view} WITH (security_invoker) AS
SELECT NOT (
  {condition}
) AS {column}, {source}.*
FROM {source};
GRANT USAGE ON SCHEMA refrain TO {readers};
GRANT SELECT ON {view}, {allowed} TO {readers};"
            )?;
        }
        Ok(sql + &self.row_security(name, &role, &condition)? + "\nCOMMIT;")
    }

    /// Returns the statements that replace the connector's row security policies.
    fn row_security(&self, name: &str, role: &str, condition: &str) -> Result<String> {
        let source = self.source().1;
        let table = format!("{}::regclass", literal(&source));
        // Connector names contain no colon, so two connectors never share a policy name.
        let [policy, guard, audience_policy] =
            ["", ":guard", ":audience"].map(|suffix| quote(&format!("refrain:{name}{suffix}")));
        let mut sql = format!(
            "
DROP POLICY IF EXISTS {policy} ON {source};
DROP POLICY IF EXISTS {guard} ON {source};
DROP POLICY IF EXISTS {audience_policy} ON {source};
"
        );
        if self.file.is_none() {
            writeln!(
                sql,
                "CREATE POLICY {audience_policy} ON {source} FOR SELECT TO {role} USING (true);"
            )?;
        }
        if self.restricted_roles.is_empty() {
            let disable = do_block(&format!(
                "IF ARRAY(SELECT polname::text FROM pg_policy WHERE polrelid = {table}
      AND polname NOT LIKE 'refrain:%:audience') = '{{refrain_unrestricted}}' THEN
    DROP POLICY refrain_unrestricted ON {source};
    ALTER TABLE {source} DISABLE ROW LEVEL SECURITY;
  END IF;"
            ));
            writeln!(
                sql,
                "-- Disables row security if this script enabled it and no policy needs it.\n{disable}"
            )?;
            return Ok(sql);
        }
        let enable = do_block(&format!(
            "IF NOT (SELECT relrowsecurity FROM pg_class WHERE oid = {table}) THEN
    ALTER TABLE {source} ENABLE ROW LEVEL SECURITY;
    DROP POLICY IF EXISTS refrain_unrestricted ON {source};
    CREATE POLICY refrain_unrestricted ON {source} USING (true);
  END IF;"
        ));
        let roles = self.restricted_roles.iter().map(|role| literal(role));
        let check_children = do_block(&format!(
            "DECLARE exposed record; BEGIN
    FOR exposed IN WITH RECURSIVE children (child) AS (
      SELECT inhrelid FROM pg_inherits WHERE inhparent = {table}
      UNION SELECT inhrelid FROM pg_inherits JOIN children ON inhparent = child
    ) SELECT reader, child::regclass FROM children, unnest(ARRAY[{}]) AS reader
    WHERE has_any_column_privilege(reader, child, 'SELECT') LOOP
      RAISE 'revoke the access of % to %, which bypasses the policy', exposed.reader, exposed.child;
    END LOOP;
  END;",
            roles.collect::<Vec<_>>().join(", ")
        ));
        writeln!(
            sql,
            "-- Policies do not apply to queries that name a partition or a child table.
{check_children}
-- Enables row security. The policy refrain_unrestricted preserves the access of other
-- roles. Drop it before you add a permissive policy, which would otherwise have no effect.
{enable}
GRANT SELECT ON {allowed} TO {roles};
CREATE POLICY {policy} ON {source} AS RESTRICTIVE FOR SELECT TO {roles} USING (
  {condition}
);
-- Hides all rows if a DROP ... CASCADE removes the policy above.
CREATE POLICY {guard} ON {source} AS RESTRICTIVE FOR SELECT TO {roles} USING (
  EXISTS (SELECT FROM pg_catalog.pg_policy WHERE polrelid = {table} AND polname = 'refrain:{name}')
);",
            allowed = relation(name, "_allowed"),
            roles = quote_all(&self.restricted_roles),
        )?;
        Ok(sql)
    }
}
