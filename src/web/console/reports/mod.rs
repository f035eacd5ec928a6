//! The Reports page: requests over time by purpose, source and namespace, and current totals.

mod compliance;
mod period;

use axum::{Router, response::Response, routing::get};
use maud::{Markup, html};
use refrain_api::{handler::erased, status::Failure};
use refrain_auth::Permission::Audit;
use refrain_formats::labels::{self, day, group_digits};
use refrain_proto::v1::{GetStatisticsRequest, GetStatisticsResponse, RequestCounts, Signal};

use self::period::Period;
use super::{
    chart::Trend,
    components::{NavItem, Notice, empty_state, figure, number, table, time, with_query},
    filters,
    icons::Icon,
    titles::Titles,
    visitor::Visitor,
};
use crate::{WebState, fields::Fields};

pub const NAV_ITEM: NavItem = NavItem {
    path: "/console/reports",
    name: "Reports",
    permissions: &[Audit],
    equivalents: &[
        "refrain statistics --since 2026-01-01 --until 2027-01-01",
        "refrain statistics --since 2026-01-01 --until 2027-01-01 --csv",
        "GET /admin/v1/statistics",
    ],
};

/// The fields that filter a report, apart from its period.
const FILTERS: [&str; 3] = ["purpose", "source", "namespace"];

pub fn routes() -> Router<WebState> {
    Router::new()
        .route(NAV_ITEM.path, get(erased(show)))
        .route(compliance::PATH, get(erased(compliance::show)))
        .route(compliance::CSV_PATH, get(erased(compliance::download)))
}

pub async fn statistics(
    visitor: &Visitor,
    request: GetStatisticsRequest,
) -> Result<GetStatisticsResponse, Failure> {
    visitor.send(request).await
}

fn request(fields: &Fields, period: Period) -> GetStatisticsRequest {
    GetStatisticsRequest {
        namespace: fields.get("namespace").to_owned(),
        since: Some(period.first),
        until: Some(period.end()),
        purposes: fields.all("purpose"),
        signal: filters::source(fields).unwrap_or_default().into(),
        ..Default::default()
    }
}

/// Returns the URL of `path` for a period, with the current filters.
fn link(path: &str, fields: &Fields, period: Period) -> String {
    let (since, until) = (day(&period.first), day(&period.last));
    let filters = fields.pairs();
    let filters = filters.filter(|(name, value)| FILTERS.contains(name) && !value.is_empty());
    let dates = [("since", &*since), ("until", &*until)];
    with_query(path, &dates.into_iter().chain(filters).collect::<Vec<_>>())
}

async fn show(visitor: Visitor, fields: Fields) -> Response {
    let period = Period::from_fields(&fields, visitor.now());
    let results = async {
        let request = GetStatisticsRequest { totals: true, ..request(&fields, period?) };
        let listed = request.signal() == Signal::Import;
        let statistics = statistics(&visitor, request).await?;
        Ok(results(&statistics, listed, &Titles::new(&visitor)))
    };
    let results = results.await;
    page(&visitor, &fields, results)
}

/// Renders the filter form with the submitted values, and the results or their error.
fn page(visitor: &Visitor, fields: &Fields, results: Result<Markup, Failure>) -> Response {
    let (notice, results) = match results {
        Ok(results) => (Notice::None, results),
        Err(failure) => (Notice::Failed(failure), html! {}),
    };
    let content = html! {
        h1 { "Reports" }
        (filter_form(visitor, fields))
        (results)
    };
    visitor.page(&NAV_ITEM, &notice, Ok(content))
}

fn filter_form(visitor: &Visitor, fields: &Fields) -> Markup {
    let period = Period::from_fields(fields, visitor.now()).ok();
    let [since, until] = match period {
        Some(period) => [day(&period.first), day(&period.last)],
        None => ["since", "until"].map(|name| fields.get(name).to_owned()),
    };
    html! {
        section {
            form #filter .row method="get" action=(NAV_ITEM.path) {
                label { "From" input type="date" name="since" value=(since); }
                label { "To" input type="date" name="until" value=(until); }
                (filters::purpose_select(visitor, fields))
                (filters::source_select(fields))
                label { "Namespace"
                    input name="namespace" value=(fields.get("namespace")) placeholder="All";
                }
                // Pressing Enter activates the form's first submit button.
                button.quiet type="submit" { "Apply" }
                button type="submit" formaction=(compliance::PATH) { "Compliance report" }
            }
            p.presets {
                @for (name, preset) in Period::presets(visitor.now()) {
                    button.quiet type="submit" form="filter" name="preset" value=(name)
                        formnovalidate aria-current=[(period == Some(preset)).then_some("true")] {
                        (name)
                    }
                }
            }
        }
    }
}

