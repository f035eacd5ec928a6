//! The Overrides page: the scope, expiry and usage of each override, with forms to revoke or
//! propose one.

use axum::response::Response;
use maud::{Markup, html};
use refrain_api::{
    rpcs::ApiRequest as _,
    status::{Failure, Input},
};
use refrain_auth::Permission::{Audit, Override as MayOverride};
use refrain_base::limits;
use refrain_formats::labels;
use refrain_proto::v1::{
    ExportRequest, ListOverridesRequest, ListPurposesRequest, Override, OverrideScope,
    OverrideState, ProposeOverrideRequest, RevokeOverrideRequest,
};

use super::{
    components::{
        NavItem, Notice, age, capitalize, empty_state, if_permitted, names, time, unix_timestamp,
        with_code_spans,
    },
    icons::Icon,
    titles::Titles,
    visitor::Visitor,
};
use crate::fields::Fields;

pub const NAV_ITEM: NavItem = NavItem {
    path: "/console/overrides",
    name: "Overrides",
    permissions: &[MayOverride, Audit],
    equivalents: &[
        "refrain override list",
        "refrain override propose --purpose sale --service shop --reason TEXT --for 2h",
        "refrain override revoke OVERRIDE",
        "GET /admin/v1/overrides",
        "POST /admin/v1/overrides/{id}/revoke",
    ],
};

pub const HIDDEN_NOTICE: &str =
    "To view overrides, you need a permission that covers all namespaces and purposes.";

/// The override durations offered in the form, in hours.
const HOURS: [u64; 5] = [1, 2, 4, 8, 24];

pub async fn show(visitor: Visitor) -> Response {
    render(&visitor, &Fields::default(), &Notice::None).await
}

async fn render(visitor: &Visitor, fields: &Fields, notice: &Notice) -> Response {
    visitor.page(&NAV_ITEM, notice, content(visitor, fields).await)
}

async fn content(visitor: &Visitor, fields: &Fields) -> Result<Markup, Failure> {
    // Users who may propose overrides but not list them see only the form. Auditors see only the
    // list.
    let can_change = visitor.may::<ProposeOverrideRequest>();
    if !can_change {
        visitor.call(ExportRequest::POLICY)?;
    }
    let overrides = if_permitted(list_decided(visitor).await)?;
    let titles = Titles::new(visitor);
    Ok(html! {
        h1 { "Overrides" }
        p.soft { "An override temporarily lets specific services process data despite opt-outs. \
             Every override needs a second approver and is recorded in the audit log." }
        @match &overrides {
            None => section { p.none { (HIDDEN_NOTICE) } },
            Some(overrides)
                if overrides.iter().any(|entry| entry.state() == OverrideState::Active) => {}
            Some(_) => section {
                (empty_state(Icon::PAUSE, "No active overrides", &html! {
                    "Every opt-out is being enforced."
                    @if can_change {
                        " In an emergency, such as a product recall, request an override below."
                    }
                }))
            },
        }
        @for entry in overrides.iter().flatten() {
            section {
                (summary(entry, visitor.now(), &titles))
                @if can_revoke(visitor, entry) && entry.state() == OverrideState::Active {
                    form.acts method="post" action=(NAV_ITEM.path) {
                        input type="hidden" name="id" value=(entry.override_id);
                        button.stop type="submit" name="what" value="end" { "Revoke" }
                    }
                }
            }
        }
        @if can_change { (proposal_form(visitor, fields, &titles)) }
    })
}

/// Returns whether the user has the `override` permission in the override's namespace.
pub fn can_revoke(visitor: &Visitor, entry: &Override) -> bool {
    let scope = entry.scope.as_ref();
    scope.is_some_and(|scope| visitor.may_in::<RevokeOverrideRequest>(&scope.namespace))
}

/// Returns whether the user may read the list of overrides.
pub fn can_list(visitor: &Visitor) -> bool {
    visitor.has_global_permission(MayOverride) || visitor.has_global_permission(Audit)
}

/// Returns all overrides, oldest first.
pub async fn list(visitor: &Visitor) -> Result<Vec<Override>, Failure> {
    // No RPC lists overrides for auditors, so they use the policy of the audit export.
    let response = if visitor.has_global_permission(Audit) {
        visitor.web.audit_overrides(visitor.call(ExportRequest::POLICY)?).await
    } else {
        visitor.send(ListOverridesRequest {}).await
    };
    Ok(response?.overrides)
}

/// Returns the overrides that are no longer pending. Active overrides come before ended ones, and
/// each group is sorted newest first.
pub async fn list_decided(visitor: &Visitor) -> Result<Vec<Override>, Failure> {
    let mut overrides = list(visitor).await?;
    overrides.retain(|entry| entry.state() != OverrideState::Proposed);
    overrides.reverse();
    overrides.sort_by_key(|entry| entry.state() != OverrideState::Active);
    overrides.truncate(limits::MAX_OVERRIDES);
    Ok(overrides)
}

