//! Scrubbing a list: the rows that may be used are handed out when all rows are answered, or not at all.

use std::io;

use axum::{extract::Request, response::Response};
use maud::{Markup, html};
use refrain_api::{middleware::access::Row, status::Failure};
use refrain_authority::Unavailable;
use refrain_base::limits;
use refrain_formats::words::{counted, grouped};
use refrain_proto::v1::{CheckRequest, Decision};
use refrain_table::{
    People,
    sorted::{AT_ONCE, Answer, Sorted, is_of_the_row, questions},
};

use super::{
    refused::Refusals,
    upload::{self, Stopped, Upload, aside, unusable, without_flags},
};
use crate::{
    console::{
        chart,
        frame::{names, prose, sentence, time},
        visitor::{SERVICE, Visitor},
    },
    download::download,
};

pub const PATH: &str = "/console/lists/scrub";
pub const CHECK: Row = Row::of("DecisionService/BatchCheck");

pub async fn take(visitor: Visitor, request: Request) -> Response {
    upload::take(visitor, CHECK, request, work).await
}

async fn work(upload: Upload) -> Result<Markup, Stopped> {
    let question = CheckRequest {
        namespace: upload.fields.get("namespace").to_owned(),
        purpose: upload.fields.get("purpose").to_owned(),
        region: upload.fields.get("region").to_uppercase(),
        service: SERVICE.to_owned(),
        schema_version: upload.visitor.schema_version(),
        ..CheckRequest::default()
    };
    let mut people = upload.open(People::open).await?;
    let (form, notes, above) = (people.form(), people.notes(), people.above());
    let stem = upload.file.stem();
    let ending = if people.is_sheet() {
        ".csv"
    } else {
        &upload.file.name[stem.len()..]
    };
    let mut sorted = Sorted {
        allowed: above.as_it_is,
        denied: above.with_more,
        ..Sorted::default()
    };
    let (mut rows, mut refusals) = (above.rows, Refusals::new(&[]));
    loop {
        (people, rows) = aside(move || {
            while rows.len() < AT_ONCE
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
        let answers = ask(&upload, questions(&mut rows, &question)).await?;
        sorted.add(std::mem::take(&mut rows), answers, form);
        for refused in sorted.refused.drain(..) {
            refusals.add(refused, &[]);
        }
        if sorted.allowed.len() + sorted.denied.len() > 2 * limits::UPLOAD_BYTES {
            return Err(unusable(
                "the result is too large for a page: split the list, or give it to `refrain scrub`",
            ));
        }
        upload.progress(sorted.counts.rows(), None);
    }
    let counts = sorted.counts;
    let parts = [
        ("May be used", counts.allowed),
        ("Must not be used", counts.denied),
        ("Not understood", counts.refused),
    ];
    Ok(html! {
        div.notice.good {
            p {
                (grouped(counts.allowed)) " of " (counted(counts.rows(), "row")) " may be used for " (names([&question.purpose]))
                @if let Some((_, at)) = &counts.oldest { ", as of " (time(Some(at))) } ". Scrub it again if you use it later."
            }
            p { (download(&format!("{stem}.allowed{ending}"), &sorted.allowed, "Download the rows that may be used")) }
            @if counts.denied > 0 { p { (download(&format!("{stem}.denied{ending}"), &sorted.denied, "Download the others, with the reason")) } }
        }
        (chart::bars("Rows", &parts.map(|(name, count)| (name.to_owned(), count))))
        @for note in notes { p { (prose(&sentence(&without_flags(&note)))) "." } }
        (refusals.show("they are in neither file"))
    })
}

/// Fails if an answer is missing for another reason than the row itself.
async fn ask(upload: &Upload, questions: Vec<CheckRequest>) -> Result<Vec<Answer>, Failure> {
    let (web, call) = (&upload.visitor.web, &upload.call);
    if upload.is_left() {
        return Err(Unavailable::Deadline.into());
    }
    call.await_items(questions.len()).await?;
    let checks = questions
        .into_iter()
        .map(|it| web.convert_permitted(call, it));
    let checks: Vec<_> = checks.collect();
    let (verdicts, _) = web
        .decide_all(call, &checks, call.deadline().one_of_many())
        .await?;
    let answers = checks.into_iter().zip(verdicts).map(|(check, verdict)| {
        match check.and_then(|it| web.answer(&it, verdict, None)) {
            Ok(answer) => Ok(Ok((answer.decision() == Decision::Allow, answer))),
            Err(failure) => match failure.explained().reason {
                reason if is_of_the_row(reason) => {
                    Ok(Err((reason.to_owned(), failure.to_string())))
                }
                _ => Err(failure),
            },
        }
    });
    answers.collect()
}