pub fn trend_or_empty_state(statistics: &GetStatisticsResponse, trend: &Trend) -> Markup {
    if !statistics.days.is_empty() {
        return trend.chart();
    }
    let next_step = html! {
        "Opt-outs and opt-ins appear here as soon as a service or a member of staff records them."
    };
    empty_state(Icon::CHART, "No requests in this period", &next_step)
}

fn truncation_notice(statistics: &GetStatisticsResponse) -> Markup {
    html! {
        @if statistics.truncated {
            p.notice.bad role="alert" { "This report is incomplete, because the period has more \
                data than one report can hold. Choose a shorter or more recent period." }
        }
    }
}

/// Returns the cells for a group's name and counts.
fn count_cells(name: Markup, counts: Option<RequestCounts>) -> Vec<Markup> {
    let counts = counts.unwrap_or_default();
    vec![name, number(counts.opt_outs), number(counts.opt_ins), number(counts.listed)]
}

fn purpose_name(name: &str, titles: &Titles) -> Markup {
    html! { div class={ "depth-" (name.matches('.').count()) } { (titles.list([name])) } }
}

fn sources_table(statistics: &GetStatisticsResponse) -> Markup {
    let rows = statistics.sources.iter().map(|row| {
        count_cells(html! { (labels::source(row.signal(), row.channel())) }, row.counts)
    });
    table("By source", &["Source", "Opt-outs", "Opt-ins", "List rows"], rows)
}

fn results(statistics: &GetStatisticsResponse, listed: bool, titles: &Titles) -> Markup {
    let total = statistics.total.unwrap_or_default();
    let trend = Trend::new(statistics, listed);
    let totals = statistics.totals.as_ref();
    let purposes = statistics.purposes.iter().map(|row| {
        let mut cells = count_cells(purpose_name(&row.name, titles), row.counts);
        if let Some(totals) = totals {
            let people = totals.purposes.iter().find(|total| total.purpose == row.name);
            let people = people.map_or([0, 0], |total| [total.opted_out, total.opted_in]);
            cells.extend(people.map(number));
        }
        cells
    });
    let columns = [
        "Purpose",
        "Opt-outs in period",
        "Opt-ins in period",
        "List rows in period",
        "People opted out now",
        "People opted in now",
    ];
    let columns = &columns[..if totals.is_some() { 6 } else { 4 }];
    let namespaces = statistics.namespaces.iter();
    let namespaces = namespaces.map(|row| count_cells(html! { (row.name) }, row.counts));
    let (median, mean) = match total.opt_outs {
        0 => ("–".to_owned(), "no requests".to_owned()),
        _ => (
            labels::delay(total.median_delay_ms),
            format!("mean: {}", labels::delay(total.mean_delay_ms).to_lowercase()),
        ),
    };
    html! {
        (truncation_notice(statistics))
        dl.figures {
            (figure("Opt-out requests", &group_digits(total.opt_outs), "made by people"))
            (figure("Opt-ins", &group_digits(total.opt_ins), "with evidence of consent"))
            (figure("List rows", &group_digits(total.listed), "imported or synced"))
            (figure("Median time to effect", &median, &mean))
        }
        section aria-labelledby="trend" {
            h2 #trend { "Over time" }
            (trend_or_empty_state(statistics, &trend))
            @if !statistics.days.is_empty() {
                details.numbers { summary { "Show as a table" } (trend.table()) }
            }
        }
        section.numbers aria-labelledby="purposes" {
            h2 #purposes { "By purpose" }
            (table("By purpose", columns, purposes))
            p { small {
                "Opt-outs are the requests in this period: one per person, unless a person asked \
                 again. A request counts once, however many linked identifiers it reached, and for \
                 every purpose that it affects. The last two columns ignore the period. A person \
                 who is in two namespaces counts twice. "
                @match totals {
                    Some(totals) => {
                        "People were counted on " (time(totals.counted_at.as_ref())) "."
                    }
                    None => "The current totals are still being counted.",
                }
            } }
        }
        @if !statistics.days.is_empty() {
            div.columns {
                section.numbers aria-labelledby="sources" {
                    h2 #sources { "By source" }
                    (sources_table(statistics))
                }
                section.numbers aria-labelledby="namespaces" {
                    h2 #namespaces { "By namespace" }
                    @let columns = ["Namespace", "Opt-outs", "Opt-ins", "List rows"];
                    (table("By namespace", &columns, namespaces))
                }
            }
        }
    }
}
