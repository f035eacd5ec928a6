//! Charts, rendered on the server as HTML and inline SVG.

use std::{collections::BTreeMap, iter::successors};

use maud::{Markup, html};
use prost_types::Timestamp;
use refrain_formats::{
    labels::{day, group_digits},
    statistics::period,
};
use refrain_proto::v1::GetStatisticsResponse;

use super::components::{DAY, number, table, unix_timestamp};

/// Renders one labeled bar per entry.
pub fn bars(title: &str, numbers: &[(String, u64)]) -> Markup {
    let largest = numbers.iter().map(|entry| entry.1).max().unwrap_or_default().max(1);
    html! {
        table.chart {
            caption { (title) }
            @for (name, number) in numbers {
                tr {
                    th scope="row" { (name) }
                    td { (group_digits(*number)) }
                    // Round up so that every nonzero value has a visible bar.
                    td aria-hidden="true" {
                        svg {
                            rect rx="3" height="100%"
                                width={
                                    ((u128::from(*number) * 100).div_ceil(largest.into())) "%"
                                } {}
                        }
                    }
                }
            }
        }
    }
}

/// The maximum number of columns in a chart over time.
const MAX_COLUMNS: i64 = 92;
const MAX_DAILY_COLUMNS: i64 = 370;

/// The requests in one or more consecutive days.
struct Column {
    first_day: Timestamp,
    opt_outs: u64,
    opt_ins: u64,
}

/// A column chart of the opt-outs and opt-ins in a period.
pub struct Trend {
    columns: Vec<Column>,
    days_per_column: i64,
    /// The label for the opt-out series.
    series: &'static str,
    has_opt_ins: bool,
    period: [String; 2],
}

impl Trend {
    /// Groups the days into columns. If `listed` is set, shows list rows instead of requests.
    pub fn new(statistics: &GetStatisticsResponse, listed: bool) -> Self {
        let day_number = |at: Option<Timestamp>| at.unwrap_or_default().seconds / DAY;
        let (start, end) = (day_number(statistics.since), day_number(statistics.until));
        let days_per_column = match (end - start - 1) / MAX_COLUMNS + 1 {
            2..=7 => 7,
            days => days,
        };
        let starts = successors(Some(start), |day| Some(day + days_per_column));
        let columns = starts.take_while(|day| *day < end).map(|day| Column {
            first_day: unix_timestamp(day * DAY),
            opt_outs: 0,
            opt_ins: 0,
        });
        let mut columns: Vec<_> = columns.collect();
        for day in &statistics.days {
            let index = usize::try_from((day_number(day.day) - start) / days_per_column);
            if let Some(column) = index.ok().and_then(|index| columns.get_mut(index)) {
                let counts = day.counts.unwrap_or_default();
                column.opt_outs += if listed { counts.listed } else { counts.opt_outs };
                column.opt_ins += counts.opt_ins;
            }
        }
        Self {
            columns,
            days_per_column,
            series: if listed { "List rows" } else { "Opt-outs" },
            has_opt_ins: true,
            period: period(statistics),
        }
    }

    /// Charts one series, given its count on each day since 1970. A year has daily columns.
    pub fn by_day(series: &'static str, counts: &BTreeMap<i64, u64>) -> Self {
        let [start, end] = [counts.first_key_value(), counts.last_key_value()]
            .map(|entry| entry.map_or(0, |(day, _)| *day));
        let days_per_column = (end - start) / MAX_DAILY_COLUMNS + 1;
        let starts = successors(Some(start), |day| Some(day + days_per_column));
        let columns = starts.take_while(|day| *day <= end).map(|day| Column {
            first_day: unix_timestamp(day * DAY),
            opt_outs: counts.range(day..day + days_per_column).map(|(_, count)| count).sum(),
            opt_ins: 0,
        });
        let period = [start, end].map(|number| day(&unix_timestamp(number * DAY)));
        Self { columns: columns.collect(), days_per_column, series, has_opt_ins: false, period }
    }

    fn unit(&self) -> String {
        match self.days_per_column {
            1 => "day".to_owned(),
            7 => "week".to_owned(),
            days => format!("{days} days"),
        }
    }

    pub fn chart(&self) -> Markup {
        let totals = self.columns.iter().map(|column| column.opt_outs + column.opt_ins);
        let top = axis_maximum(totals.max().unwrap_or(0));
        // Round up, so that every nonzero value is visible.
        let height = |count: u64| (count * 200).div_ceil(top);
        let [first, last] = &self.period;
        let unit = self.unit();
        html! {
            figure.trend {
                figcaption {
                    span.out { (self.series) }
                    @if self.has_opt_ins { span.in { "Opt-ins" } }
                    small { "per " (unit) }
                }
                div.axis aria-hidden="true" {
                    @for tick in [top, top / 2, 0] { span { (group_digits(tick)) } }
                }
                svg role="img" preserveAspectRatio="none"
                    viewBox={ "0 0 " (self.columns.len() * 10) " 200" }
                    aria-label={
                        (self.series) @if self.has_opt_ins { " and opt-ins" }
                        " per " (unit) ", " (first) " to " (last)
                    } {
                    path d="M0 0H9999M0 100H9999M0 200H9999" {}
                    @for (index, column) in self.columns.iter().enumerate() {
                        @let (out, back) = (height(column.opt_outs), height(column.opt_ins));
                        g {
                            title {
                                (day(&column.first_day)) ": " (group_digits(column.opt_outs))
                                @if self.has_opt_ins {
                                    " out, " (group_digits(column.opt_ins)) " in"
                                }
                            }
                            @let x = index * 10 + 1;
                            rect.out x=(x) y=(200 - out) width="8" height=(out) {}
                            rect.in x=(x) y=(200_u64.saturating_sub(out + back)) width="8"
                                height=(back) {}
                        }
                    }
                }
                div.dates aria-hidden="true" { span { (first) } span { (last) } }
            }
        }
    }

    /// Renders the chart's values as a table.
    pub fn table(&self) -> Markup {
        let rows = self.columns.iter().map(|column| {
            let date = html! { (day(&column.first_day)) };
            let opt_ins = self.has_opt_ins.then(|| number(column.opt_ins));
            [date, number(column.opt_outs)].into_iter().chain(opt_ins).collect()
        });
        let heading = if self.days_per_column == 1 { "Day" } else { "Starting on" };
        if self.has_opt_ins {
            table("Requests over time", &[heading, self.series, "Opt-ins"], rows)
        } else {
            table("Rows over time", &[heading, self.series], rows)
        }
    }
}

/// Returns the smallest round, even number that is at least `largest`.
fn axis_maximum(largest: u64) -> u64 {
    let magnitude = 10_u64.pow(largest.max(1).ilog10());
    let mut candidates = [1, 2, 3, 4, 6, 8].map(|factor| factor * magnitude).into_iter();
    let found = candidates.find(|top| *top >= largest && top % 2 == 0);
    found.unwrap_or(10 * magnitude)
}
