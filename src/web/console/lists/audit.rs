//! The audit of a send log.

use std::mem;

use axum::{extract::Request, response::Response};
use maud::{Markup, html};
use refrain_api::rpcs::ApiRequest as _;
use refrain_auth::Permission;
use refrain_base::limits;
use refrain_formats::labels::pluralize;
use refrain_lists::{
    audit::{AuditedRows, Findings, LATENESS, LogBatch, LogReader},
    parse_condition,
};
use refrain_proto::v1::{ListOptOutPeriodsRequest, ListOptOutPeriodsResponse};

use super::{
    question,
    scrub::file_name,
    upload::{self, Form, Upload, UploadError, invalid_file, without_flags},
};
use crate::{
    console::{
        chart::{self, Trend},
        components::{capitalize, number, table, warning_notices, with_code_spans},
        visitor::Visitor,
    },
    download::download,
};

pub const PATH: &str = "/console/lists/audit";

/// The number of groups in the ranking.
const WORST_GROUPS: usize = 10;

/// Renders the inputs that most logs need.
pub fn inputs() -> Markup {
    html! {
        div.row {
            label { "Sender or campaign column" small { "Ranks the findings." } input name="by"; }
            (super::time_zone_input())
            label { "Grace period in hours" small { "Rows this soon after an opt-out pass." }
                input type="number" name="grace" min="0" value="0"; }
        }
    }
}

pub fn options() -> Markup {
    html! {
        div.row {
            label { "Time column" input name="time_column"; }
            label { "Date order" select name="date_format" {
                option value="" { "Not needed" }
                option value="day-first" { "Day first" }
                option value="month-first" { "Month first" }
            } }
        }
        label { "Only rows with" small { "For example, event=sent,delivered." } input name="only_if"; }
    }
}

pub async fn handle(visitor: Visitor, request: Request) -> Response {
    let access = (ListOptOutPeriodsRequest::POLICY, Permission::Audit);
    upload::handle(visitor, access, request, process).await
}

async fn process(mut upload: Upload) -> Result<Markup, UploadError> {
    let mut audit = upload.blocking(Audit::open).await?;
    while let Some(mut batch) = audit.next.take() {
        let request = ListOptOutPeriodsRequest {
            namespace: upload.namespace.to_string(),
            purpose: upload.form.fields.get("purpose").to_owned(),
            subjects: mem::take(&mut batch.subjects),
        };
        let response =
            upload.visitor.web.list_opt_out_periods(upload.call.clone(), request).await?;
        audit = upload.blocking(move |_| audit.advance(batch, response)).await?;
        upload.progress(audit.findings.rows(), None);
    }
    upload.blocking(move |form| Ok(audit.render(form))).await
}

struct Audit {
    reader: LogReader,
    next: Option<LogBatch>,
    findings: Findings,
    rows: AuditedRows,
}

impl Audit {
    fn open(form: &Form) -> Result<Self, UploadError> {
        let field = |name| Some(form.fields.get(name).trim()).filter(|text| !text.is_empty());
        let mut mapping = form.mapping()?;
        mapping.time_column = field("time_column").map(str::to_owned).or(mapping.time_column);
        let order = field("date_format").map(|order| order.to_owned().try_into());
        mapping.date_format = order.transpose().map_err(invalid_file)?.or(mapping.date_format);
        mapping
            .only_if
            .extend(field("only_if").map(parse_condition).transpose().map_err(invalid_file)?);
        let hours: u32 = field("grace")
            .map_or(Ok(0), str::parse)
            .map_err(|_| invalid_file("the grace period must be a whole number of hours"))?;
        let (mut reader, rows) =
            form.open(|input, mapping| LogReader::open(input, mapping, field("by")), &mapping)?;
        let findings = Findings::new(reader.people.row_format(), u64::from(hours) * 3_600_000);
        let next = reader.next().map_err(invalid_file)?;
        Ok(Self { reader, next, findings, rows })
    }

    /// Judges a batch, and reads the next one.
    fn advance(
        mut self,
        batch: LogBatch,
        response: ListOptOutPeriodsResponse,
    ) -> Result<Self, UploadError> {
        self.findings.add(batch, response, &mut self.rows);
        if self.rows.wrongful.len() + self.rows.unjudged.len() > 2 * limits::MAX_UPLOAD_BYTES {
            return Err(invalid_file(
                "the result is too large for the console; split the log or use `refrain audit log`",
            ));
        }
        self.next = self.reader.next().map_err(invalid_file)?;
        Ok(self)
    }

    fn render(&self, form: &Form) -> Markup {
        let Self { reader, findings, rows, .. } = self;
        let download =
            |part, rows, label| download(&file_name(form, &reader.people, part), rows, label);
        let sentence =
            |text: &str| html! { (with_code_spans(&capitalize(&without_flags(text)))) "." };
        let is_complete = findings.unjudged == 0 && findings.rows() > 0;
        let problems = findings.problems.iter().map(|(first, count)| {
            vec![sentence(&first.message), number(*count), number(first.line)]
        });
        let mut unchecked = reader.people.unchecked_columns().to_vec();
        unchecked.retain(|column| !column.is_in_notes);
        html! {
            (warning_notices(findings.warnings.as_slice()))
            (question::unchecked_columns(&unchecked))
            @if findings.wrongful > 0 {
                div.notice.bad {
                    p { (findings.headline()) "." }
                    p { (download("wrongful", &rows.wrongful, "Download wrongful rows")) }
                }
                (self.details(form))
            } @else {
                div.notice.good[is_complete].warning[!is_complete] { p { (findings.headline()) "." } }
            }
            @if findings.unjudged > 0 {
                div.notice.warning { p {
                    (pluralize(findings.unjudged, "row")) " could not be judged. "
                    (download("unjudged", &rows.unjudged, "Download unjudged rows"))
                } }
                (table("Unjudged rows", &["Problem", "Rows", "First line"], problems))
            }
            @if let Some(name) = reader.people.time_column() { p { "Times are from " code { (name) } "." } }
            @for note in findings.remarks().iter().chain(reader.people.notes()) { p { (sentence(note)) } }
        }
    }

    /// Renders the wrongful rows by day, by group and by lateness.
    fn details(&self, form: &Form) -> Markup {
        let findings = &self.findings;
        let days = findings.days.iter().map(|(day, counts)| (*day, counts.wrongful));
        let trend = Trend::by_day("Wrongful rows", &days.collect());
        let worst = findings
            .worst_groups(WORST_GROUPS)
            .into_iter()
            .map(|(name, counts)| vec![html! { (name) }, html! { (counts.share()) }]);
        let classes = LATENESS.iter().map(|(label, _)| capitalize(label));
        let lateness: Vec<_> = classes.zip(findings.lateness).collect();
        html! {
            (trend.chart())
            details { summary { "Show as a table" } (trend.table()) }
            @if form.fields.has("by") {
                (table("Most wrongful rows", &[form.fields.get("by"), "Wrongful"], worst))
            }
            (chart::bars("Time since the opt-out", &lateness))
        }
    }
}
