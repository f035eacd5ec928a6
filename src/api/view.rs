//! Filters events according to the caller's grants, so that an event reveals nothing about purposes
//! that the caller cannot access.

use std::mem;

use refrain_auth::{AccessScope, Caller, Permission, Requirement};
use refrain_domain::{Detail, Event, EventKind, Namespace, PurposeName, Registry, Revision, State};
use refrain_feed::{FeedError, Head};
use refrain_proto::v1;
use tokio::time::Instant;

use super::{Api, convert::responses};
use crate::limits;

/// The permissions that let a caller read or change a person's preferences.
pub const PREFERENCE_PERMISSIONS: &[Permission] = &[
    Permission::Check,
    Permission::OptOut,
    Permission::OptIn,
    Permission::Watch,
    Permission::Audit,
];

/// The scope of events that a caller may see.
#[derive(Debug, Clone)]
pub struct View {
    caller: Caller,
    /// The permissions that give access to events. Only grants that include one of them are
    /// considered.
    permissions: &'static [Permission],
    /// The purposes that the caller requested. The caller's grants cover all of them. The caller
    /// can also see any event that affects decisions for these purposes, such as an opt-out from
    /// the root purpose `*`.
    requested: Vec<PurposeName>,
}

impl View {
    pub fn new(
        caller: &Caller,
        permissions: &'static [Permission],
        requested: Vec<PurposeName>,
    ) -> Self {
        let caller = caller.clone();
        Self { caller, permissions, requested }
    }

    /// Returns whether the caller can see all purposes in `namespace`. Pass `None` for a
    /// cluster-wide event. In that case, access to all purposes in at least one namespace is
    /// sufficient.
    pub fn sees_all_purposes(&self, namespace: Option<&Namespace>) -> bool {
        self.covers(namespace, AccessScope::All, None)
    }

    /// Returns whether `event` affects any purpose that the caller can see in `namespace`.
    pub fn sees(&self, namespace: &Namespace, event: &Event, registry: &Registry) -> bool {
        let mut touched = event.affected_purposes();
        touched.any(|purpose| self.sees_purpose(Some(namespace), purpose, registry))
    }

    fn sees_purpose(
        &self,
        namespace: Option<&Namespace>,
        purpose: &PurposeName,
        registry: &Registry,
    ) -> bool {
        self.sees_details(namespace, purpose, registry)
            || self.requested.iter().any(|one| registry.denies_through_relation(purpose, one))
    }

    /// Returns whether the caller can see who recorded a preference for `purpose`, and how. A
    /// relation through `also_denied_by` reveals only the preference, as a snapshot does.
    fn sees_details(
        &self,
        namespace: Option<&Namespace>,
        purpose: &PurposeName,
        registry: &Registry,
    ) -> bool {
        self.covers(namespace, AccessScope::One(purpose), Some(registry))
            || self.requested.iter().any(|requested| registry.is_within(requested, purpose))
    }

    fn covers(
        &self,
        namespace: Option<&Namespace>,
        purpose: AccessScope<&PurposeName>,
        registry: Option<&Registry>,
    ) -> bool {
        let namespace = namespace.map_or(AccessScope::Any, AccessScope::One);
        self.permissions.iter().any(|permission| {
            let requirement = Requirement { permission: *permission, namespace, purpose };
            self.caller.authorize(&requirement.into(), registry).is_ok()
        })
    }

    /// Reduces a choice about other purposes than the requested ones to the region that it stores.
    fn without_other_choice(&self, event: Event, registry: &Registry) -> Event {
        let is_requested = |stated: &PurposeName| {
            self.requested.iter().any(|one| {
                registry.is_within(one, stated)
                    || registry.is_within(stated, one)
                    || registry.denies_through_relation(stated, one)
            })
        };
        if self.requested.is_empty() || event.affected_purposes().any(is_requested) {
            return event;
        }
        let Event { id, revision, principal, received_at, namespace, tokens, decisions, .. } =
            event;
        let bare = Event::cluster_wide(
            id,
            revision,
            principal,
            received_at,
            EventKind::Region,
            Detail::None,
        );
        Event { namespace, tokens, decisions, ..bare }
    }

