//! The compliance report for a period, as a printable page and as CSV.

use axum::response::Response;
use maud::{Markup, html};
use refrain_api::status::Failure;
use refrain_formats::{labels, statistics as report};
use refrain_lists::csv_line;
use refrain_proto::v1::{GetStatisticsRequest, GetStatisticsResponse, RequestCounts};

use super::{
    NAV_ITEM, Period, link, purpose_name, request, sources_table, statistics, truncation_notice,
};
use crate::{
    console::{
        components::{Notice, attachment, capitalize, names, number, table, time, unix_timestamp},
        events,
        icons::Icon,
        titles::Titles,
        visitor::Visitor,
    },
    fields::Fields,
};

pub const PATH: &str = "/console/reports/compliance";
pub const CSV_PATH: &str = "/console/reports/compliance.csv";

struct Report {
    titles: Titles,
    period: Period,
    request: GetStatisticsRequest,
    statistics: GetStatisticsResponse,
}

pub async fn show(visitor: Visitor, fields: Fields) -> Response {
    match Report::load(&visitor, &fields).await {
        Ok(report) => visitor.page(&NAV_ITEM, &Notice::None, Ok(report.render(&visitor, &fields))),
        Err(failure) => super::page(&visitor, &fields, Err(failure)),
    }
}

pub async fn download(visitor: Visitor, fields: Fields) -> Response {
    match Report::load(&visitor, &fields).await {
        Ok(loaded) => {
            let [first, last] = report::period(&loaded.statistics);
            let rows = report::rows(&loaded.request, &loaded.statistics);
            let lines: String = rows.into_iter().map(csv_line).collect();
            let name = format!("compliance-{first}-to-{last}.csv");
            attachment(&name, "text/csv; charset=utf-8", lines)
        }
        Err(failure) => super::page(&visitor, &fields, Err(failure)),
    }
}

/// Returns the cells for the requests of one group. Every recorded opt-out is in effect, so none
/// counts as denied.
fn request_cells(name: Markup, counts: Option<RequestCounts>) -> Vec<Markup> {
    let counts = counts.unwrap_or_default();
    let days = |ms| {
        html! { span.number { @if counts.opt_outs == 0 { "–" } @else { (labels::days(ms)) } } }
    };
    vec![
        name,
        number(counts.opt_outs),
        number(counts.opt_outs.saturating_sub(counts.violated)),
        number(counts.violated),
        number(0),
        days(counts.median_delay_ms),
        days(counts.mean_delay_ms),
    ]
}

/// Renders a section with a table, or with `none` if there are no rows.
fn listing(title: &str, columns: &[&str], rows: Vec<Vec<Markup>>, none: &str) -> Markup {
    html! {
        section {
            h2 { (title) }
            @if rows.is_empty() { p.none { (none) } } @else { (table(title, columns, rows)) }
        }
    }
}

impl Report {
    async fn load(visitor: &Visitor, fields: &Fields) -> Result<Self, Failure> {
        let period = Period::from_fields(fields, visitor.now())?;
        let request = GetStatisticsRequest { checkpoint: true, ..request(fields, period) };
        Ok(Self {
            period,
            statistics: statistics(visitor, request.clone()).await?,
            request,
            titles: Titles::new(visitor),
        })
    }

    fn render(&self, visitor: &Visitor, fields: &Fields) -> Markup {
        let statistics = &self.statistics;
        let pages = visitor.web.parts().pages.current();
        let company = &pages.brand(&self.request.namespace).name;
        let [first, last] = report::period(statistics);
        let filters = report::describe_filters(&GetStatisticsRequest {
            purposes: self.titles.texts(&self.request.purposes),
            ..self.request.clone()
        });
        html! {
            div.heading data-static {
                h1 { "Compliance report" }
                div.acts {
                    a.button.quiet href=(link(NAV_ITEM.path, fields, self.period)) {
                        "Change period"
                    }
                    a.button.quiet href=(link(CSV_PATH, fields, self.period)) {
                        (Icon::DOWNLOAD) "Download CSV"
                    }
                    button #print type="button" hidden { "Print" }
                }
            }
            p.soft {
                @if !company.is_empty() { strong { (company) } " · " }
                (first) " to " (last) " (UTC) · "
                @if !filters.is_empty() { "Only " (filters) " · " }
                "Created on " (time(Some(&unix_timestamp(visitor.now())))) " by " (visitor.name())
            }
            (truncation_notice(statistics))
            (self.requests())
            @if !statistics.sources.is_empty() {
                section.numbers { h2 { "Sources" } (sources_table(statistics)) }
            }
            section {
                h2 { "Erasures" }
                p { "People erased in this period: " (labels::group_digits(statistics.erasures)) }
            }
            (self.violations())
            (self.overrides())
            (self.imports())
            section {
                h2 { "Signed checkpoint" }
                p {
                    "This report is based on the first "
                    (labels::pluralize(statistics.revision, "event")) " of the journal. An auditor \
                     can confirm that those events are unchanged, and recount them. The events of \
                     erased people are represented by their hashes and tallies."
                }
                p {
                    "Save the checkpoint below as " code { "checkpoint" } ", and the output of "
                    code { "refrain journal keys" } " as " code { "keys" } ". Then run "
                    code { "refrain verify --log URL --keys keys --since checkpoint --all" }
                    " with the URL of a node or a mirror."
                }
                pre { (statistics.checkpoint) }
            }
        }
    }

