//! Lists: importing one, scrubbing one, what was imported, and when California's are due.
//!
//! A file is worked on within the request that brings it, and its results are in the answer. So no node stores it, and any node can take the
//! next request.

pub mod import;
mod imported;
mod refused;
pub mod scrub;
mod upload;

use axum::response::Response;
use maud::{Markup, html};
use refrain_admission::Permission::{Check, Import};
use refrain_api::{middleware::access::Row, status::Failure};
use refrain_base::limits;
use refrain_proto::v1::{ListPurposesRequest, Purpose, UndoImport, pending_change::Change};

use super::{
    changes,
    frame::{Notice, Place, known},
    namespaces,
    visitor::Visitor,
};
use crate::fields::Fields;

pub const PLACE: Place = Place {
    path: "/console/lists",
    name: "Lists",
    permissions: &[Import, Check],
    elsewhere: &[
        "refrain import unsubscribed.csv --purpose marketing --dry-run",
        "refrain scrub customers.csv --purpose marketing.email",
        "refrain imports",
        "refrain drop status",
        "refrain.v1.PreferenceService/ImportOptOuts",
        "POST /v1/{namespace}/batch-check",
        "GET /v1/{namespace}/imports",
    ],
};

const PURPOSES: Row = Row::of("RegistryService/ListPurposes");

pub async fn show(visitor: Visitor, fields: Fields) -> Response {
    visitor.page(&PLACE, &Notice::None, content(&visitor, &fields).await)
}

pub async fn undo(visitor: Visitor, fields: Fields) -> Response {
    let undo = UndoImport {
        namespace: namespaces::chosen(&fields),
        import_id: fields.get("id").to_owned(),
    };
    let done = changes::propose(&visitor, &fields, Change::UndoImport(undo)).await;
    visitor.page(
        &PLACE,
        &Notice::of(done, |it| it),
        content(&visitor, &fields).await,
    )
}

async fn content(visitor: &Visitor, fields: &Fields) -> Result<Markup, Failure> {
    let namespace = namespaces::chosen(fields);
    let choice = namespaces::choice(visitor, &namespace).await;
    let listed = async {
        visitor
            .web
            .list_purposes(visitor.call(PURPOSES)?, ListPurposesRequest {})
            .await
    };
    let purposes = known(listed.await)?.unwrap_or_default().purposes;
    let imported = imported::of(visitor, &namespace, &choice).await?;
    Ok(html! {
        h1 { "Lists" }
        p.soft { "CSV, Excel (.xlsx) or JSON, as your program exports it, up to " (limits::UPLOAD_BYTES >> 20) " MiB. No node stores the file." }
        @if visitor.may(import::IMPORT.permissions) {
            section aria-labelledby="import" {
                h2 #import { "Import people who have opted out" }
                form method="post" enctype="multipart/form-data" action=(import::PATH) {
                    div.row { (purpose("They have opted out of", &purposes, true)) (choice) }
                    (file(&html! {
                        label { "Name of the list" small { "The same whenever you import it again. By default that of the file." } input name="list"; }
                        label.tick { input type="checkbox" name="all_rows"; "Opt out those too whom the file calls subscribed" }
                    }))
                    div.acts {
                        // Without a script, in another tab: the file stays chosen here.
                        button.quiet type="submit" name="what" value="preview" formtarget="_blank" { "Show what is understood" }
                        button type="submit" name="what" value="import" { "Import" }
                    }
                    div.result role="status" {}
                }
            }
        }
        @if visitor.may(scrub::CHECK.permissions) {
            section aria-labelledby="scrub" {
                h2 #scrub { "Scrub a list before you use it" }
                form method="post" enctype="multipart/form-data" action=(scrub::PATH) {
                    div.row { (purpose("It will be used for", &purposes, false)) (choice) }
                    (file(&html! {
                        label { "Where all of them live" small { "Such as EU, DE or US-CA. If it is empty, the strictest default counts." } input name="region"; }
                    }))
                    div.acts { button type="submit" { "Scrub" } }
                    div.result role="status" {}
                }
            }
        }
        div #live { (imported) }
    })
}

/// Whoever may not list the purposes types one.
fn purpose(label: &str, purposes: &[Purpose], with_all: bool) -> Markup {
    html! {
        label { (label)
            @if purposes.is_empty() { input name="purpose" required; } @else {
                select name="purpose" required {
                    option value="" { "Choose a purpose" }
                    @if with_all { option value="*" { "Everything" } }
                    @for it in purposes.iter().filter(|it| !it.essential) { option { (it.name) } }
                }
            }
        }
    }
}

fn file(options: &Markup) -> Markup {
    html! {
        label { "Drag the file here, or choose it" input type="file" name="file" required data-most=(limits::UPLOAD_BYTES); }
        details {
            summary { "Options" }
            div.row {
                @for (holds, label) in upload::COLUMNS { label { (label) input name=(holds); } }
            }
            label { "Country of telephone numbers without a country code" small { "Such as US or DE." } input name="country"; }
            (options)
        }
    }
}
