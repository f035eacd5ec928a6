//! The principals in force, which can be replaced as a whole while calls are served.

use std::{
    collections::{BTreeSet, HashMap},
    sync::{
        Arc, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use refrain_base::clock::{Clock, SystemClock};
use refrain_domain::{Millis, Principal};
use tokio::sync::watch;

use super::{
    bearer::Bearer,
    caller::Caller,
    pace::{Allowance, Load, Pace},
    principals::{Principals, Shown, Unauthenticated},
    sign_on::{Issuer, KeyRings, NoKey, Signed, TokenRefused},
};

/// Who may call now.
pub struct Roster {
    principals: watch::Sender<Arc<Principals>>,
    rings: KeyRings,
    clock: Arc<dyn Clock>,
    proxied: AtomicBool,
    /// Of those principals whose calls are limited.
    loads: Mutex<HashMap<Principal, Arc<Load>>>,
}

/// Without principals, whoever calls over loopback may do nearly everything: that takes a restart, so that a file that was
/// emptied by mistake opens nothing.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error(
    "no principal is left, and everybody on this host could do nearly everything: configure one, or restart the node if that is \
     meant"
)]
pub struct NobodyLeft;

impl Default for Roster {
    fn default() -> Self {
        Self::new(Principals::default(), Arc::new(SystemClock))
    }
}

impl Roster {
    pub fn new(principals: Principals, clock: Arc<dyn Clock>) -> Self {
        Self {
            principals: watch::Sender::new(Arc::new(principals)),
            rings: KeyRings::default(),
            clock,
            proxied: AtomicBool::new(false),
            loads: Mutex::default(),
        }
    }

    /// Identifies a caller by the principals in force.
    pub fn authenticate(
        &self,
        shown: &Shown<'_>,
        insecure: bool,
    ) -> Result<Caller, Unauthenticated> {
        let principals = self.now();
        match (principals.authenticate(shown, insecure), shown.bearer) {
            (Err(Unauthenticated::TokenUnknown), Bearer::Token(token)) => {
                self.signed_on(&principals, token, None)
            }
            (Err(proxied @ Unauthenticated::Proxied { .. }), _) => {
                self.proxied.store(true, Relaxed);
                Err(proxied)
            }
            (Ok(caller), _) if caller.expires().is_some_and(|at| at <= self.clock.now()) => {
                Err(Unauthenticated::CertificateExpired)
            }
            (caller, _) => caller,
        }
    }

    /// Identifies somebody who has signed in to the console by an issuer's token at `begun`, until that session ends: the token itself may
    /// have expired since.
    pub fn in_session(
        &self,
        token: &[u8],
        begun: Millis,
        until: Millis,
    ) -> Result<Caller, Unauthenticated> {
        self.signed_on(&self.now(), token, Some((begun, until)))
    }

    fn signed_on(
        &self,
        principals: &Principals,
        token: &[u8],
        session: Option<(Millis, Millis)>,
    ) -> Result<Caller, Unauthenticated> {
        let issuers = principals.issuers();
        if issuers.is_empty() {
            return Err(Unauthenticated::TokenUnknown);
        }
        let signed = Signed::read(token).ok_or(Unauthenticated::TokenUnknown)??;
        let issuer = issuers.iter().find(|it| it.url == signed.issuer);
        let issuer = issuer.ok_or(Unauthenticated::TokenUnknown)?;
        let keys = self.rings.find(issuer, &signed.key, signed.algorithm);
        let keys = keys.map_err(|why| match why {
            NoKey::Unknown => TokenRefused::Signature.into(),
            NoKey::Asking | NoKey::Away => Unauthenticated::IssuerAway {
                issuer: issuer.url.clone(),
            },
        })?;
        let now = session.map_or_else(|| self.clock.now(), |(begun, _)| begun);
        let mut holder = signed.verify(issuer, &keys, now)?;
        if let Some((_, until)) = session {
            holder.expires = until;
        }
        principals.signed_on(issuer, &holder)
    }

    /// The keys of the issuers whose tokens prove a principal.
    pub fn keys(&self) -> &KeyRings {
        &self.rings
    }

    /// Waits for other principals, and returns the issuers whose tokens prove one of them.
    pub async fn other_issuers(&self, known: &BTreeSet<Arc<Issuer>>) -> BTreeSet<Arc<Issuer>> {
        let mut principals = self.principals.subscribe();
        let changed = principals.wait_for(|now| now.issuers() != known).await;
        let issuers = changed.map(|now| now.issuers().clone());
        match issuers {
            Ok(issuers) => issuers,
            Err(_) => std::future::pending().await,
        }
    }

    /// Holds a caller to the limits of its principal, if it has any.
    pub fn pace(&self, caller: &Caller) -> Option<Pace> {
        let allowance = caller.entry().allowance;
        if allowance == Allowance::default() {
            return None;
        }
        let name = caller.principal();
        let load = Arc::clone(self.loads().entry(name.clone()).or_default());
        Some(Pace::new(name.clone(), allowance, load))
    }