    fn requests(&self) -> Markup {
        let statistics = &self.statistics;
        let mut rows = vec![
            request_cells(html! { strong { "Total" } }, statistics.total),
            request_cells(html! { strong { "Sale or sharing" } }, statistics.sale_or_sharing),
        ];
        let purposes = statistics.purposes.iter();
        let purposes = purposes.filter(|row| row.counts.is_some_and(|counts| counts.opt_outs > 0));
        rows.extend(
            purposes.map(|row| request_cells(purpose_name(&row.name, &self.titles), row.counts)),
        );
        let columns = [
            "Purpose",
            "Received",
            "Complied with",
            "Violated",
            "Denied",
            "Median days",
            "Mean days",
        ];
        html! {
            section.numbers {
                h2 { "Opt-out requests" }
                (table("Opt-out requests", &columns, rows))
                p { small {
                    "The row for sale or sharing has the opt-out metrics of 11 CCR § 7102. Days \
                     run from the date of a request to the time at which it took effect in \
                     Refrain. A request is violated, and not complied with, if a service reported \
                     using the person's data for that purpose afterward, even after this period. \
                     Refrain applies every valid opt-out, so add any requests that were denied or \
                     never entered. Rows of imported lists are not counted as requests."
                } }
            }
        }
    }

    fn violations(&self) -> Markup {
        let rows = self.statistics.violations.iter().map(|found| {
            vec![
                html! { strong { (found.service) } },
                html! { (capitalize(events::violation(found.kind()))) },
                number(found.count),
                time(found.last_at.as_ref()),
            ]
        });
        let columns = ["Service", "Violation", "Times", "Last"];
        let none = "No violations were found in the processing that services reported.";
        listing("Violations by service", &columns, rows.collect(), none)
    }

    fn overrides(&self) -> Markup {
        let rows = self.statistics.overrides.iter().map(|entry| {
            vec![
                html! {
                    (entry.reason)
                    small.more {
                        (self.titles.list(&entry.purposes)) " for "
                        @if entry.one_person { "one person" } @else { "everyone" }
                        " in " (names(&entry.services))
                    }
                },
                html! {
                    (time(entry.began_at.as_ref()))
                    small.more { "until " (time(entry.ends_at.as_ref())) }
                },
                html! { (entry.proposed_by) },
                html! { (entry.approved_by) },
                (entry.checks_allowed).map_or_else(|| html! { span.soft { "Not final" } }, number),
            ]
        });
        let columns = ["Reason", "In effect", "Proposed by", "Approved by", "Checks allowed"];
        listing("Overrides", &columns, rows.collect(), "No override was in effect.")
    }

    fn imports(&self) -> Markup {
        let rows = self.statistics.imports.iter().map(|import| {
            vec![
                html! {
                    @if import.list.is_empty() { "Unnamed" } @else { (import.list) }
                    @if import.undone { " " span.badge { "Undone" } }
                    @if import.import_id.is_empty() && !import.list.is_empty() {
                        " " span.badge { "Connector" }
                    }
                },
                time(import.first_at.as_ref()),
                html! { (import.namespace) },
                html! { (events::principal(&import.principal)) },
                number(import.rows),
            ]
        });
        let columns = ["List", "Started", "Namespace", "Imported by", "Rows added"];
        listing("Imports", &columns, rows.collect(), "No lists were imported.")
    }
}
