//! List scrubbing. The allowed rows are returned only after every row has been checked, never as a
//! partial result.

use axum::{extract::Request, response::Response};
use maud::{Markup, html};
use refrain_api::{calls::check::RawChecks, convert, rpcs::ApiRequest as _, status::Failure};
use refrain_auth::Permission;
use refrain_base::limits;
use refrain_formats::labels::{group_digits, pluralize};
use refrain_lists::{
    Mapping, Question, ScrubReader, ScrubRow, Warnings,
    partition::{PartitionedRows, ROWS_PER_BATCH, RowDecision, is_row_error},
};
use refrain_proto::v1::{BatchCheckRequest, CheckRequest, CheckResponse, Decision};

use super::{
    question,
    rejected::RejectedRows,
    upload::{self, BATCH_IDENTIFIERS, Form, Upload, UploadError, invalid_file, without_flags},
};
use crate::{
    console::{
        chart,
        components::{capitalize, time, warning_notices, with_code_spans},
        titles::Titles,
        visitor::{SERVICE, Visitor},
    },
    download::download,
};

pub const PATH: &str = "/console/lists/scrub";

pub async fn handle(visitor: Visitor, request: Request) -> Response {
    upload::handle(visitor, (BatchCheckRequest::POLICY, Permission::Check), request, process).await
}

async fn process(mut upload: Upload) -> Result<Markup, UploadError> {
    let fields = &upload.form.fields;
    let template = CheckRequest {
        namespace: upload.namespace.to_string(),
        purpose: fields.get("purpose").to_owned(),
        region: fields.get("region").to_uppercase(),
        service: SERVICE.to_owned(),
        schema_version: upload.visitor.schema_version().await?,
        ..CheckRequest::default()
    };
    // Every request contains a copy of the region, so reject an invalid one first.
    convert::region(&template.region)?;
    let mut scrub = upload.blocking(|form| Scrub::open(form, template)).await?;
    while !scrub.rows.is_empty() {
        let requests = scrub.take_requests();
        let decisions = check_batch(&upload, requests).await?;
        scrub = upload.blocking(move |_| scrub.advance(&decisions)).await?;
        upload.progress(scrub.sorted.counts.rows(), None);
    }
    let titles = Titles::new(&upload.visitor);
    upload.blocking(move |form| Ok(render(form, scrub, &titles))).await
}

struct Scrub {
    people: ScrubReader,
    mapping: Mapping,
    template: CheckRequest,
    /// The batch to check next, which is empty at the end of the list.
    rows: Vec<ScrubRow>,
    sorted: PartitionedRows,
    rejections: RejectedRows,
    warnings: Warnings,
}

impl Scrub {
    fn open(form: &Form, template: CheckRequest) -> Result<Self, UploadError> {
        let mapping = form.mapping()?;
        let mut people = form.open(ScrubReader::open, &mapping)?;
        let above = people.preamble();
        let name = file_name(form, &people, "rejected");
        let scrub = Self {
            people,
            mapping,
            template,
            rows: above.rows,
            sorted: PartitionedRows {
                allowed: above.original,
                denied: above.with_added_columns,
                ..PartitionedRows::default()
            },
            rejections: RejectedRows::new(name, above.with_rejection_columns),
            warnings: Warnings::default(),
        };
        scrub.read_batch()
    }

    /// Builds one check per person of the current batch, moving the identifiers out of the rows.
    fn take_requests(&mut self) -> Vec<CheckRequest> {
        let build_request = |row: &mut ScrubRow| match row {
            ScrubRow::Person(person) => Some(CheckRequest {
                identifiers: std::mem::take(&mut person.identifiers),
                ..self.template.clone()
            }),
            ScrubRow::Rejected(..) | ScrubRow::Comment => None,
        };
        self.rows.iter_mut().filter_map(build_request).collect()
    }

