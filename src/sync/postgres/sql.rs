//! Fills in the setup script and builds the audience query. Only names from the configuration file
//! are interpolated; identifiers are always bound parameters or `COPY` data.

use anyhow::Result;
use postgres_protocol::escape::{escape_identifier as quote, escape_literal as literal};
use refrain_domain::Placeholder;

use super::{PostgresConfig, WhenStale, query_path};
use crate::{
    limits::MAX_BITMAP_KEYS,
    target::{VETO_PREFIX, is_custom},
};

/// Returns the qualified name of one of a connector's tables or views.
pub fn relation(connector: &str, suffix: &str) -> String {
    // Only the view is in a schema that readers may use. The other relations would reveal
    // identifiers that a reader's grants on the original table do not cover.
    let schema = if suffix.is_empty() { "refrain" } else { "refrain_internal" };
    format!("{schema}.{}", quote(&format!("{connector}{suffix}")))
}

fn join<T: AsRef<str>>(
    items: impl IntoIterator<Item = T>,
    convert: impl Fn(&str) -> String,
) -> String {
    let items = items.into_iter().map(|item| convert(item.as_ref()));
    items.collect::<Vec<_>>().join(", ")
}

/// Quotes a table name that may include its schema.
fn quote_table(name: &str) -> String {
    match name.split_once('.') {
        Some((schema, table)) => format!("{}.{}", quote(schema), quote(table)),
        None => quote(name),
    }
}

/// Replaces each `{name}` in a template with its value, and `{$}` with a dollar-quoting tag that no
/// value contains.
fn fill(template: &str, values: &[(&str, String)]) -> String {
    let mut tag = "$do$".to_owned();
    while values.iter().any(|(_, value)| value.contains(&tag)) {
        tag.insert(1, '_');
    }
    let mut parts = template.split('{');
    let first = parts.next().unwrap_or_default().to_owned();
    parts.fold(first, |text, part| {
        let (name, rest) = part.split_once('}').unwrap_or_default();
        let value = values.iter().find(|(other, _)| *other == name);
        text + value.map_or(&tag, |(_, value)| value) + rest
    })
}

impl PostgresConfig {
    /// Returns the select list of the identifier columns.
    pub(super) fn identifier_columns(&self) -> String {
        join(self.columns.keys(), |name| quote(name) + "::text")
    }

    /// Returns the quoted table, or the audience query with the alias `source`.
    pub(super) fn audience_source(&self) -> String {
        match &self.query {
            Some(query) => format!("({}\n) AS source", query.trim().trim_end_matches(';')),
            None => quote_table(&self.table),
        }
    }

    /// Returns a column's value as it is spelled in the decisions.
    fn identifier(&self, column: &str) -> String {
        let table = quote_table(&self.table);
        format!("{table}.{}::text COLLATE \"C\"", quote(column))
    }

    /// Returns a condition that is true if a row has an identifier and all of them are allowed.
    /// `is_allowed` builds the lookup from the type, the value and the identifier's position, which
    /// is `None` for a group's veto.
    fn condition(&self, is_allowed: impl Fn(Option<usize>, String, &str) -> String) -> String {
        let (mut present, mut conditions) = (Vec::new(), Vec::new());
        let values = || Placeholder::VALUES.iter();
        let zeros = values().filter(|(_, kind)| *kind == Placeholder::Zeros);
        let zeros = join(zeros.map(|(value, _)| value), literal);
        let placeholders = join(values().map(|(value, _)| value), literal);
        for (place, (column, kind)) in self.columns.iter().enumerate() {
            let value = self.identifier(column);
            present.push(format!("coalesce({value}, '') <> ''"));
            let mut accepted = vec![
                format!("coalesce({value}, '') = ''"),
                is_allowed(Some(place), literal(kind), &value),
            ];
            // The all-zero ID is ignored beside a real identifier.
            let others = self.columns.keys().filter(|other| *other != column);
            let others =
                join(others, |other| format!("btrim(coalesce({}, ''))", self.identifier(other)));
            if !others.is_empty() {
                accepted.push(format!(
                    "btrim({value}) IN ({zeros})\n      AND NOT ARRAY[{others}] <@ \
                     ARRAY[{placeholders}]"
                ));
            }
            // Any custom type can become a group, which only vetoes beside an allowed identifier.
            if is_custom(kind) && !others.is_empty() {
                let others = self.columns.iter().enumerate().filter(|(other, _)| *other != place);
                let others = others.map(|(place, (column, kind))| {
                    is_allowed(Some(place), literal(kind), &self.identifier(column))
                });
                let veto = is_allowed(None, literal(&format!("{VETO_PREFIX}{kind}")), &value);
                accepted.push(format!("({}) AND {veto}", others.collect::<Vec<_>>().join(" OR ")));
            }
            conditions.push(format!("({})", accepted.join(" OR ")));
        }
        format!("({})\n    AND {}", present.join(" OR "), conditions.join("\n    AND "))
    }

    /// Returns one outer join per identifier, which the planner can hash for a scan or look up for
    /// a few rows. The primary key of the decisions allows at most one match.
    ///
    /// The first subquery hides the type from statistics that may predate it. The second keeps the
    /// planner from applying a reader's constant to the decisions, where `EXPLAIN ANALYZE` would
    /// reveal a match.
    fn joins(&self, name: &str) -> String {
        let joined = relation(name, "_joined");
        let joins = self.columns.iter().enumerate().map(|(place, (column, kind))| {
            let (kind, value) = (literal(kind), self.identifier(column));
            format!(
                "
    LEFT JOIN {joined} AS refrain_{place}
      ON refrain_{place}.identifier_type = (SELECT {kind})
      AND refrain_{place}.identifier = CASE WHEN (SELECT true) THEN {value} END"
            )
        });
        joins.collect::<Vec<_>>().concat()
    }

