//! The Approvals page. Lists the changes and overrides that are awaiting approval, each with its
//! effect, proposer and reason, and with buttons to approve or withdraw it.

use axum::response::Response;
use maud::{Markup, html};
use refrain_api::status::Failure;
use refrain_auth::Permission::{Audit, Override, Registry};
use refrain_domain::ProposedChange;
use refrain_formats::labels;
use refrain_proto::v1::{
    self, ApproveChangeRequest, ApproveOverrideRequest, ListPendingChangesRequest, OverrideState,
    Pending, RevokeOverrideRequest, WithdrawChangeRequest, pending_change::Change,
};

use super::{
    changes,
    components::{NavItem, Notice, age, capitalize, empty_state, if_permitted, names, time},
    icons::Icon,
    overrides,
    titles::Titles,
    visitor::Visitor,
};
use crate::fields::Fields;

pub const NAV_ITEM: NavItem = NavItem {
    path: "/console/approvals",
    name: "Approvals",
    permissions: &[Registry, Override, Audit],
    equivalents: &[
        "refrain changes list",
        "refrain changes approve CHANGE",
        "refrain override approve OVERRIDE",
        "GET /admin/v1/changes",
        "POST /admin/v1/changes/{id}/approve",
    ],
};

pub async fn show(visitor: Visitor) -> Response {
    render(&visitor, &Notice::None).await
}

async fn render(visitor: &Visitor, notice: &Notice) -> Response {
    visitor.page(&NAV_ITEM, notice, content(visitor).await)
}

async fn content(visitor: &Visitor) -> Result<Markup, Failure> {
    let (changes, proposed) = list_pending(visitor).await?;
    let titles = Titles::new(visitor);
    let mut cards = Vec::new();
    for pending in &changes {
        cards.push(change(visitor, pending, &titles).await?);
    }
    cards.extend(proposed.iter().map(|proposal| override_card(visitor, proposal, &titles)));
    Ok(html! {
        h1 { "Approvals" }
        p.soft { "Changes that permit additional use of personal data must be approved by a \
            second person. Proposals expire after 24 hours." }
        @if !visitor.caller().is_authenticated() { (setup_steps()) }
        @if !visitor.may::<ListPendingChangesRequest>() {
            p.soft { "Only proposed overrides are shown. To see other proposals, you need the "
                code { (Registry) } " permission." }
        }
        @if visitor.has_permission(&[Override, Audit]) && !overrides::can_list(visitor) {
            section { p.none { (overrides::HIDDEN_NOTICE) } }
        } @else if cards.is_empty() {
            section {
                (empty_state(Icon::CHECK, "No pending approvals", &html! {
                    "A proposal appears here when someone requests an override, undoes an import \
                     or loosens a purpose."
                }))
            }
        }
        @for card in cards { (card) }
    })
}

fn setup_steps() -> Markup {
    html! {
        section #setup {
            h2 { "Set up two users" }
            p {
                "Approval needs two users, and this node has none. Ask your administrator to run "
                code { "refrain principal new NAME" } " for each user, add both entries to every \
                node's configuration, and grant them the " code { (Registry) } " permission."
            }
            p {
                "After that, all users and services need credentials. For details, see "
                code { "docs/guides/access-control.md" } "."
            }
        }
    }
}

/// Returns the pending changes and proposed overrides that the current user is permitted to see.
pub async fn list_pending(visitor: &Visitor) -> Result<(Vec<Pending>, Vec<v1::Override>), Failure> {
    let mut changes = Vec::new();
    let mut proposed = Vec::new();
    if visitor.may::<ListPendingChangesRequest>() {
        let response = visitor.send(ListPendingChangesRequest {}).await;
        changes = if_permitted(response)?.unwrap_or_default().changes;
    }
    if overrides::can_list(visitor) {
        proposed = overrides::list(visitor).await?;
        proposed.retain(|proposal| proposal.state() == OverrideState::Proposed);
    }
    Ok((changes, proposed))
}

/// Counts the proposals that [`list_pending`] returns, using local state that may be stale.
pub fn count_pending(visitor: &Visitor) -> usize {
    let sees_changes = visitor.may::<ListPendingChangesRequest>();
    let sees_overrides = overrides::can_list(visitor);
    let now = visitor.web.parts().clock.now();
    visitor.web.authority().with_local_state(|state| {
        let is_visible = |change: &ProposedChange| {
            let parent = match change {
                ProposedChange::Override(_) => return sees_overrides,
                ProposedChange::Settings(settings) => state.parent(&settings.namespace),
                ProposedChange::Purpose(_)
                | ProposedChange::SchemaFloor(_)
                | ProposedChange::Unlink(_)
                | ProposedChange::UndoImport(_) => None,
            };
            let requirements = refrain_auth::change(change, parent.as_ref().map(|(_, name)| name));
            sees_changes
                && visitor.caller().authorize(&requirements, Some(state.registry())).is_ok()
        };
        state.pending_changes(now).filter(|pending| is_visible(&pending.change)).count()
    })
}

