//! `refrain statistics`: request counts and the compliance report for a period.

use clap::Args;
use prost_types::Timestamp;
use refrain_cli_client::{
    Bad, Bold, CommandResult, Paint, Plain, Session, exit, group_digits, json, non_empty_or,
    one_of, rfc3339, time,
};
use refrain_formats::{labels, statistics};
use refrain_lists::csv_line;
use refrain_proto::v1::{GetStatisticsRequest, GetStatisticsResponse, RequestCounts, Signal};

const SOURCES: [(&str, &str); 5] = [
    ("user", "A product's UI"),
    ("gpc", "Global Privacy Control"),
    ("list-unsubscribe", "One-click unsubscribe"),
    ("operator", "Staff"),
    ("import", "Imports and connectors"),
];

/// Report on opt-outs, opt-ins, imports, overrides and violations for a period
///
/// The period consists of whole UTC days and defaults to the last 30. A request counts once,
/// however many linked identifiers it reached. Use `--output json` or --csv for daily counts and
/// the signed checkpoint.
#[derive(Debug, Args)]
pub struct StatisticsArgs {
    /// Count only this namespace; the global --namespace option has no effect on this command
    #[arg(long, value_name = "NAME", default_value_t)]
    of_namespace: String,

    /// Start of the period: a date (2026-01-01) or a duration before now (90d) [default: 30 days
    /// before its end]
    #[arg(long, value_name = "TIME", value_parser = time::parse_since)]
    since: Option<Timestamp>,

    /// End of the period, which is not included: for the year 2026, pass --since 2026-01-01 --until
    /// 2027-01-01 [default: the end of today]
    #[arg(long, value_name = "TIME", value_parser = time::parse_since)]
    until: Option<Timestamp>,

    /// Count only requests that concern this purpose; may be repeated
    #[arg(long, value_name = "PURPOSE")]
    purpose: Vec<String>,

    /// Count only requests from this source
    #[arg(
        long,
        value_name = "SIGNAL",
        value_parser = one_of("SIGNAL_", &SOURCES, Signal::from_str_name)
    )]
    signal: Option<Signal>,

    /// Print the compliance report as CSV
    #[arg(long)]
    csv: bool,
}

impl StatisticsArgs {
    pub async fn run(self, session: &Session) -> CommandResult {
        let request = GetStatisticsRequest {
            namespace: self.of_namespace,
            since: self.since,
            until: self.until,
            purposes: self.purpose,
            signal: self.signal.unwrap_or_default().into(),
            totals: !self.csv,
            checkpoint: true,
        };
        let response = session.client.statistics(request.clone()).await?;
        if self.csv {
            for row in statistics::rows(&request, &response) {
                session.output.line(csv_line(row).trim_end())?;
            }
            return Ok(exit::OK);
        }
        let text = tables(&request, &response, session.output.paint).join("\n\n");
        session.output.show(text, json(&response))
    }
}

fn counts_table(
    rows: &[(String, Option<RequestCounts>)],
    heading: &'static str,
    paint: Paint,
) -> String {
    let rows = rows.iter();
    let rows: Vec<_> = rows.map(|(name, counts)| (name, counts.unwrap_or_default())).collect();
    let delay = |counts: &RequestCounts, ms| match counts.opt_outs {
        0 => Plain.cell("-"),
        _ => Plain.cell(labels::delay(ms)),
    };
    paint.table(
        &rows,
        [
            (heading, &|(name, _)| Bold.cell(name)),
            ("OPT-OUTS", &|(_, counts)| Plain.cell(group_digits(counts.opt_outs))),
            ("VIOLATED", &|(_, counts)| {
                let tone = if counts.violated > 0 { Bad } else { Plain };
                tone.cell(group_digits(counts.violated))
            }),
            ("OPT-INS", &|(_, counts)| Plain.cell(group_digits(counts.opt_ins))),
            ("LIST ROWS", &|(_, counts)| Plain.cell(group_digits(counts.listed))),
            ("MEDIAN DELAY", &|(_, counts)| delay(counts, counts.median_delay_ms)),
            ("MEAN DELAY", &|(_, counts)| delay(counts, counts.mean_delay_ms)),
        ],
    )
}

