//! Recent imports in a namespace, and the next download deadline for California's DROP deletion
//! lists.

use maud::{Markup, html};
use refrain_api::{convert, status::Failure};
use refrain_auth::{Permission, Requirement};
use refrain_base::limits;
use refrain_formats::labels::{day, group_digits, pluralize};
use refrain_proto::v1::{ListImportsRequest, ListedImport};

use super::NAV_ITEM;
use crate::{
    console::{
        changes::{reason_input, submit_button},
        components::{
            DAY, empty_state, if_permitted, names, table, time, unix_timestamp, with_code_spans,
        },
        events,
        icons::Icon,
        visitor::Visitor,
    },
    fields::Fields,
};

const MAX_ROWS: usize = 30;

/// Renders the import history and the DROP deadline. `namespace_input` is the form control for
/// switching namespaces, and `rejected` is an undo form to show again.
pub async fn render(
    visitor: &Visitor,
    namespace: &str,
    namespace_input: &Markup,
    rejected: &Fields,
) -> Result<Markup, Failure> {
    if !visitor.may::<ListImportsRequest>() {
        return Ok(html! {});
    }
    let request = ListImportsRequest { namespace: namespace.to_owned() };
    let response = if_permitted(visitor.send(request).await)?;
    let is_permitted = response.is_some();
    let imports = response.unwrap_or_default().imports;
    let parsed = convert::namespace(namespace)?;
    let requirement = Requirement::over(Permission::Registry, Some(&parsed)).into();
    let can_undo = visitor.web.authority().authorize(visitor.caller(), &requirement).is_ok();
    let rows = imports.iter().take(MAX_ROWS).map(|import| {
        let is_rejected = rejected.has("id") && rejected.get("id") == import.import_id;
        let reason = if is_rejected { rejected.get("reason") } else { "" };
        let undo = html! {
            @if import.undone { "Undone" } @else if can_undo {
                details open[is_rejected] {
                    summary { "Undo import" }
                    form method="post" action=(NAV_ITEM.path) {
                        input type="hidden" name="namespace" value=(namespace);
                        input type="hidden" name="id" value=(import.import_id);
                        (reason_input(reason))
                        (submit_button(visitor, "Undo now"))
                    }
                }
            }
        };
        vec![
            time(import.began_at.as_ref()),
            names([&import.list]),
            html! { (group_digits(import.rows)) },
            html! { (events::principal(&import.principal)) },
            undo,
        ]
    });
    Ok(html! {
        section aria-labelledby="imports" {
            h2 #imports { "Recent imports" }
            @if !namespace_input.0.is_empty() {
                form.row action=(NAV_ITEM.path) {
                    (namespace_input) button.quiet type="submit" { "Show" }
                }
            }
            @if namespace.is_empty() {
                p.none { "Choose a namespace to see its imports." }
            } @else if !is_permitted {
                p.none { "You do not have permission to view imports in " (names([namespace])) "." }
            } @else if imports.is_empty() {
                (empty_state(Icon::LIST, "No imports yet", &html! {
                    "Upload a suppression list above to add its opt-outs to " (names([namespace]))
                    ". You see a preview first, and an import can be undone."
                }))
            } @else {
                (table("Imports", &["Time", "List", "Rows", "Imported by", "Actions"], rows))
            }
        }
        @if is_permitted && !namespace.is_empty() {
            section aria-labelledby="drop" {
                h2 #drop { "California deletion lists (DROP)" }
                (deletion_lists(&imports, visitor.now()))
            }
        }
    })
}

/// Renders the deadline for the next download of California's DROP deletion lists.
///
/// The deadline is estimated from the last import. The actual download time is stored only in the
/// local directory that `refrain drop` uses, so the cluster cannot read it.
fn deletion_lists(newest_first: &[ListedImport], now: i64) -> Markup {
    let drop_imports =
        newest_first.iter().filter(|import| import.list.starts_with("drop-") && !import.undone);
    let mut lists: Vec<_> = drop_imports.collect();
    let Some(last) = lists.first().and_then(|import| import.began_at) else {
        return html! { p.none { (with_code_spans("No deletion lists have been imported. Data \
        brokers can use `refrain drop` to download California's deletion lists and report the \
        outcome of each request.")) } };
    };
    lists.sort_by_key(|import| &import.list);
    lists.dedup_by_key(|import| &import.list);
    let rows = lists.iter().map(|import| {
        vec![
            names([&import.list]),
            time(import.began_at.as_ref()),
            html! { (group_digits(import.rows)) },
        ]
    });
    let due = last.seconds + limits::DROP_CYCLE_DAYS * DAY;
    html! {
        p {
            @match u64::try_from((due - now).div_euclid(DAY)) {
                Ok(days) => span class=(if days < 10 { "no" } else { "yes" }) {
                    (pluralize(days, "day")) " left"
                },
                Err(_) => span.no { "Overdue" },
            }
            " The next download is due by " (day(&unix_timestamp(due))) ". "
            small { (with_code_spans("This deadline is calculated from the time of the last \
                import. `refrain drop status` uses the time of the last download instead, so it \
                may show an earlier date.")) }
        }
        (table("Deletion lists", &["List", "Last import", "Rows"], rows))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn drop_deadline_ignores_undone_and_unrelated_imports() {
        let import = |list: &str, day, undone| ListedImport {
            list: list.to_owned(),
            began_at: Some(unix_timestamp(day * DAY)),
            undone,
            ..Default::default()
        };
        let imports = [
            import("bounces", 9, false),
            import("drop-Phone", 8, true),
            import("drop-Email", 0, false),
        ];
        let rendered = |day| deletion_lists(&imports, day * DAY).into_string();
        assert!(rendered(10).contains("20 days left") && rendered(10).contains("1970-01-31"));
        assert!(rendered(31).contains("Overdue"));
    }
}