fn override_card(visitor: &Visitor, proposal: &v1::Override, titles: &Titles) -> Markup {
    let scope = proposal.scope.clone().unwrap_or_default();
    let warning = scope.subject.is_none().then(|| {
        html! {
            "If you approve, " (names(&scope.services)) " may use the data of every person who \
             opted out of " (titles.list(&scope.purposes)) ", from now until "
            (time(proposal.expires_at.as_ref())) ". Processing during that time cannot be undone."
        }
    });
    let details = overrides::summary(proposal, visitor.now(), titles);
    let (id, proposed_by) = (&proposal.override_id, &proposal.proposed_by);
    card(
        visitor,
        ("override", id, proposed_by),
        overrides::can_revoke(visitor, proposal),
        warning.as_ref(),
        &details,
    )
}

async fn change(visitor: &Visitor, pending: &Pending, titles: &Titles) -> Result<Markup, Failure> {
    let change = pending.change.as_ref().and_then(|wrapper| wrapper.change.as_ref());
    let warning = match change {
        Some(Change::Purpose(purpose)) if purpose.essential => Some(html! {
            "If you approve, every existing opt-out of " (titles.list([&purpose.name])) " stops \
             applying, and no one can opt out of it. The change does not expire."
        }),
        _ => None,
    };
    let heading = match change {
        Some(Change::UndoImport(undo)) => changes::undo_heading(visitor, undo).await?,
        _ => None,
    };
    let details = html! {
        h2 {
            @match change {
                Some(Change::Purpose(purpose)) => {
                    (titles.list([&purpose.name])) ": "
                    (labels::describe_default(&changes::with_parent_defaults(visitor, purpose)))
                }
                Some(Change::Floor(_)) => "Accept older versions of the purpose list",
                Some(Change::Settings(change)) => { "Settings for " (change.namespace) }
                _ => {
                    @if let Some(heading) = &heading { (heading) }
                    @else { (capitalize(&labels::describe_pending(pending))) }
                }
            }
        }
        dl {
            @if let Some(change) = change {
                dt { "Effect" }
                dd {
                    (changes::effect(visitor, change, titles).await?)
                    @for line in labels::change_effect(change, pending.unlink_effect.as_ref()) {
                        p { (line) }
                    }
                }
            }
            // A new purpose can share its title with an existing one.
            @if let Some(Change::Purpose(purpose)) = change {
                dt { "Name in code" } dd { code { (purpose.name) } }
            }
            dt { "Reason" }
            dd {
                @if pending.reason.is_empty() {
                    "No reason provided."
                } @else {
                    (pending.reason)
                }
            }
            dt { "Proposed by" }
            dd { (pending.proposed_by) ", " (age(pending.proposed_at.as_ref(), visitor.now())) }
            dt { "Expires" } dd { (time(pending.lapses_at.as_ref())) }
        }
    };
    let proposal = ("change", &*pending.change_id, &*pending.proposed_by);
    // Only changes that the user may withdraw are listed.
    Ok(card(visitor, proposal, true, warning.as_ref(), &details))
}

/// Renders a proposal with its buttons. `warning` is set if approving it would suspend everyone's
/// opt-outs.
fn card(
    visitor: &Visitor,
    (kind, id, proposed_by): (&str, &str, &str),
    can_withdraw: bool,
    warning: Option<&Markup>,
    details: &Markup,
) -> Markup {
    let is_proposer = proposed_by == visitor.name();
    let permission = if kind == "change" { Registry } else { Override };
    let can_approve = !is_proposer && visitor.has_global_permission(permission);
    html! {
        section.danger[warning.is_some()] {
            @if let Some(warning) = warning {
                div.notice.bad {
                    p { strong { (Icon::WARNING) "This suspends everyone's opt-outs" } }
                    p { (warning) }
                }
            }
            (details)
            form method="post" action=(NAV_ITEM.path) {
                input type="hidden" name="id" value=(id);
                @if is_proposer {
                    p.soft { "You submitted this proposal, so someone else must approve it." }
                } @else if !can_approve {
                    p.soft { "To approve this proposal, you need the " code { (permission) }
                        " permission for all namespaces and purposes." }
                } @else if warning.is_some() {
                    label.tick {
                        input type="checkbox" required;
                        "I understand that people who opted out will have their data used"
                    }
                }
                div.acts {
                    @if can_approve {
                        button.danger[warning.is_some()] type="submit" name="what"
                            value={ "approve-" (kind) } {
                            @if warning.is_some() { "Suspend opt-outs" } @else { "Approve" }
                        }
                    }
                    @if can_withdraw {
                        button.quiet type="submit" name="what" value={ "withdraw-" (kind) }
                            formnovalidate {
                            @if is_proposer { "Withdraw" } @else { "Reject" }
                        }
                    }
                }
            }
        }
    }
}

pub async fn decide(visitor: Visitor, fields: Fields) -> Response {
    let id = fields.get("id").to_owned();
    let request_id = String::new();
    let result = async {
        let message = match fields.get("what") {
            "approve-change" => {
                visitor.send(ApproveChangeRequest { request_id, change_id: id }).await?;
                "Change approved and applied."
            }
            "approve-override" => {
                visitor.send(ApproveOverrideRequest { request_id, override_id: id }).await?;
                "Override approved and active."
            }
            "withdraw-override" => {
                visitor.send(RevokeOverrideRequest { request_id, override_id: id }).await?;
                "Override withdrawn."
            }
            _ => {
                visitor.send(WithdrawChangeRequest { request_id, change_id: id }).await?;
                "Change withdrawn."
            }
        };
        Ok(message)
    };
    let notice = Notice::from_result(result.await, |message| html! { p { (message) } });
    render(&visitor, &notice).await
}