    /// Returns the condition for [`Self::joins`]. It starts with the usual case, in which every
    /// join matches, because the other tests convert each column to text again.
    fn join_condition(&self, name: &str) -> String {
        let matches = |place| format!("refrain_{place}.identifier IS NOT NULL");
        let all: Vec<_> = (0..self.columns.len()).map(matches).collect();
        let condition = self.condition(|place, kind, value| {
            place.map_or_else(|| format!("{}({kind}, {value})", relation(name, "_allows")), matches)
        });
        format!("{}\n    OR {condition}", all.join(" AND "))
    }

    /// Returns the condition that prefers the [bitmap](super::bitmap), as a template for `format()`
    /// whose argument is the key column.
    fn bitmap_condition(&self, name: &str) -> String {
        let escape = |text: String| text.replace('%', "%%");
        let allows = relation(name, "_allows");
        let lookups = escape(self.condition(|_, kind, value| format!("{allows}({kind}, {value})")));
        let table = escape(quote_table(&self.table));
        let [source, first, last, horizon, future, bits] =
            ["source", "first", "last", "horizon", "future", "bits"]
                .map(|field| format!("(SELECT {field} FROM {})", relation(name, "_bitmap")));
        format!(
            "CASE WHEN {table}.tableoid = {source}
      AND {table}.%1$I BETWEEN {first} AND {last}
      AND (xidsend({table}.xmin) < {horizon}
        OR xidsend({table}.xmin) > {future})
    THEN get_bit({bits}, {table}.%1$I - {first}) = 1
    ELSE {lookups} END"
        )
    }

    pub fn sql(&self, name: &str) -> Result<String> {
        let (user, source) = (self.database().user()?, quote_table(&self.table));
        let [view, allowed, bitmap] = ["", "_allowed", "_bitmap"].map(|one| relation(name, one));
        let condition = self.condition(|_, kind, value| {
            format!(
                "EXISTS (\n      SELECT FROM {allowed} AS refrain_allowed\n      WHERE \
                 refrain_allowed.identifier_type = {kind}\n        AND \
                 refrain_allowed.identifier = {value})"
            )
        });
        let related: Vec<_> = self.related_tables.iter().map(|name| quote_table(name)).collect();
        // The connector locks the status before the other tables, as the script must.
        let internal =
            ["_status", "_allowed", "_joined", "_bitmap"].map(|suffix| relation(name, suffix));
        let locked = [&source].into_iter().chain(&related).chain(&internal).chain([&view]);
        let columns = self.columns.keys();
        let columns = columns.chain(self.poll_column.iter().filter(|_| self.is_whole_table()));
        let mut grants = String::new();
        if let Some((schema, _)) = self.table.split_once('.').filter(|_| self.file.is_none()) {
            grants = format!("GRANT USAGE ON SCHEMA {} TO {};\n", quote(schema), quote(&user));
        }
        if self.query.is_some() {
            grants += "-- Also grant any other columns that the audience query reads.\n";
        }
        let mut values = vec![
            ("name", name.to_owned()),
            ("role", quote(&user)),
            ("role_name", literal(&user)),
            ("scope", literal(&self.scope())),
            ("layout", literal(&self.layout())),
            ("freshness", self.freshness.as_secs().to_string()),
            ("raises", (self.when_stale == WhenStale::Error).to_string()),
            ("reads_table", self.file.is_none().to_string()),
            ("is_whole_table", self.is_whole_table().to_string()),
            // The table may grow before the script is applied again.
            ("max_keys", (MAX_BITMAP_KEYS / 4 * 3).to_string()),
            ("locked", join(locked, literal)),
            ("related", join(&related, literal)),
            ("restricted_names", join(&self.restricted_roles, literal)),
            ("reader_names", join(&self.readers, literal)),
            ("granted", literal(&format!("{allowed}, {bitmap}"))),
            ("columns", join(columns, quote)),
            ("condition", literal(&condition)),
            ("bitmap_condition", literal(&self.bitmap_condition(name))),
            ("join_condition", literal(&self.join_condition(name))),
            ("joins", literal(&self.joins(name))),
            ("allowed_name", literal(&allowed)),
            ("joined_name", literal(&relation(name, "_joined"))),
            ("bitmap_path", literal(query_path::BITMAP)),
            ("joins_path", literal(query_path::JOINS)),
            ("lookups_path", literal(query_path::LOOKUPS)),
            ("view_name", literal(&view)),
            ("view_column", literal(&self.view_column)),
            ("source_name", literal(&source)),
            ("source", source),
            ("view", view),
            ("grants", grants),
        ];
        let internal =
            ["decisions", "status", "chunks", "allowed", "joined", "bitmap", "stale", "allows"];
        values.extend(internal.map(|suffix| (suffix, relation(name, &format!("_{suffix}")))));
        let template = concat!(
            include_str!("script/tables.sql"),
            "{grants}",
            include_str!("script/rules.sql")
        );
        Ok(fill(template.trim_end(), &values))
    }
}