fn tables(
    request: &GetStatisticsRequest,
    response: &GetStatisticsResponse,
    paint: Paint,
) -> Vec<String> {
    let [first, last] = statistics::period(response);
    let events = labels::pluralize(response.revision, "event");
    let mut parts = vec![format!("{first} to {last} (UTC), based on {events}")];
    let filters = statistics::describe_filters(request);
    parts.extend((!filters.is_empty()).then(|| format!("Only {filters}")));
    if response.truncated {
        parts.push(paint.text(Bad, "The report is incomplete. Choose a shorter period."));
    }
    if response.erasures > 0 {
        parts.push(format!("People erased: {}", labels::group_digits(response.erasures)));
    }
    let mut purposes = vec![
        ("total".to_owned(), response.total),
        ("sale or sharing".to_owned(), response.sale_or_sharing),
    ];
    purposes.extend(response.purposes.iter().map(|row| (row.name.clone(), row.counts)));
    let sources = response.sources.iter();
    let sources = sources.map(|row| (labels::source(row.signal(), row.channel()), row.counts));
    let namespaces = response.namespaces.iter().map(|row| (row.name.clone(), row.counts));
    for (heading, rows) in
        [("PURPOSE", purposes), ("SOURCE", sources.collect()), ("NAMESPACE", namespaces.collect())]
    {
        parts.extend((!rows.is_empty()).then(|| counts_table(&rows, heading, paint)));
    }
    match &response.totals {
        None => parts.push("The node is still counting people. Try again for totals.".to_owned()),
        Some(totals) if totals.purposes.is_empty() => {}
        Some(totals) => parts.push(paint.table(
            &totals.purposes,
            [
                ("PURPOSE", &|row| Bold.cell(&row.purpose)),
                ("PEOPLE OPTED OUT NOW", &|row| Plain.cell(group_digits(row.opted_out))),
                ("PEOPLE OPTED IN NOW", &|row| Plain.cell(group_digits(row.opted_in))),
            ],
        )),
    }
    if !response.imports.is_empty() {
        parts.push(paint.table(
            &response.imports,
            [
                ("IMPORTED LIST", &|row| Bold.cell(non_empty_or(&row.list, "-"))),
                ("ROWS", &|row| Plain.cell(group_digits(row.rows))),
                ("BY", &|row| Plain.cell(&row.principal)),
                ("STARTED", &|row| Plain.cell(rfc3339(row.first_at.as_ref()))),
                ("UNDONE", &|row| Plain.cell(if row.undone { "yes" } else { "no" })),
            ],
        ));
    }
    if !response.overrides.is_empty() {
        parts.push(paint.table(
            &response.overrides,
            [
                ("OVERRIDE", &|row| Bold.cell(row.purposes.join(", "))),
                ("SERVICES", &|row| Plain.cell(row.services.join(", "))),
                ("PROPOSED BY", &|row| Plain.cell(&row.proposed_by)),
                ("APPROVED BY", &|row| Plain.cell(&row.approved_by)),
                ("STARTED", &|row| Plain.cell(rfc3339(row.began_at.as_ref()))),
                ("REASON", &|row| Plain.cell(&row.reason)),
            ],
        ));
    }
    if !response.violations.is_empty() {
        parts.push(paint.table(
            &response.violations,
            [
                ("SERVICE", &|row| Bold.cell(&row.service)),
                ("VIOLATION", &|row| Bad.cell(labels::violation(row.kind()))),
                ("TIMES", &|row| Plain.cell(group_digits(row.count))),
                ("LAST", &|row| Plain.cell(rfc3339(row.last_at.as_ref()))),
            ],
        ));
    }
    parts
}
