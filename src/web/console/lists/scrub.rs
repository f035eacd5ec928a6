//! List scrubbing. The allowed rows are returned only after every row has been checked, never as a
//! partial result.

use std::io;

use axum::{extract::Request, response::Response};
use maud::{Markup, html};
use refrain_api::{
    calls::check::{Decided, RawChecks},
    middleware::access::CallPolicy,
    status::Failure,
};
use refrain_authority::Unavailable;
use refrain_base::limits;
use refrain_formats::labels::{group_digits, pluralize};
use refrain_proto::v1::{CheckRequest, Decision};
use refrain_table::{
    ScrubReader,
    partition::{PartitionedRows, ROWS_PER_BATCH, RowDecision, check_requests, is_row_error},
};

use super::{
    rejected::RejectedRows,
    upload::{self, Upload, UploadError, invalid_file, read_blocking, without_flags},
};
use crate::{
    console::{
        chart,
        components::{capitalize, names, time, with_code_spans},
        visitor::{SERVICE, Visitor},
    },
    download::download,
};

pub const PATH: &str = "/console/lists/scrub";
pub const CHECK: CallPolicy = CallPolicy::of("DecisionService/BatchCheck");

pub async fn handle(visitor: Visitor, request: Request) -> Response {
    upload::handle(visitor, CHECK, request, process).await
}

async fn process(upload: Upload) -> Result<Markup, UploadError> {
    let template = CheckRequest {
        namespace: upload.fields.get("namespace").to_owned(),
        purpose: upload.fields.get("purpose").to_owned(),
        region: upload.fields.get("region").to_uppercase(),
        service: SERVICE.to_owned(),
        schema_version: upload.visitor.schema_version(),
        ..CheckRequest::default()
    };
    let mut people = upload.open(ScrubReader::open, &upload.mapping()?).await?;
    let (form, notes, above) = (
        people.row_format(),
        people.notes().to_vec(),
        people.preamble(),
    );
    let stem = upload.file.stem();
    let original = || upload.file.name[stem.len()..].to_owned();
    let extension = people
        .extension()
        .map_or_else(original, |extension| format!(".{extension}"));
    let mut sorted = PartitionedRows {
        allowed: above.original,
        denied: above.with_added_columns,
        ..PartitionedRows::default()
    };
    let (mut rows, mut rejections) = (above.rows, RejectedRows::new(&[]));
    loop {
        (people, rows) = read_blocking(move || {
            while rows.len() < ROWS_PER_BATCH
                && let Some(row) = people.next()?
            {
                rows.push(row);
            }
            io::Result::Ok((people, rows))
        })
        .await?;
        if rows.is_empty() {
            break;
        }
        let results = check_batch(&upload, check_requests(&mut rows, &template)).await?;
        sorted.add(std::mem::take(&mut rows), results, form);
        for rejected in sorted.rejected.drain(..) {
            rejections.add(rejected, &[]);
        }
        if sorted.allowed.len() + sorted.denied.len() > 2 * limits::MAX_UPLOAD_BYTES {
            return Err(invalid_file(
                "the result is too large for the console; split the list or use `refrain scrub`",
            ));
        }
        upload.progress(sorted.counts.rows(), None);
    }
    let counts = sorted.counts;
    let parts = [
        ("Allowed", counts.allowed),
        ("Denied", counts.denied),
        ("Invalid", counts.rejected),
    ];
    Ok(html! {
        div.notice.good {
            p {
                (group_digits(counts.allowed)) " of " (pluralize(counts.rows(), "row"))
                " can be used for " (names([&template.purpose]))
                @if let Some((_, at)) = &counts.oldest { " as of " (time(Some(at))) }
                ". Preferences can change, so scrub the list again each time you use it."
            }
            p {
                (download(
                    &format!("{stem}.allowed{extension}"),
                    &sorted.allowed,
                    "Download allowed rows"
                ))
            }
            @if counts.denied > 0 {
                p {
                    (download(
                        &format!("{stem}.denied{extension}"),
                        &sorted.denied,
                        "Download denied rows with reasons"
                    ))
                }
            }
        }
        (chart::bars("Rows", &parts.map(|(name, count)| (name.to_owned(), count))))
        @for note in notes { p { (with_code_spans(&capitalize(&without_flags(&note)))) "." } }
        (rejections.show("these rows are omitted from both the file of allowed rows and the file \
            of denied rows"))
    })
}

/// Checks a batch of rows. An error caused by a row's own data is returned for that row; any other
/// error fails the batch.
async fn check_batch(
    upload: &Upload,
    requests: Vec<CheckRequest>,
) -> Result<Vec<RowDecision>, Failure> {
    let (web, call) = (&upload.visitor.web, &upload.call);
    if upload.is_disconnected() {
        return Err(Unavailable::Deadline.into());
    }
    call.throttle_items(requests.len()).await?;
    let decided = web.decide_requests(call, RawChecks(requests), call.deadline().long_call_step());
    let Decided {
        checks, verdicts, ..
    } = decided.await?;
    let results = checks.into_iter().zip(verdicts).map(|(check, verdict)| {
        match check.and_then(|converted| web.check_result(&converted, verdict, None)) {
            Ok(response) => Ok(Ok((response.decision() == Decision::Allow, response))),
            Err(failure) => match failure.info().reason {
                reason if is_row_error(reason) => Ok(Err((reason.to_owned(), failure.to_string()))),
                _ => Err(failure),
            },
        }
    });
    results.collect()
}
