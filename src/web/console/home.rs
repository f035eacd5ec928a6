//! The first page: what needs somebody now, as far as the visitor may know of it.

use axum::response::Response;
use maud::{Markup, html};
use refrain_api::status::Failure;
use refrain_proto::v1::OverrideState;

use super::{
    anomalies, approvals, cluster, events,
    frame::{Notice, Place, failed, known},
    overrides, person, services,
    visitor::Visitor,
};

pub const PLACE: Place = Place {
    path: "/console",
    name: "Today",
    permissions: &refrain_admission::Permission::ALL,
    elsewhere: &[
        "refrain changes list",
        "refrain violations",
        "refrain cluster status",
        "GET /admin/v1/changes",
        "GET /admin/v1/violations",
    ],
};

/// How many of each kind are shown here.
const FEW: u32 = 5;

pub async fn show(visitor: Visitor) -> Response {
    let content = content(&visitor).await;
    visitor.page(&PLACE, &Notice::None, Ok(content))
}

/// What was found, as far as the visitor may know it; the last failure is kept.
fn part<T: Default>(found: Result<T, Failure>, failure: &mut Option<Failure>) -> T {
    match known(found) {
        Ok(found) => found.unwrap_or_default(),
        Err(why) => {
            *failure = Some(why);
            T::default()
        }
    }
}

async fn content(visitor: &Visitor) -> Markup {
    let may = |place: &Place| visitor.may(place.permissions);
    let (mut alarms, mut waiting, mut lifted) = (Vec::new(), 0, Vec::new());
    // The rest is shown, and most of all the alarms: one may be the reason.
    let mut failure = None;
    if may(&cluster::PLACE) {
        alarms = part(cluster::status(visitor).await, &mut failure).alarms;
    }
    if may(&approvals::PLACE) {
        let (changes, proposed) = part(approvals::waiting(visitor).await, &mut failure);
        waiting = changes.len() + proposed.len();
    }
    if may(&overrides::PLACE) {
        lifted = part(overrides::standing(visitor).await, &mut failure);
        lifted.retain(|it| it.state() == OverrideState::Active);
    }
    // Who may audit some namespaces alone isn't told that nothing was found.
    let found = async {
        Ok(Some((
            services::violations(visitor, "", FEW).await?,
            anomalies::newest(visitor, FEW).await?,
        )))
    };
    let found = part(found.await, &mut failure);
    let whole = failure.is_none();
    let calm = whole && alarms.is_empty() && waiting == 0 && lifted.is_empty();
    html! {
        h1 { "Today" }
        @if let Some(failure) = &failure { (failed(failure)) }
        @if may(&person::PLACE) {
            section {
                form.row method="post" action=(person::PLACE.path) {
                    label.wide { "What may we do with somebody's data?"
                        input name="who" required maxlength="512" autocomplete="off" spellcheck="false" placeholder="An address, a number or an account";
                    }
                    button type="submit" { "Look up" }
                }
            }
        }
        (cluster::alarms(&alarms))
        section aria-labelledby="now" {
            h2 #now { "Needs somebody now" }
            @if calm { p.none { "Nothing." } }
            @if waiting > 0 {
                p { a href=(approvals::PLACE.path) { "Changes to approve or turn down: " (waiting) } }
            }
            @if !lifted.is_empty() {
                p { a href=(overrides::PLACE.path) { "Overrides that suspend opt-outs: " (lifted.len()) } }
            }
            @if !alarms.is_empty() {
                p { a href=(cluster::PLACE.path) { "Alarms of the cluster: " (alarms.len()) } }
            }
        }
        @if let Some((violations, odd)) = found {
            section aria-labelledby="against" {
                h2 #against { "Services that broke the rules" }
                @if violations.is_empty() { p.none { "None, as far as they report." } } @else {
                    (events::violations(&violations))
                    p { a href=(services::PLACE.path) { "All of them" } }
                }
            }
            section aria-labelledby="odd" {
                h2 #odd { "Out of the ordinary" }
                @if odd.is_empty() { p.none { "Nothing." } } @else {
                    (anomalies::list(&odd))
                    p { a href=(anomalies::PLACE.path) { "All of them" } }
                }
            }
        }
    }
}
