//! What a caller may see of people's events: what its grants cover, and nothing that tells of the rest.

use std::mem;

use refrain_admission::{Caller, Need, Permission, Touches};
use refrain_domain::{Detail, Event, EventKind, Namespace, PurposeName, Registry, Revision};
use refrain_feed::{FeedEnd, Head};
use refrain_proto::v1;
use tokio::time::Instant;

use super::{Api, convert::answers};
use crate::limits;

/// The permissions by which a caller learns what a person prefers, or changes it.
pub const ABOUT_PEOPLE: &[Permission] = &[
    Permission::Check,
    Permission::OptOut,
    Permission::OptIn,
    Permission::Watch,
    Permission::Audit,
];

/// How far a caller sees.
#[derive(Debug, Clone)]
pub struct View {
    caller: Caller,
    /// The permissions whose grants count.
    by: &'static [Permission],
    /// What the caller asked about, which its grants cover: whatever decides that is seen too, such as an opt-out of `*`.
    asked: Vec<PurposeName>,
}

impl View {
    pub fn new(caller: &Caller, by: &'static [Permission], asked: Vec<PurposeName>) -> Self {
        let caller = caller.clone();
        Self { caller, by, asked }
    }

    /// Whether it is limited to no purposes in a namespace; in any, for what concerns the whole cluster.
    pub fn is_whole(&self, namespace: Option<&Namespace>) -> bool {
        self.covers(namespace, Touches::All, None)
    }

    /// Whether an event changed anything that is seen from this namespace.
    pub fn sees(&self, namespace: &Namespace, event: &Event, registry: &Registry) -> bool {
        let mut touched = event.touched();
        touched.any(|it| self.sees_purpose(Some(namespace), it, registry))
    }

    fn sees_purpose(
        &self,
        namespace: Option<&Namespace>,
        purpose: &PurposeName,
        registry: &Registry,
    ) -> bool {
        self.covers(namespace, Touches::One(purpose), Some(registry))
            || self.asked.iter().any(|it| registry.decides(purpose, it))
    }

    fn covers(
        &self,
        namespace: Option<&Namespace>,
        purpose: Touches<&PurposeName>,
        registry: Option<&Registry>,
    ) -> bool {
        let namespace = namespace.map_or(Touches::Any, Touches::One);
        self.by.iter().any(|permission| {
            let need = Need {
                permission: *permission,
                namespace,
                purpose,
            };
            self.caller.may(&need.into(), registry).is_ok()
        })
    }

    /// An event without what isn't seen, but for the links to earlier ones.
    fn narrow(&self, mut event: Event, registry: &Registry) -> Event {
        let namespace = event.namespace.clone();
        let namespace = namespace.as_ref();
        let sees = |purpose: &PurposeName| self.sees_purpose(namespace, purpose, registry);
        let purposes = event.purposes.len();
        event.purposes.retain(|it| sees(it));
        event
            .decisions
            .retain(|(it, _)| self.covers(namespace, Touches::One(it), Some(registry)));
        match mem::replace(&mut event.detail, Detail::None) {
            Detail::OptedIn(mut opted_in) => {
                opted_in.retain(|it| sees(it));
                if opted_in.is_empty() {
                    event.kind = EventKind::OptOut;
                    // What only an opt-in has tells of one.
                    event.evidence_sha256 = None;
                    event.valid_until = None;
                    event.consent_text.clear();
                } else if event.purposes.is_empty() {
                    event.kind = EventKind::OptIn;
                    event.purposes = opted_in;
                } else {
                    event.detail = Detail::OptedIn(opted_in);
                }
            }
            // Counted for all purposes of the override together.
            Detail::Lifted(_) if event.purposes.len() < purposes => {}
            detail => event.detail = detail,
        }
        event
    }
}

impl Api {
    /// An event as a watcher may see it.
    pub async fn shown(&self, event: Event, view: &View) -> v1::Event {
        let namespace = event.namespace.clone();
        let event = if view.is_whole(namespace.as_ref()) {
            event
        } else {
            let mut event = view.narrow(event, &self.authority().registry());
            for token in &mut event.tokens {
                if let Some(namespace) = namespace.as_ref().filter(|_| token.previous > 0) {
                    let head = Head {
                        token: token.subject.token,
                        revision: token.previous,
                    };
                    let until = Instant::now() + limits::EARLIER_EVENT_TIMEOUT;
                    let earlier = self.last_seen(view, namespace, vec![head], until);
                    // It only helps to find earlier events: no feed ends for it.
                    token.previous = earlier.await.unwrap_or_default();
                }
            }
            event
        };
        let mut event = answers::event(event);
        let may = |need: Need<'_>| view.caller.may(&need.into(), None).is_ok();
        // Only those who look after the cluster learn where its nodes are.
        if let Some(membership) = &mut event.membership
            && !may(Need::everywhere(Permission::Cluster))
        {
            membership.peer_address.clear();
        }
        // And only auditors, who belongs together.
        let tells_links = !event.linked.is_empty() || !event.follows.is_empty();
        if tells_links && !may(Need::over(Permission::Audit, namespace.as_ref())) {
            event.linked.clear();
            event.follows.clear();
        }
        event
    }

    /// The revision of the newest event in some histories that is seen; 0 where there is none.
    pub async fn last_seen(
        &self,
        view: &View,
        namespace: &Namespace,
        histories: Vec<Head>,
        deadline: Instant,
    ) -> Result<Revision, FeedEnd> {
        let (view, namespace) = (view.clone(), namespace.clone());
        let registry = self.authority().registry();
        let seen = move |event: &Event| view.sees(&namespace, event, &registry);
        self.parts().feed.newest(histories, deadline, seen).await
    }
}
