//! Changes that wait for a second principal: what each would do, who wants it and why; with the buttons that make or withdraw it.

use axum::response::Response;
use maud::{Markup, html};
use refrain_admission::Permission::{Override, Registry};
use refrain_api::{middleware::access::Row, status::Failure};
use refrain_domain::plain;
use refrain_formats::words;
use refrain_proto::v1::{
    self, ApproveChangeRequest, ApproveOverrideRequest, ListOverridesRequest,
    ListPendingChangesRequest, OverrideState, Pending, RevokeOverrideRequest,
    WithdrawChangeRequest,
};

use super::{
    changes,
    frame::{Notice, Place, age, known, sentence, time},
    overrides,
    visitor::Visitor,
};
use crate::fields::Fields;

pub const PLACE: Place = Place {
    path: "/console/approvals",
    name: "Approvals",
    permissions: &[Registry, Override],
    elsewhere: &[
        "refrain changes list",
        "refrain changes approve CHANGE",
        "refrain override approve OVERRIDE",
        "GET /admin/v1/changes",
        "POST /admin/v1/changes/{id}/approve",
    ],
};

const LIST: Row = Row::of("RegistryService/ListPendingChanges");
const APPROVE: Row = Row::of("RegistryService/ApproveChange");
const WITHDRAW: Row = Row::of("RegistryService/WithdrawChange");
const APPROVE_OVERRIDE: Row = Row::of("OverrideService/ApproveOverride");
const REVOKE_OVERRIDE: Row = Row::of("OverrideService/RevokeOverride");

pub async fn show(visitor: Visitor) -> Response {
    answer(&visitor, &Notice::None).await
}

async fn answer(visitor: &Visitor, notice: &Notice) -> Response {
    visitor.page(&PLACE, notice, content(visitor).await)
}

async fn content(visitor: &Visitor) -> Result<Markup, Failure> {
    let (changes, proposed) = waiting(visitor).await?;
    let mut waiting = Vec::new();
    for pending in &changes {
        waiting.push(change(visitor, pending).await?);
    }
    waiting.extend(proposed.iter().map(|it| {
        html! {
            (overrides::facts(it, visitor.now()))
            (acts(visitor, "override", &it.override_id, &it.proposed_by))
        }
    }));
    Ok(html! {
        h1 { "Approvals" }
        p.soft { "What can turn a no into a yes takes two: whoever proposed it, and somebody else. Without an approval it expires after a day." }
        @if visitor.may(&[Override]) && !visitor.may_everywhere(Override) {
            section { p.none { (overrides::UNSEEN) } }
        } @else if waiting.is_empty() {
            section { p.none { "Nothing waits for a second principal." } }
        }
        @for one in waiting { section { (one) } }
    })
}

/// The changes and the overrides that wait, as far as the visitor may know of them.
pub async fn waiting(visitor: &Visitor) -> Result<(Vec<Pending>, Vec<v1::Override>), Failure> {
    let (mut changes, mut proposed) = (Vec::new(), Vec::new());
    if visitor.may(LIST.permissions) {
        let listed = visitor
            .web
            .list_pending_changes(visitor.call(LIST)?, ListPendingChangesRequest {});
        changes = known(listed.await)?.unwrap_or_default().changes;
    }
    if visitor.may_everywhere(Override) {
        let call = visitor.call(overrides::LIST)?;
        let listed = visitor.web.list_overrides(call, ListOverridesRequest {});
        proposed = listed.await?.overrides;
        proposed.retain(|it| it.state() == OverrideState::Proposed);
    }
    Ok((changes, proposed))
}

async fn change(visitor: &Visitor, pending: &Pending) -> Result<Markup, Failure> {
    Ok(html! {
        h2 { (sentence(&words::proposed(pending))) }
        dl {
            @if let Some(change) = pending.change.as_ref().and_then(|it| it.change.as_ref()) {
                dt { "Effect" } dd { (changes::effect(visitor, change).await?) }
            }
            dt { "Why" } dd { @if pending.reason.is_empty() { "No reason was given." } @else { (plain(&pending.reason)) } }
            dt { "Proposed by" } dd { (pending.proposed_by) ", " (age(pending.proposed_at.as_ref(), visitor.now())) ": " (time(pending.proposed_at.as_ref())) }
            dt { "Expires" } dd { (time(pending.lapses_at.as_ref())) }
        }
        (acts(visitor, "change", &pending.change_id, &pending.proposed_by))
    })
}

fn acts(visitor: &Visitor, kind: &str, id: &str, proposed_by: &str) -> Markup {
    let own = proposed_by == visitor.name();
    let permission = if kind == "change" { Registry } else { Override };
    html! {
        form.acts method="post" action=(PLACE.path) {
            input type="hidden" name="id" value=(id);
            @if own {
                p.soft { "You proposed this: somebody else has to approve it." }
            } @else if !visitor.may_everywhere(permission) {
                p.soft { "Only somebody whose permission covers all namespaces and purposes can approve it." }
            } @else {
                button type="submit" name="what" value={ "approve-" (kind) } { "Approve" }
            }
            button.quiet type="submit" name="what" value={ "withdraw-" (kind) } {
                @if own { "Withdraw" } @else { "Turn down" }
            }
        }
    }
}

pub async fn decide(visitor: Visitor, fields: Fields) -> Response {
    let (web, id) = (&visitor.web, fields.get("id").to_owned());
    let request_id = String::new();
    let done = async {
        let said = match fields.get("what") {
            "approve-change" => {
                let change_id = id;
                let request = ApproveChangeRequest {
                    request_id,
                    change_id,
                };
                web.approve_change(visitor.call(APPROVE)?, request).await?;
                "The change is approved, and made."
            }
            "approve-override" => {
                let override_id = id;
                let request = ApproveOverrideRequest {
                    request_id,
                    override_id,
                };
                let call = visitor.call(APPROVE_OVERRIDE)?;
                web.approve_override(call, request).await?;
                "The override is approved, and in force."
            }
            "withdraw-override" => {
                let override_id = id;
                let request = RevokeOverrideRequest {
                    request_id,
                    override_id,
                };
                web.revoke_override(visitor.call(REVOKE_OVERRIDE)?, request)
                    .await?;
                "The override is withdrawn."
            }
            _ => {
                let change_id = id;
                let request = WithdrawChangeRequest {
                    request_id,
                    change_id,
                };
                web.withdraw_change(visitor.call(WITHDRAW)?, request)
                    .await?;
                "The change is withdrawn."
            }
        };
        Ok(said)
    };
    let notice = Notice::of(done.await, |said| html! { p { (said) } });
    answer(&visitor, &notice).await
}
