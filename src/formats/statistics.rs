//! The compliance report as a flat table, for CSV files.

use base64::{Engine as _, prelude::BASE64_STANDARD};
use prost_types::Timestamp;
use refrain_proto::v1::{GetStatisticsRequest, GetStatisticsResponse, RequestCounts};

use crate::labels::{self, rfc3339};

const COLUMNS: [&str; 15] = [
    "section",
    "name",
    "opt_out_requests",
    "opt_ins",
    "list_rows",
    "median_days",
    "mean_days",
    "count",
    "namespace",
    "from",
    "to",
    "by",
    "approved_by",
    "details",
    "violated_requests",
];

/// Returns the first and the last day of the period.
pub fn period(statistics: &GetStatisticsResponse) -> [String; 2] {
    let until = statistics.until.unwrap_or_default();
    let last = Timestamp { seconds: until.seconds - 1, nanos: 0 };
    [statistics.since.unwrap_or_default(), last].map(|at| labels::day(&at))
}

/// Describes the filters of a request. Returns an empty string if it has none.
pub fn describe_filters(request: &GetStatisticsRequest) -> String {
    let source = labels::source(request.signal(), refrain_proto::v1::Channel::Unspecified);
    let filters = [
        (!request.namespace.is_empty()).then(|| format!("namespace {}", request.namespace)),
        (!request.purposes.is_empty()).then(|| format!("purpose {}", request.purposes.join(", "))),
        (request.signal != 0).then(|| format!("source {source}")),
    ];
    filters.into_iter().flatten().collect::<Vec<_>>().join("; ")
}

/// Builds a row from the cells that it has, by column name.
fn row(section: &str, name: &str, cells: &[(&str, &dyn ToString)]) -> Vec<String> {
    let cell = |column: &&str| {
        let found = cells.iter().find(|(name, _)| name == column);
        found.map_or_else(String::new, |(_, value)| value.to_string())
    };
    let named = [section.to_owned(), name.to_owned()].into_iter();
    named.chain(COLUMNS[2..].iter().map(cell)).collect()
}

fn counts_row(section: &str, name: &str, counts: Option<RequestCounts>) -> Vec<String> {
    let counts = counts.unwrap_or_default();
    let days = |ms| {
        if counts.opt_outs == 0 { String::new() } else { labels::days(ms) }
    };
    let cells: [(&str, &dyn ToString); 6] = [
        ("opt_out_requests", &counts.opt_outs),
        ("violated_requests", &counts.violated),
        ("opt_ins", &counts.opt_ins),
        ("list_rows", &counts.listed),
        ("median_days", &days(counts.median_delay_ms)),
        ("mean_days", &days(counts.mean_delay_ms)),
    ];
    row(section, name, &cells)
}

/// Returns the header and the rows of the report.
pub fn rows(
    request: &GetStatisticsRequest,
    statistics: &GetStatisticsResponse,
) -> Vec<Vec<String>> {
    let [first, last] = period(statistics);
    let filters = describe_filters(request);
    let mut rows = vec![
        COLUMNS.map(str::to_owned).to_vec(),
        row("period", "UTC", &[("from", &first), ("to", &last), ("details", &filters)]),
    ];
    if statistics.truncated {
        rows.push(row("warning", "The report is incomplete. Choose a shorter period.", &[]));
    }
    rows.push(counts_row("requests", "Total", statistics.total));
    rows.push(counts_row("requests", "Sale or sharing", statistics.sale_or_sharing));
    if statistics.erasures > 0 {
        rows.push(row("erasures", "People erased", &[("details", &statistics.erasures)]));
    }
    for (section, groups) in
        [("purpose", &statistics.purposes), ("namespace", &statistics.namespaces)]
    {
        rows.extend(groups.iter().map(|group| counts_row(section, &group.name, group.counts)));
    }
    for source in &statistics.sources {
        let name = labels::source(source.signal(), source.channel());
        rows.push(counts_row("source", &name, source.counts));
    }
    for day in &statistics.days {
        let name = labels::day(&day.day.unwrap_or_default());
        rows.push(counts_row("day", &name, day.counts));
    }
    for import in &statistics.imports {
        let undone = if import.undone { " (undone)" } else { "" };
        let cells: [(&str, &dyn ToString); 5] = [
            ("list_rows", &import.rows),
            ("namespace", &import.namespace),
            ("from", &rfc3339(import.first_at.as_ref())),
            ("by", &import.principal),
            ("details", &format!("{}{undone}", import.import_id)),
        ];
        rows.push(row("import", &import.list, &cells));
    }
    for entry in &statistics.overrides {
        let scope = if entry.one_person { "one person" } else { "everyone" };
        let (purposes, services) = (entry.purposes.join(" "), entry.services.join(" "));
        let allowed = entry.checks_allowed.map(|count| count.to_string());
        let cells: [(&str, &dyn ToString); 7] = [
            ("count", &allowed.unwrap_or_default()),
            ("namespace", &entry.namespace),
            ("from", &rfc3339(entry.began_at.as_ref())),
            ("to", &rfc3339(entry.ends_at.as_ref())),
            ("by", &entry.proposed_by),
            ("approved_by", &entry.approved_by),
            ("details", &format!("{purposes} for {scope} in {services}")),
        ];
        rows.push(row("override", &entry.reason, &cells));
    }
    for found in &statistics.violations {
        let cells: [(&str, &dyn ToString); 3] = [
            ("count", &found.count),
            ("to", &rfc3339(found.last_at.as_ref())),
            ("details", &labels::violation(found.kind())),
        ];
        rows.push(row("violation", &found.service, &cells));
    }
    // A spreadsheet would not preserve the line breaks that the signature covers.
    let checkpoint = BASE64_STANDARD.encode(&statistics.checkpoint);
    let cells: [(&str, &dyn ToString); 2] =
        [("count", &statistics.revision), ("details", &checkpoint)];
    rows.push(row("checkpoint", "Signed note in base64", &cells));
    rows
}
