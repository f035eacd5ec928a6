//! The console's Lists page, where staff can import a file of opt-outs, scrub a file (remove the
//! people whose check returns DENY) or audit a send log. The page also shows recent imports and the
//! deadline for downloading California's DROP deletion lists.
//!
//! Each file is processed entirely within its upload request, and the results are embedded in the
//! response. Nodes never store the file, so any node can serve the next request.

pub mod audit;
mod consents;
pub mod import;
mod question;
mod recent;
mod rejected;
pub mod scrub;
pub mod slots;
mod upload;

use axum::response::Response;
use futures::FutureExt as _;
use maud::{Markup, html};
use refrain_api::status::{Failure, Transport};
use refrain_auth::Permission::{Audit, Check, Import};
use refrain_base::limits;
use refrain_proto::v1::{
    BatchCheckRequest, ImportOptOutsRequest, ListOptOutPeriodsRequest, ListPurposesRequest,
    Purpose, UndoImport, pending_change::Change,
};

use super::{
    changes,
    components::{NavItem, Notice, if_permitted},
    namespaces,
    titles::Titles,
    visitor::Visitor,
};
use crate::fields::Fields;

pub const NAV_ITEM: NavItem = NavItem {
    path: "/console/lists",
    name: "Lists",
    permissions: &[Import, Check, Audit],
    equivalents: &[
        "refrain import unsubscribed.csv --purpose marketing --dry-run",
        "refrain scrub customers.csv --purpose marketing.email",
        "refrain audit log sent.csv --purpose marketing.email --by campaign",
        "refrain imports",
        "refrain drop status",
        "refrain.v1.PreferenceService/ImportOptOuts",
        "POST /v1/{namespace}/batch-check",
        "GET /v1/{namespace}/imports",
    ],
};

pub async fn show(visitor: Visitor, fields: Fields) -> Response {
    let content =
        content(&visitor, &namespaces::chosen_name(&visitor, &fields), &Fields::default()).await;
    visitor.page(&NAV_ITEM, &Notice::None, content)
}

pub async fn undo(visitor: Visitor, fields: Fields) -> Response {
    // The visitor was authenticated before the form arrived.
    let revoked = visitor.web.parts().principals.invalidated(visitor.caller());
    if revoked.now_or_never().is_some() {
        return visitor.page(&NAV_ITEM, &Notice::None, Err(Transport::PrincipalChanged.into()));
    }
    let namespace = namespaces::selected_name(&fields);
    let undo = UndoImport { namespace: namespace.clone(), import_id: fields.get("id").to_owned() };
    let result = changes::propose(&visitor, &fields, Change::UndoImport(undo)).await;
    let rejected = if result.is_ok() { Fields::default() } else { fields };
    let notice = Notice::from_result(result, |message| message);
    visitor.page(&NAV_ITEM, &notice, content(&visitor, &namespace, &rejected).await)
}

async fn content(visitor: &Visitor, namespace: &str, rejected: &Fields) -> Result<Markup, Failure> {
    let namespace_input = namespaces::selector(visitor, namespace).await;
    let response = visitor.send(ListPurposesRequest {}).await;
    let purposes = if_permitted(response)?.unwrap_or_default().purposes;
    let titles = Titles::new(visitor);
    let recent_imports = recent::render(visitor, namespace, &namespace_input, rejected).await?;
    Ok(html! {
        h1 { "Lists" }
        p.soft {
            "Upload a CSV, Excel (.xlsx) or JSON export, optionally as .gz or .zip, of up to " (limits::MAX_UPLOAD_BYTES >> 20)
            " MiB. The file is not stored."
        }
        @if visitor.may::<ImportOptOutsRequest>() {
            section aria-labelledby="import" {
                h2 #import { "Import opt-outs" }
                form method="post" enctype="multipart/form-data" action=(import::PATH) {
                    div.row {
                        (purpose_input("Opt-out purpose", &purposes, &titles, true))
                        (namespace_input)
                    }
                    (file_input(&html! {
                        label { "List name" small { "Use the same name each time you import this \
                             list. Defaults to the file name." } input name="list"; }
                        (time_zone_input())
                        label.tick {
                            input type="checkbox" name="all_rows";
                            "Also record opt-outs for rows that are marked as subscribed"
                        }
                    }))
                    noscript { label { "Confirmed rows" small { "To opt out everyone in the file, \
                        enter the number of rows from the preview." } input name="confirmed"; } }
                    div.acts {
                        // Without JavaScript, the preview opens in a new tab so that the file stays
                        // selected in the original tab.
                        button.quiet type="submit" name="what" value="preview" formtarget="_blank" {
                            "Preview"
                        }
                        button type="submit" name="what" value="import" { "Import" }
                    }
                    div.result role="status" {}
                }
            }
        }
        @if visitor.may::<BatchCheckRequest>() {
            section aria-labelledby="scrub" {
                h2 #scrub { "Scrub a list" }
                form method="post" enctype="multipart/form-data" action=(scrub::PATH) {
                    div.row {
                        (purpose_input("Purpose to check", &purposes, &titles, false))
                        (namespace_input)
                    }
                    (file_input(&html! {
                        label { "Region" small { "The region of everyone on the list, such as EU, \
                            DE or US-CA. If left blank, the strictest regional default is used." }
                            input name="region"; }
                    }))
                    div.acts { button type="submit" { "Scrub" } }
                    div.result role="status" {}
                }
            }
        }
        @if visitor.may::<ListOptOutPeriodsRequest>() {
            section aria-labelledby="audit" {
                h2 #audit { "Audit a send log" }
                p.soft { "Find the messages that were sent after the person had opted out." }
                form method="post" enctype="multipart/form-data" action=(audit::PATH) {
                    div.row {
                        (purpose_input("Purpose of the messages", &purposes, &titles, false))
                        (namespace_input)
                    }
                    (audit::inputs())
                    (file_input(&audit::options()))
                    div.acts { button type="submit" { "Audit" } }
                    div.result role="status" {}
                }
            }
        }
        div #live { (recent_imports) }
    })
}

/// Renders a purpose dropdown, or a text input if the user is not permitted to list purposes.
fn purpose_input(label: &str, purposes: &[Purpose], titles: &Titles, with_all: bool) -> Markup {
    html! {
        label { (label)
            @if purposes.is_empty() { input name="purpose" required; } @else {
                select name="purpose" required {
                    option value="" { "Select a purpose" }
                    @if with_all { option value="*" { "All purposes" } }
                    @for entry in purposes.iter().filter(|entry| !entry.essential) {
                        option value=(entry.name) { (titles.text(&entry.name)) }
                    }
                }
            }
        }
    }
}

fn time_zone_input() -> Markup {
    html! {
        label { "Time zone" small { "For local times, such as Europe/Berlin." }
            input name="time_zone"; }
    }
}

fn file_input(options: &Markup) -> Markup {
    html! {
        label {
            "Choose a file or drag it here"
            input type="file" name="file" required data-most=(limits::MAX_UPLOAD_BYTES);
        }
        details {
            summary { "Options" }
            div.row {
                @for (column_type, label) in upload::COLUMNS {
                    label { (label) input name=(column_type); }
                }
            }
            label { "Default phone country" small { "For example, US or DE. Applies to numbers \
                 without a country code. If left blank, the namespace's phone country is used." } input name="country"; }
            (options)
            label { "Mapping" small { "For full control, paste a mapping file, or edit the mapping \
                 from a preview." } textarea name="mapping" {} }
        }
    }
}
