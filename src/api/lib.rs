//! Everything between the listener for clients and the state: what each call does, and two codecs on top, gRPC and REST.
//!
//! A call passes through these in turn:
//!
//! 1. [`middleware`]: who calls, whether that caller may make this kind of call, and whether there is room for it;
//! 2. [`grpc`] or [`rest`]: reads the message, and hands it to the method of [`Api`] that has the call's name;
//! 3. [`calls`]: these methods. They convert the message ([`convert`]), read or write through `authority`, and convert the
//!    result. `Check` is in `calls/check.rs`;
//! 4. [`status`]: what a [`Failure`] looks like to the caller.
//!
//! The [`console`]'s pages, and those for [`people`], are made of the same methods. The [`sidecar`] has the same codecs before a gate.

mod calls;
mod connections;
pub mod console;
mod convert;
mod download;
mod edge;
mod fields;
mod grpc;
mod health;
mod middleware;
mod people;
mod proxy;
mod rest;
pub mod sidecar;
pub mod signed;
mod status;
mod view;

use std::{sync::Arc, time::Duration};

use axum::http::{Extensions, HeaderMap};
use tokio::{
    sync::Semaphore,
    time::{Instant, sleep_until},
};
use tokio_util::sync::CancellationToken;

use self::{
    console::session::SessionKey,
    middleware::{
        access::{self, Paced},
        deadline::Deadline,
        traced,
    },
    status::{Failure, input},
};
use crate::{
    admission::{Caller, Needs, Pace, Roster, Unauthenticated},
    authority::Authority,
    clock::{Clock, Entropy},
    config::{Deadlines, pages::Pages, proxies::Rules},
    domain::{Body, CommandOutcome, Millis, Refusal, State, TokenKey, decision_id::DecisionKey},
    feed::Feed,
    limits,
    metrics::Meters,
};

#[cfg(test)]
pub use self::middleware::{Middleware, access::Access};
pub use self::{edge::Edge, signed::link::LinkKey};

/// What the calls need. All of it is injected.
pub struct Parts {
    pub authority: Authority,
    pub feed: Feed,
    /// Makes tokens of identifiers.
    pub token_key: TokenKey,
    /// Whether this node takes whoever has it for a peer.
    pub token_key_admits_peers: bool,
    pub decision_key: DecisionKey,
    /// Signs the links that only opt out, which live for ever.
    pub link_key: LinkKey,
    /// From the peers' secret, which no gate gets.
    pub guarded: Guarded,
    pub pages: Pages,
    pub proxies: Rules,
    pub clock: Arc<dyn Clock>,
    pub entropy: Arc<dyn Entropy>,
    pub deadlines: Deadlines,
    /// How long stamps are valid.
    pub stamp_life: Duration,
    /// How far from now an override may end.
    pub override_max_minutes: u32,
    pub principals: Arc<Roster>,
    /// Whether callers from other machines are accepted if no principals are configured.
    pub insecure: bool,
    pub meters: Meters,
    /// Ends long-lived calls when the node drains.
    pub drain: CancellationToken,
}

/// The keys of whatever signs somebody in or opts her in.
pub struct Guarded {
    link: LinkKey,
    session: SessionKey,
}

impl Guarded {
    pub fn derive(secret: &[u8; 32]) -> Self {
        Self {
            link: LinkKey::derive(secret),
            session: SessionKey::derive(secret),
        }
    }
}

/// The calls, each a method; see [`calls`].
#[derive(Clone)]
pub struct Api(Arc<Shared>);

struct Shared {
    parts: Parts,
    /// Bounds how many snapshots are read at a time.
    snapshots: Arc<Semaphore>,
    /// Lets one batch of reports at a time be judged.
    judging: Arc<Semaphore>,
    /// Bounds how many people sign in to the console by an issuer at a time.
    signing_on: Arc<Semaphore>,
    /// Bounds how many lists the console holds at a time.
    uploads: Arc<Semaphore>,
    /// Bounds what the public can have this node do.
    public: people::Bounds,
}

/// Who calls, and until when.
#[derive(Clone)]
pub struct Call {
    caller: Caller,
    deadline: Deadline,
    /// The limits of the caller, if there are any.
    pace: Option<Pace>,
}

impl Call {
    /// Counts so many items of a batch, or refuses them.
    fn take_items(&self, count: usize) -> Result<(), Failure> {
        if let Some(pace) = &self.pace {
            pace.items(count, Instant::now())?;
        }
        Ok(())
    }

    /// Waits until it is the turn of so many items that came over a stream: nobody loses a stream for being too fast.
    async fn await_items(&self, count: usize) -> Result<(), Failure> {
        if let Some(pace) = &self.pace {
            let turn = pace.items(count, Instant::now() + limits::TURN_PATIENCE)?;
            sleep_until(turn).await;
        }
        Ok(())
    }
}

impl Api {
    fn new(parts: Parts) -> Self {
        Self(Arc::new(Shared {
            parts,
            snapshots: Arc::new(Semaphore::new(limits::SNAPSHOTS_READ)),
            judging: Arc::new(Semaphore::new(1)),
            signing_on: Arc::new(Semaphore::new(limits::SIGNING_ON)),
            uploads: Arc::new(Semaphore::new(limits::UPLOADS)),
            public: people::Bounds::new(),
        }))
    }

    fn parts(&self) -> &Parts {
        &self.0.parts
    }

    fn authority(&self) -> &Authority {
        &self.0.parts.authority
    }

    fn guarded(&self) -> &Guarded {
        &self.0.parts.guarded
    }

    /// Who calls, as the access check found out, and how long the call may take. A call that came around the access check is refused.
    fn call(&self, headers: &HeaderMap, extensions: &Extensions) -> Result<Call, Unauthenticated> {
        let caller = extensions.get::<Caller>();
        Ok(Call {
            caller: caller.cloned().ok_or(Unauthenticated::TokenMissing)?,
            deadline: self.deadline(headers),
            pace: extensions.get().map(|Paced { pace, .. }| pace.clone()),
        })
    }

    fn deadline(&self, headers: &HeaderMap) -> Deadline {
        Deadline::of(headers, self.parts().deadlines)
    }

    /// Reads the state for a call that is one piece of work; see [`Authority::read`].
    async fn read<'a, T>(
        &self,
        call: &Call,
        needs: impl Into<Needs<'a>>,
        answer: impl FnOnce(&State, Millis) -> Result<T, Refusal>,
    ) -> Result<T, Failure> {
        self.read_by(call, call.deadline.step(), needs, answer)
            .await
    }

    async fn read_by<'a, T>(
        &self,
        call: &Call,
        deadline: Instant,
        needs: impl Into<Needs<'a>>,
        answer: impl FnOnce(&State, Millis) -> Result<T, Refusal>,
    ) -> Result<T, Failure> {
        let read = self.authority().read(&call.caller, needs, deadline, answer);
        Ok(read.await?)
    }

    /// Makes a change for a call that is one piece of work; see [`Authority::write`].
    async fn write(&self, call: &Call, body: Body) -> Result<CommandOutcome, Failure> {
        self.write_by(call, call.deadline.step(), body).await
    }

    async fn write_by(
        &self,
        call: &Call,
        deadline: Instant,
        body: Body,
    ) -> Result<CommandOutcome, Failure> {
        Ok(self.authority().write(&call.caller, body, deadline).await?)
    }
}
