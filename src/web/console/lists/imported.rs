//! The imports of a namespace, and by when California's deletion lists are due again.

use maud::{Markup, html};
use refrain_api::{middleware::access::Row, status::Failure};
use refrain_base::limits;
use refrain_formats::words::{counted, grouped};
use refrain_proto::v1::{ListImportsRequest, ListedImport};

use super::PLACE;
use crate::console::{
    changes::{PROPOSE, reason},
    frame::{DAY, at, day, known, names, prose, table, time},
    visitor::Visitor,
};

const LIST: Row = Row::of("PreferenceService/ListImports");

const SHOWN: usize = 30;

/// `choice` is the field for another namespace.
pub async fn of(visitor: &Visitor, namespace: &str, choice: &Markup) -> Result<Markup, Failure> {
    if !visitor.may(LIST.permissions) {
        return Ok(html! {});
    }
    let request = ListImportsRequest {
        namespace: namespace.to_owned(),
    };
    let listed = visitor.web.list_imports(visitor.call(LIST)?, request).await;
    let imports = known(listed)?.unwrap_or_default().imports;
    let rows = imports.iter().take(SHOWN).map(|it| {
        let undo = html! {
            @if it.undone { "Taken back" } @else if visitor.may(PROPOSE.permissions) {
                details {
                    summary { "Take it back" }
                    form method="post" action=(PLACE.path) {
                        input type="hidden" name="namespace" value=(namespace);
                        input type="hidden" name="id" value=(it.import_id);
                        (reason(visitor, ""))
                        button.quiet type="submit" { "Propose it to somebody else" }
                    }
                }
            }
        };
        vec![
            time(it.began_at.as_ref()),
            names([&it.list]),
            html! { (grouped(it.rows)) },
            html! { (it.principal) },
            undo,
        ]
    });
    Ok(html! {
        section aria-labelledby="imports" {
            h2 #imports { "The newest imports" }
            @if !choice.0.is_empty() { form.row action=(PLACE.path) { (choice) button.quiet type="submit" { "Show" } } }
            @if imports.is_empty() { p.none { "None in " (names([namespace])) "." } } @else {
                (table("Imports", &["When", "List", "Rows", "By", "If it was wrong"], rows))
            }
        }
        section aria-labelledby="drop" {
            h2 #drop { "California's deletion lists (DROP)" }
            (deletion_lists(&imports, visitor.now()))
        }
    })
}

/// The cluster knows when they were imported; when they were downloaded, only the folder of `refrain drop` does.
fn deletion_lists(newest_first: &[ListedImport], now: i64) -> Markup {
    let theirs = newest_first
        .iter()
        .filter(|it| it.list.starts_with("drop-") && !it.undone);
    let mut lists: Vec<_> = theirs.collect();
    let Some(last) = lists.first().and_then(|it| it.began_at) else {
        return html! { p.none { (prose("None was imported. Data brokers fetch and answer them with `refrain drop`.")) } };
    };
    lists.sort_by_key(|it| &it.list);
    lists.dedup_by_key(|it| &it.list);
    let rows = lists.iter().map(|it| {
        vec![
            names([&it.list]),
            time(it.began_at.as_ref()),
            html! { (grouped(it.rows)) },
        ]
    });
    let due = last.seconds + limits::DROP_DAYS * DAY;
    html! {
        p {
            @match u64::try_from((due - now).div_euclid(DAY)) {
                Ok(days) => span class=(if days < 10 { "no" } else { "yes" }) { (counted(days, "day")) " left" },
                Err(_) => span.no { "Overdue" },
            }
            " The next download is due by " (day(&at(due))) ". "
            small { (prose("That counts from the last import; `refrain drop status` counts from the download, which may have been earlier.")) }
        }
        (table("Deletion lists", &["List", "Last import", "Rows"], rows))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_deadline_counts_from_the_last_import_of_the_agency_that_stands() {
        let import = |list: &str, day, undone| ListedImport {
            list: list.to_owned(),
            began_at: Some(at(day * DAY)),
            undone,
            ..Default::default()
        };
        let imports = [
            import("bounces", 9, false),
            import("drop-Phone", 8, true),
            import("drop-Email", 0, false),
        ];
        let said = |day| deletion_lists(&imports, day * DAY).into_string();
        assert!(said(10).contains("35 days left") && said(10).contains("1970-02-15"));
        assert!(said(46).contains("Overdue"));
    }
}