    /// Removes the parts of an event that the caller may not see. References to earlier events are
    /// left unchanged.
    fn redact(&self, mut event: Event, registry: &Registry) -> Event {
        let namespace = event.namespace.clone();
        let namespace = namespace.as_ref();
        let sees = |purpose: &PurposeName| self.sees_purpose(namespace, purpose, registry);
        let purposes = event.purposes.len();
        event.purposes.retain(|purpose| sees(purpose));
        event.decisions.retain(|(purpose, _)| {
            self.covers(namespace, AccessScope::One(purpose), Some(registry))
        });
        match mem::replace(&mut event.detail, Detail::None) {
            Detail::OptedIn(mut opted_in) => {
                opted_in.retain(|purpose| sees(purpose));
                if opted_in.is_empty() {
                    event.kind = EventKind::OptOut;
                    // The caller is not permitted to see any of this event's opt-ins. Clear the
                    // fields that only opt-ins set, because those fields would reveal that the
                    // event contained an opt-in.
                    event.evidence_sha256 = None;
                    event.valid_until = None;
                    event.consent_text.clear();
                } else if event.purposes.is_empty() {
                    event.kind = EventKind::OptIn;
                    event.purposes = opted_in;
                } else {
                    if !opted_in.iter().any(|one| self.sees_details(namespace, one, registry)) {
                        event.evidence_sha256 = None;
                        event.consent_text.clear();
                    }
                    event.detail = Detail::OptedIn(opted_in);
                }
            }
            // Omit the number of decisions that the override changed, because that number includes
            // purposes that the caller is not permitted to see.
            Detail::Lifted(_) if event.purposes.len() < purposes => {}
            detail => event.detail = detail,
        }
        event
    }
}

/// Clears the fields that describe who recorded an event and how, except those in a snapshot.
fn hide_origin(event: &mut v1::Event) {
    if !matches!(event.signal(), v1::Signal::Gpc | v1::Signal::Unconfirmed) {
        event.set_signal(v1::Signal::Unspecified);
    }
    event.principal.clear();
    event.proposed_by.clear();
    event.service.clear();
    event.channel = None;
    event.region.clear();
    event.import_id.clear();
    event.purpose_rule = None;
    event.evidence_sha256.clear();
    event.consent_text.clear();
}

impl Api {
    /// Converts an event for a watcher, and removes the parts that `view` does not cover.
    pub async fn visible_event(&self, mut event: Event, view: &View) -> v1::Event {
        if event.has_reason() {
            self.authority()
                .with_local_state(State::erased_subjects)
                .clear_reasons(&mut event, None);
        }
        if event.region.is_some() && event.kind != EventKind::Region {
            event = view.without_other_choice(event, &self.authority().registry());
        }
        let namespace = event.namespace.clone();
        let mut hides_origin = false;
        let event = if view.sees_all_purposes(namespace.as_ref()) {
            event
        } else {
            let registry = self.authority().registry();
            let mut event = view.redact(event, &registry);
            hides_origin = !event
                .affected_purposes()
                .any(|purpose| view.sees_details(namespace.as_ref(), purpose, &registry));
            for token in &mut event.tokens {
                if let Some(namespace) = namespace.as_ref().filter(|_| token.previous > 0) {
                    let head = Head { token: token.subject.token, revision: token.previous };
                    let deadline = Instant::now() + limits::EARLIER_EVENT_TIMEOUT;
                    let earlier = self.last_visible_revision(view, namespace, vec![head], deadline);
                    // The `previous` field is only a hint that helps clients find earlier events.
                    // If the lookup fails, set the field to 0 instead of ending the stream.
                    token.previous = earlier.await.unwrap_or_default();
                }
            }
            event
        };
        let mut event = responses::event(event);
        if hides_origin {
            hide_origin(&mut event);
        }
        let may =
            |requirement: Requirement<'_>| view.caller.authorize(&requirement.into(), None).is_ok();
        // Hide peer addresses unless the caller has the `cluster` permission.
        if let Some(membership) = &mut event.membership
            && !may(Requirement::everywhere(Permission::Cluster))
        {
            membership.peer_address.clear();
        }
        // Hide links between identifiers unless the caller has the `audit` permission.
        let has_links = !event.linked.is_empty() || !event.follows.is_empty();
        if has_links && !may(Requirement::over(Permission::Audit, namespace.as_ref())) {
            event.linked.clear();
            event.follows.clear();
        }
        event
    }

    /// Returns the revision of the newest visible event in `histories`, or 0 if there is none.
    pub async fn last_visible_revision(
        &self,
        view: &View,
        namespace: &Namespace,
        histories: Vec<Head>,
        deadline: Instant,
    ) -> Result<Revision, FeedError> {
        let (view, namespace) = (view.clone(), namespace.clone());
        let registry = self.authority().registry();
        let is_visible = move |event: &Event| view.sees(&namespace, event, &registry);
        self.parts().feed.newest(histories, deadline, is_visible).await
    }
}
