//! Overrides: which opt-outs are suspended, for whom, until when, and what that let through; with the buttons that end one or propose another.

use axum::response::Response;
use maud::{Markup, html};
use refrain_admission::Permission::Override as MayOverride;
use refrain_api::{
    middleware::access::Row,
    status::{Failure, Input},
};
use refrain_base::limits;
use refrain_domain::plain;
use refrain_formats::words;
use refrain_proto::v1::{
    ListOverridesRequest, Override, OverrideScope, OverrideState, ProposeOverrideRequest,
    RevokeOverrideRequest,
};

use super::{
    frame::{Notice, Place, age, at, known, names, time},
    visitor::Visitor,
};
use crate::fields::Fields;

pub const PLACE: Place = Place {
    path: "/console/overrides",
    name: "Overrides",
    permissions: &[MayOverride],
    elsewhere: &[
        "refrain override list",
        "refrain override propose --purpose sale --service shop --reason TEXT --for 2h",
        "refrain override revoke OVERRIDE",
        "GET /admin/v1/overrides",
        "POST /admin/v1/overrides/{id}/revoke",
    ],
};

pub const LIST: Row = Row::of("OverrideService/ListOverrides");
const PROPOSE: Row = Row::of("OverrideService/ProposeOverride");
const REVOKE: Row = Row::of("OverrideService/RevokeOverride");

pub const UNSEEN: &str =
    "Overrides are shown only to those whose permission covers all namespaces and purposes.";

/// For how long an override can be proposed here, in hours.
const HOURS: [u64; 5] = [1, 2, 4, 8, 24];

pub async fn show(visitor: Visitor) -> Response {
    answer(&visitor, &Fields::default(), &Notice::None).await
}

async fn answer(visitor: &Visitor, fields: &Fields, notice: &Notice) -> Response {
    visitor.page(&PLACE, notice, content(visitor, fields).await)
}

async fn content(visitor: &Visitor, fields: &Fields) -> Result<Markup, Failure> {
    // Whoever may propose one has this page, also without the list.
    visitor.call(PROPOSE)?;
    let all = known(standing(visitor).await)?;
    Ok(html! {
        h1 { "Overrides" }
        p.soft { "An override lets services go on in spite of opt-outs, for a while and on record. It takes two principals." }
        @match &all {
            None => section { p.none { (UNSEEN) } },
            Some(all) if all.iter().any(|it| it.state() == OverrideState::Active) => {}
            Some(_) => section { p.none { "No opt-out is suspended." } },
        }
        @for one in all.iter().flatten() {
            section {
                (facts(one, visitor.now()))
                @if one.state() == OverrideState::Active {
                    form.acts method="post" action=(PLACE.path) {
                        input type="hidden" name="id" value=(one.override_id);
                        button.stop type="submit" name="what" value="end" { "End it now" }
                    }
                }
            }
        }
        (propose(fields))
    })
}

/// Those that were approved: all that are in force, then the newest that are over.
pub async fn standing(visitor: &Visitor) -> Result<Vec<Override>, Failure> {
    let listed = visitor
        .web
        .list_overrides(visitor.call(LIST)?, ListOverridesRequest {});
    let mut all = listed.await?.overrides;
    all.retain(|it| it.state() != OverrideState::Proposed);
    all.reverse();
    all.sort_by_key(|it| it.state() != OverrideState::Active);
    all.truncate(limits::OVERRIDES);
    Ok(all)
}

/// What an override suspends, and who wanted it.
pub fn facts(one: &Override, now: i64) -> Markup {
    let scope = one.scope.clone().unwrap_or_default();
    let total: u64 = one.lifted.iter().map(|it| it.count).sum();
    html! {
        h2 {
            @match one.state() {
                OverrideState::Active => span.no { "In force" },
                OverrideState::Proposed => "Proposed",
                OverrideState::Revoked => "Ended early",
                _ => "Over",
            }
            " " (plain(&one.reason))
        }
        dl {
            dt { "Suspends" }
            dd {
                @match &scope.subject {
                    None => "everybody's opt-outs",
                    Some(subject) => { "the opt-outs of one person, " code { (words::named(subject)) } }
                }
                " of " (names(&scope.purposes))
                @if !scope.namespace.is_empty() { " in " code { (scope.namespace) } }
            }
            dt { "For" } dd { (names(&scope.services)) }
            dt { "Until" } dd { (time(one.expires_at.as_ref())) }
            dt { "Proposed by" } dd { (one.proposed_by) ", " (age(one.proposed_at.as_ref(), now)) ": " (time(one.proposed_at.as_ref())) }
            @if !one.approved_by.is_empty() {
                dt { "Approved by" } dd { (one.approved_by) }
                dt { "Let through so far" }
                dd {
                    (total)
                    @for by in &one.lifted { " " small { (by.service) " " (by.count) } }
                }
            }
        }
    }
}

fn propose(fields: &Fields) -> Markup {
    let hours = fields.number("hours").max(1);
    html! {
        section {
            h2 { "Propose one" }
            form method="post" action=(PLACE.path) {
                div.row {
                    label { "Purposes"
                        small { "Names with spaces between them; what lies below them is included." }
                        input name="purposes" required value=(fields.get("purposes"));
                    }
                    label { "Services that may go on"
                        small { "Their names, with spaces between them." }
                        input name="services" required value=(fields.get("services"));
                    }
                }
                label { "Why"
                    small { "For audits. No personal data." }
                    input name="reason" required maxlength="1024" value=(fields.get("reason"));
                }
                div.row {
                    label { "Namespace" input name="namespace" placeholder="default" value=(fields.get("namespace")); }
                    label { "For how long"
                        select name="hours" {
                            @for count in HOURS {
                                option value=(count) selected[count == hours] {
                                    (count) @if count == 1 { " hour" } @else { " hours" }
                                }
                            }
                        }
                    }
                    button type="submit" name="what" value="propose" { "Propose" }
                }
            }
        }
    }
}

pub async fn act(visitor: Visitor, fields: Fields) -> Response {
    let ends = fields.get("what") == "end";
    let done = async {
        if ends {
            let request = RevokeOverrideRequest {
                request_id: String::new(),
                override_id: fields.get("id").to_owned(),
            };
            let call = visitor.call(REVOKE)?;
            visitor.web.revoke_override(call, request).await?;
            return Ok("The override has ended: the opt-outs hold again.");
        }
        let hours = fields.typed("hours")?.ok_or(Input::NumberInvalid)?;
        let request = ProposeOverrideRequest {
            request_id: String::new(),
            scope: Some(OverrideScope {
                namespace: fields.get("namespace").to_owned(),
                purposes: fields.words("purposes"),
                services: fields.words("services"),
                subject: None,
            }),
            reason: fields.get("reason").to_owned(),
            expires_at: Some(at(visitor.now() + i64::from(hours) * 3_600)),
        };
        let call = visitor.call(PROPOSE)?;
        visitor.web.propose_override(call, request).await?;
        Ok("Proposed. It suspends nothing until somebody else approves it.")
    };
    let done: Result<&str, Failure> = done.await;
    // What was filled in isn't lost where it is refused.
    let kept = if done.is_ok() {
        Fields::default()
    } else {
        fields
    };
    let notice = Notice::of(done, |said| html! { p { (said) } });
    answer(&visitor, &kept, &notice).await
}