/// Renders an override's state, scope, proposer and usage.
pub fn summary(entry: &Override, now: i64, titles: &Titles) -> Markup {
    let scope = entry.scope.clone().unwrap_or_default();
    let total: u64 = entry.lifted.iter().map(|usage| usage.count).sum();
    html! {
        h2 {
            @match entry.state() {
                OverrideState::Active => span.no { "Active" },
                OverrideState::Proposed => span.warn { "Proposed override" },
                OverrideState::Revoked => span.badge { "Revoked" },
                _ => span.badge { "Expired" },
            }
            " " (entry.reason)
        }
        (unseen_warning(&entry.unseen_services))
        dl {
            dt { "Suspends" }
            dd {
                @match &scope.subject {
                    None => "All opt-outs",
                    Some(subject) => {
                        "Opt-outs by " code { (labels::describe_identifier(subject)) }
                    }
                }
                " for " (titles.list(&scope.purposes))
                @if !scope.namespace.is_empty() { " in " code { (scope.namespace) } }
            }
            dt { "Services" } dd { (names(&scope.services)) }
            dt { "Until" } dd { (time(entry.expires_at.as_ref())) }
            dt { "Proposed by" }
            dd { (entry.proposed_by) ", " (age(entry.proposed_at.as_ref(), now)) }
            @if !entry.approved_by.is_empty() {
                dt { "Approved by" } dd { (entry.approved_by) }
                dt { "Checks allowed" }
                dd {
                    (total)
                    @for usage in &entry.lifted {
                        " " small { "(" (usage.service) ": " (usage.count) ")" }
                    }
                }
            }
        }
    }
}

fn unseen_warning(services: &[String]) -> Markup {
    html! {
        @if let Some(warning) = labels::unseen_services(services) {
            div.notice.warning {
                strong { "Warning: " } (with_code_spans(&capitalize(&warning)))
                ". New callers are reported once a minute."
            }
        }
    }
}

/// Renders a checkbox per purpose, or a text input if the user is not permitted to list purposes.
fn purposes_input(visitor: &Visitor, fields: &Fields, titles: &Titles) -> Markup {
    let registry = visitor.web.authority().registry();
    let selected = selected_purposes(fields);
    html! {
        @if visitor.may::<ListPurposesRequest>() {
            fieldset.choices {
                legend { "Purposes " small { "Child purposes are included." } }
                @for purpose in registry.purposes().filter(|purpose| !purpose.essential) {
                    @let name = purpose.name.to_string();
                    label class={ "tick depth-" (name.matches('.').count()) } {
                        input type="checkbox" name="purposes" value=(name)
                            checked[selected.contains(&name)];
                        (titles.text(&name))
                    }
                }
            }
        } @else {
            label { "Purposes"
                small { "Separate names with spaces. Child purposes are included." }
                input name="purposes" required value=(selected.join(" "));
            }
        }
    }
}

/// Returns the purposes from either form of [`purposes_input`].
fn selected_purposes(fields: &Fields) -> Vec<String> {
    let names = fields.all("purposes").join(" ").replace(',', " ");
    names.split_whitespace().map(str::to_owned).collect()
}

fn proposal_form(visitor: &Visitor, fields: &Fields, titles: &Titles) -> Markup {
    let hours = fields.number("hours").max(1);
    html! {
        section {
            h2 { "Request an override" }
            form method="post" action=(NAV_ITEM.path) {
                (purposes_input(visitor, fields, titles))
                label { "Services"
                    small { "Separate names with spaces." }
                    input name="services" required value=(fields.get("services"));
                }
                label { "Reason"
                    small { "Recorded in the audit log. Do not include personal data." }
                    input name="reason" required maxlength="1024" value=(fields.get("reason"));
                }
                div.row {
                    label {
                        "Namespace"
                        input name="namespace" placeholder="default"
                            value=(fields.get("namespace"));
                    }
                    label { "Duration"
                        select name="hours" {
                            @for count in HOURS {
                                option value=(count) selected[count == hours] {
                                    (count) @if count == 1 { " hour" } @else { " hours" }
                                }
                            }
                        }
                    }
                    button type="submit" name="what" value="propose" { "Request approval" }
                }
            }
        }
    }
}

pub async fn submit(visitor: Visitor, fields: Fields) -> Response {
    let is_revocation = fields.get("what") == "end";
    let result = async {
        if is_revocation {
            let request = RevokeOverrideRequest {
                request_id: String::new(),
                override_id: fields.get("id").to_owned(),
            };
            visitor.send(request).await?;
            return Ok(html! { p { "Override revoked. Opt-outs apply again." } });
        }
        super::namespaces::check_chosen(&visitor, &fields)?;
        let hours = fields.optional_number("hours")?.ok_or(Input::NumberInvalid)?;
        let request = ProposeOverrideRequest {
            request_id: String::new(),
            scope: Some(OverrideScope {
                namespace: fields.get("namespace").to_owned(),
                purposes: selected_purposes(&fields),
                services: fields.split_list("services"),
                subject: None,
            }),
            reason: fields.get("reason").to_owned(),
            expires_at: Some(unix_timestamp(visitor.now() + i64::from(hours) * 3_600)),
        };
        let response = visitor.send(request).await?;
        Ok(html! {
            p { "Approval requested. The override takes effect once someone else approves it." }
            (unseen_warning(&response.unseen_services))
        })
    };
    let result: Result<Markup, Failure> = result.await;
    // Keep the user's input if the request failed.
    let form_values = if result.is_ok() { Fields::default() } else { fields };
    let notice = result.map_or_else(Notice::Failed, Notice::Success);
    render(&visitor, &form_values, &notice).await
}