    fn loads(&self) -> MutexGuard<'_, HashMap<Principal, Arc<Load>>> {
        self.loads.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Whether calls were refused because they had come through a proxy and there were no principals.
    pub fn refused_proxied(&self) -> bool {
        self.proxied.load(Relaxed) && self.now().is_empty()
    }

    pub fn now(&self) -> Arc<Principals> {
        Arc::clone(&self.principals.borrow())
    }

    /// Puts other principals in force, from the next call on. Calls that stay open see [`Self::outdated`].
    pub fn replace(&self, principals: Principals) -> Result<(), NobodyLeft> {
        if principals.is_empty() && !self.now().is_empty() {
            return Err(NobodyLeft);
        }
        // The others keep theirs, so that nobody starts afresh by a reload.
        self.loads().retain(|name, _| principals.knows(name));
        self.principals.send_replace(Arc::new(principals));
        Ok(())
    }

    /// Returns when a caller who was let in would no longer be, or not with the same grants.
    pub fn outdated(&self, caller: &Caller) -> impl Future<Output = ()> + Send + use<> {
        let (mut principals, caller) = (self.principals.subscribe(), caller.clone());
        let now = self.clock.now();
        let left = caller
            .expires()
            .map(|expires| expires.0.saturating_sub(now.0));
        async move {
            let changed = async {
                let changed = principals.wait_for(|now| !now.still_know(&caller));
                let node_ended = changed.await.is_err();
                if node_ended {
                    // The node ends, and with it the call.
                    std::future::pending::<()>().await;
                }
            };
            let expired = async {
                match left {
                    Some(left) => tokio::time::sleep(Duration::from_millis(left)).await,
                    None => std::future::pending().await,
                }
            };
            tokio::select! {
                () = changed => {}
                () = expired => {}
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;
    use crate::{Entry, Grant, Permission, Permissions, TokenHash};

    fn principals(some: &[(&str, Permission)]) -> Principals {
        let mut principals = Principals::default();
        for (name, permission) in some {
            let grant = Grant::unlimited(Permissions::of(&[*permission]));
            let token = TokenHash::of(name.as_bytes());
            let name = Principal::parse(name).unwrap();
            principals
                .add(Entry::new(name, vec![token], vec![grant]))
                .unwrap();
        }
        principals
    }

    fn caller(roster: &Roster, token: &str) -> Caller {
        let shown = Shown {
            address: "127.0.0.1:9".parse().ok(),
            ..Shown::by(Bearer::Token(token.as_bytes()))
        };
        roster.now().authenticate(&shown, false).unwrap()
    }

    #[tokio::test]
    async fn who_is_changed_or_gone_is_outdated_and_nobody_else() {
        let mailer = ("mailer", Permission::Watch);
        let known = [
            mailer,
            ("shop", Permission::Watch),
            ("bank", Permission::Watch),
        ];
        let roster = Roster::new(principals(&known), Arc::new(SystemClock));
        let mut calls =
            ["mailer", "shop", "bank"].map(|name| roster.outdated(&caller(&roster, name)).boxed());
        let mut ended = || {
            let ended = calls.iter_mut().map(|call| call.now_or_never().is_some());
            ended.collect::<Vec<_>>()
        };
        assert_eq!(ended(), [false, false, false]);
        let other = principals(&[mailer, ("shop", Permission::Check)]);
        roster.replace(other).unwrap();
        assert_eq!(ended(), [false, true, true]);
    }

    #[tokio::test]
    async fn the_last_principal_is_not_taken_away() {
        let roster = Roster::default();
        roster.replace(Principals::default()).unwrap();
        let mut local = roster.outdated(&caller(&roster, "any")).boxed();
        assert!((&mut local).now_or_never().is_none());
        let mailer = principals(&[("mailer", Permission::Watch)]);
        roster.replace(mailer.clone()).unwrap();
        assert!(
            local.now_or_never().is_some(),
            "`local` is nobody any longer"
        );
        assert_eq!(roster.replace(Principals::default()), Err(NobodyLeft));
        assert_eq!(*roster.now(), mailer);
    }

    #[test]
    fn a_certificate_counts_until_it_expires_however_long_its_connection_lasts() {
        let grant = Grant::unlimited(Permissions::of(&[Permission::Check]));
        let name = Principal::parse("mailer").unwrap();
        let names = ["mailer.example.org".to_owned()];
        let mut principals = Principals::default();
        let entry = Entry {
            certificate: names.to_vec(),
            ..Entry::new(name, Vec::new(), vec![grant])
        };
        principals.add(entry).unwrap();
        let roster = Roster::new(principals, Arc::new(SystemClock));
        let by = |expires| {
            let shown = Shown {
                certificate: Some((&names[..], expires)),
                ..Shown::by(Bearer::Missing)
            };
            roster.authenticate(&shown, false)
        };
        let Millis(now) = SystemClock.now();
        assert_eq!(
            by(Millis(now)).unwrap_err(),
            Unauthenticated::CertificateExpired
        );
        let later = Millis(now + 3_600_000);
        assert_eq!(by(later).unwrap().expires(), Some(later));
    }
}