    /// Records the decisions for the current batch, and reads the next one.
    fn advance(mut self, decisions: &[RowDecision]) -> Result<Self, UploadError> {
        let (sorted, mut rows) = (&mut self.sorted, self.rows.drain(..));
        let format = self.people.row_format();
        for decision in decisions {
            if let Ok((_, response)) = decision {
                self.warnings.add(&response.warnings);
            }
            let decision = decision.as_ref().map(|(allowed, one)| (*allowed, one));
            sorted.add_next(&mut rows, decision.map_err(Clone::clone), format);
        }
        sorted.add_rest(rows);
        if let Some(mistake) = sorted.wrong_type.take().or(sorted.counts.address_column()) {
            return Err(invalid_file(format!(
                "{mistake}. Change the column's type under Options, or declare the type in the \
                 namespace's settings"
            )));
        }
        for (rejected, row) in sorted.rejected.drain(..) {
            let line = rejected.line;
            self.rejections.add(rejected, |reason| format.rejected(&row, reason, line));
        }
        if sorted.allowed.len() + sorted.denied.len() > 2 * limits::MAX_UPLOAD_BYTES {
            return Err(invalid_file(
                "the result is too large for the console; split the list or use `refrain scrub`",
            ));
        }
        self.read_batch()
    }

    fn read_batch(mut self) -> Result<Self, UploadError> {
        let mut identifiers = 0;
        while self.rows.len() < ROWS_PER_BATCH
            && identifiers < BATCH_IDENTIFIERS
            && let Some(row) = self.people.next().map_err(invalid_file)?
        {
            if let ScrubRow::Person(person) = &row {
                identifiers += person.identifiers.len();
            }
            self.rows.push(row);
        }
        Ok(self)
    }
}

/// Returns the name of a download, such as `customers.allowed.csv`.
pub fn file_name(form: &Form, people: &ScrubReader, part: &str) -> String {
    let stem = form.file.stem();
    match people.extension() {
        Some(extension) => format!("{stem}.{part}.{extension}"),
        None => format!("{stem}.{part}{}", &form.file.name[stem.len()..]),
    }
}

fn render(form: &Form, scrub: Scrub, titles: &Titles) -> Markup {
    let Scrub { people, mapping, template, sorted, rejections, warnings, .. } = scrub;
    let counts = sorted.counts;
    if counts.without_country > 0 && counts.allowed == 0 {
        return question::render(&[Question::Country], &mapping);
    }
    let mut unchecked = people.unchecked_columns().to_vec();
    unchecked.retain(|column| !column.is_in_notes);
    let phone_notes = [counts.new_range_note(), counts.unreadable_phone_note()];
    let parts =
        [("Allowed", counts.allowed), ("Denied", counts.denied), ("Invalid", counts.rejected)];
    html! {
        (warning_notices(warnings.as_slice()))
        (question::unchecked_columns(&unchecked))
        div.notice.good {
            p {
                (group_digits(counts.allowed)) " of " (pluralize(counts.rows(), "row"))
                " can be used for " (titles.list([&template.purpose]))
                @if let Some((_, at)) = &counts.oldest { " as of " (time(Some(at))) }
                ". Preferences can change, so scrub the list again each time you use it."
            }
            p {
                (download(
                    &file_name(form, &people, "allowed"),
                    &sorted.allowed,
                    "Download allowed rows"
                ))
            }
            @if counts.denied > 0 {
                p {
                    (download(
                        &file_name(form, &people, "denied"),
                        &sorted.denied,
                        "Download denied rows with reasons"
                    ))
                }
            }
        }
        (chart::bars("Rows", &parts.map(|(name, count)| (name.to_owned(), count))))
        @if counts.without_country > 0 { (question::inputs(&[Question::Country], &mapping)) }
        @else { (question::answers(&mapping)) }
        @for note in people.notes().iter().chain(phone_notes.iter().flatten()) {
            p { (with_code_spans(&capitalize(&without_flags(note)))) "." }
        }
        (rejections.show("these rows are omitted from both the file of allowed rows and the file \
            of denied rows"))
    }
}

/// Checks a batch of rows. An error caused by a row's own data is returned for that row; any other
/// error fails the batch.
async fn check_batch(
    upload: &Upload,
    requests: Vec<CheckRequest>,
) -> Result<Vec<RowDecision>, Failure> {
    let (web, call) = (&upload.visitor.web, &upload.call);
    call.throttle_items(requests.len()).await?;
    let deadline = call.deadline().long_call_step();
    let decided = web.decide_requests(call, RawChecks(requests), deadline);
    let mut results = Vec::new();
    let emit = |result: Result<&CheckResponse, Failure>| {
        results.push(match result {
            Ok(response) => Ok(Ok((response.decision() == Decision::Allow, response.clone()))),
            Err(failure) => match failure.info().reason {
                reason if is_row_error(reason) => Ok(Err((reason.to_owned(), failure.to_string()))),
                _ => Err(failure),
            },
        });
    };
    web.emit_results(decided.await?, deadline, emit).await;
    results.into_iter().collect()
}
