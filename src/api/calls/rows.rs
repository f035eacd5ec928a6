//! The path of every preference change and link. A single write is a batch of one row.
//!
//! A *round* converts its rows, commits them together and builds their responses. A row takes part
//! in another round if this node's settings were stale, or to record a failed request's opt-outs.

use std::{mem, slice};

use refrain_auth::Permission;
use refrain_authority::{AckLevel, Unavailable, own_deadline};
use refrain_base::Pacer;
use refrain_domain::{
    Body, CommandOutcome, Millis, Namespace, Rejection, RequestId, SetPreference, SubjectToken,
};
use refrain_proto::v1::{
    LinkIdentifiersRequest, SetPreferencesRequest, batch_write_result::Result as Response,
};
use tokio::time::Instant;

use super::{identifiers::SentLink, opt_outs::SentOptOuts, set_preferences::SentChange};
use crate::{
    Api, Call,
    convert::{self, Converter, RawIdentifiers, Staleness},
    status::{Failure, Input},
};

#[allow(clippy::large_enum_variant, reason = "most rows are changes")]
pub enum Request {
    Change(SetPreferencesRequest),
    Link(LinkIdentifiersRequest),
}

/// The result of [`Converter::lasting_tokens`].
pub type Tokens = Result<Vec<SubjectToken>, Rejection>;

pub struct Row {
    /// The request, without its identifiers.
    pub request: Request,
    pub identifiers: RawIdentifiers,
    /// The tokens for the first round, if they were derived in advance.
    pub tokens: Option<Tokens>,
    /// The time from which the opt-outs count, if not from their arrival.
    pub counts_from: Option<Millis>,
    /// Whether the row is an undated opt-in that may be unable to revoke an earlier row's opt-out,
    /// and that no later row reverses.
    pub follows_last_opt_out: bool,
    /// The error of the request, whose opt-outs are still to be recorded.
    failure: Option<Failure>,
    pub result: Option<Result<Response, Failure>>,
}

impl Row {
    pub fn new(mut request: Request) -> Self {
        let identifiers = RawIdentifiers(mem::take(match &mut request {
            Request::Change(change) => &mut change.identifiers,
            Request::Link(link) => &mut link.identifiers,
        }));
        Self {
            request,
            identifiers,
            tokens: None,
            counts_from: None,
            follows_last_opt_out: false,
            failure: None,
            result: None,
        }
    }

    /// Fails the request. If it was rejected, the row stays open to record its opt-outs.
    pub fn fail(&mut self, failure: Failure) {
        let is_rejected = matches!(
            failure,
            Failure::Rejected(_)
                | Failure::Input(_)
                | Failure::Denied(_)
                | Failure::Unavailable(Unavailable::SealingKeyChanged)
        );
        let opts_out = matches!(&self.request, Request::Change(one) if !one.opt_out.is_empty());
        match self.failure.take() {
            Some(first) if !matches!(failure, Failure::Unknown(_)) => {
                self.result = Some(Err(first));
            }
            None if is_rejected && opts_out => self.failure = Some(failure),
            Some(_) | None => self.result = Some(Err(failure)),
        }
    }

    pub fn has_failed(&self) -> bool {
        self.failure.is_some() || matches!(self.result, Some(Err(_)))
    }

    pub fn into_result(self) -> Result<Response, Failure> {
        self.result.unwrap_or(Err(Failure::Panicked))
    }
}

/// The part of a row's conversion that its response needs.
enum Sent {
    Change(SentChange),
    Link(SentLink),
    OptOuts(SentOptOuts),
}

/// The context that the rows of a round share, so that each wait happens once.
pub struct Round<'a> {
    pub api: &'a Api,
    pub call: &'a Call,
    pub converter: &'a Converter<'a>,
    /// The deadline of a wait for one row.
    pub deadline: Instant,
    caught_up: Option<Result<(), Unavailable>>,
    linearizable_time: Option<Result<Millis, Unavailable>>,
}

impl Api {
    pub(super) async fn write_row(
        &self,
        call: &Call,
        request: Request,
    ) -> Result<Response, Failure> {
        let (namespace, permissions): (_, &[_]) = match &request {
            Request::Change(one) => (&one.namespace, &[Permission::OptOut, Permission::OptIn]),
            Request::Link(one) => (&one.namespace, &[Permission::OptOut]),
        };
        let namespace = convert::namespace(namespace);
        let mut row = Row::new(request);
        let (namespace, deadline) = (namespace?, call.deadline.step());
        call.caller.authorize_namespace(permissions, &namespace)?;
        let converter = self.write_converter(&namespace, deadline).await?;
        self.write_rows(call, &converter, slice::from_mut(&mut row), deadline).await;
        row.into_result()
    }

    /// Gives every row a result. The caller must have a permission in the converter's namespace.
    pub(super) async fn write_rows(
        &self,
        call: &Call,
        first: &Converter<'_>,
        rows: &mut [Row],
        deadline: Instant,
    ) {
        let mut latest = None;
        while rows.iter().any(|row| row.result.is_none()) {
            let converter = latest.as_ref().unwrap_or(first);
            let (caught_up, linearizable_time) = (None, None);
            let round =
                Round { api: self, call, converter, deadline, caught_up, linearizable_time };
            let mut current = None;
            for (index, failure) in round.run(rows).await {
                let row = &mut rows[index];
                let staleness = match &failure {
                    // The key was rotated after this node had encrypted the evidence.
                    Failure::Rejected(why) if why.reason() == "EVIDENCE_OUTDATED" => {
                        latest.is_none().then_some(Staleness::Certain)
                    }
                    Failure::Rejected(why) => Staleness::of(why, &row.identifiers),
                    _ => None,
                };
                if staleness.is_some() && current.is_none() {
                    current =
                        Some(self.current_converter(&first.settings.namespace, deadline).await);
                }
                match (staleness, &current) {
                    (Some(stale), Some(Ok(new))) if stale.is_confirmed(converter, new) => {}
                    (Some(_), Some(Err(cause))) => row.fail((*cause).into()),
                    _ => row.fail(failure),
                }
            }
            if let Some(Ok(current)) = current {
                latest = Some(current);
            }
        }
    }
}

impl Round<'_> {
    pub fn namespace(&self) -> &Namespace {
        &self.converter.settings.namespace
    }

    /// Writes the rows that have no result. Returns the positions and errors of those that failed.
    async fn run(mut self, rows: &mut [Row]) -> Vec<(usize, Failure)> {
        let (mut failed, mut pacer, deadline) = (Vec::new(), Pacer::start(), self.deadline);
        self.deadline = own_deadline(deadline, rows.len());
        let (mut bodies, mut sent) =
            (Vec::with_capacity(rows.len()), Vec::with_capacity(rows.len()));
        for (index, row) in rows.iter_mut().enumerate().filter(|(_, row)| row.result.is_none()) {
            match self.convert(row).await {
                Ok((Some(body), kept)) => {
                    bodies.push(body);
                    sent.push((index, kept));
                }
                Ok((None, kept)) => {
                    let done = CommandOutcome::Done { revision: self.api.authority().revision() };
                    failed
                        .extend(self.respond(row, kept, Ok(done)).await.err().map(|e| (index, e)));
                }
                Err(failure) => failed.push((index, failure)),
            }
            pacer.pace().await;
        }
        let until = AckLevel::requested(
            sent.iter().all(|(_, one)| matches!(one, Sent::Change(one) if one.returns_at_commit)),
        );
        let (caller, digest) = (&self.call.caller, Some(self.converter.settings.digest()));
        let outcomes =
            self.api.authority().write_rows(until, caller, bodies, digest, deadline).await;
        self.deadline = own_deadline(deadline, rows.len());
        (self.caught_up, pacer) = (None, Pacer::start());
        for ((index, kept), outcome) in sent.into_iter().zip(outcomes) {
            let responded = self.respond(&mut rows[index], kept, outcome.map_err(Failure::from));
            failed.extend(responded.await.err().map(|failure| (index, failure)));
            pacer.pace().await;
        }
        failed
    }

    /// Returns a row's command, unless there is nothing to write.
    async fn convert(&mut self, row: &mut Row) -> Result<(Option<Body>, Sent), Failure> {
        let Row { request, identifiers, tokens, failure, counts_from, .. } = row;
        let (converter, tokens) = (self.converter, tokens.take());
        let tokens = || tokens.unwrap_or_else(|| converter.lasting_tokens(&identifiers.0));
        Ok(match request {
            Request::Change(change) if failure.is_some() => {
                let (command, sent) = Box::pin(self.convert_opt_outs(change, identifiers)).await?;
                (Some(Body::SetPreference(command)), Sent::OptOuts(sent))
            }
            Request::Change(change) => {
                let (command, sent) = self.convert_change(change, identifiers, tokens()).await?;
                let command = SetPreference { arrived_at: *counts_from, ..command };
                (Some(Body::SetPreference(command)), Sent::Change(sent))
            }
            Request::Link(link) => {
                let (link, sent) = self.convert_link(link, identifiers, tokens()).await?;
                (link.map(Body::LinkIdentifiers), Sent::Link(sent))
            }
        })
    }

    /// Stores a row's result, unless the row has failed or must be sent again.
    async fn respond(
        &mut self,
        row: &mut Row,
        sent: Sent,
        written: Result<CommandOutcome, Failure>,
    ) -> Result<(), Failure> {
        row.result = match (sent, &row.request) {
            (Sent::Change(sent), Request::Change(request)) => {
                if let Err(Failure::Rejected(why))
                | Ok(CommandOutcome::OptOuts { refusal: why, .. }) = &written
                    && row.follows_last_opt_out
                    && why.reason() == "OPTED_OUT_SINCE"
                {
                    return Err(Input::BatchDuplicate.into());
                }
                let response = self.respond_to_change(request, sent, written).await?;
                response.map(|response| Ok(Response::Change(response)))
            }
            (Sent::Link(sent), _) => {
                Some(Ok(Response::Link(self.respond_to_link(sent, written).await?)))
            }
            (Sent::OptOuts(sent), _) => {
                let outcome = written?;
                let failure = row.failure.take().unwrap_or(Failure::Panicked);
                Some(Err(sent.report(failure, outcome, row.identifiers.len())))
            }
            (Sent::Change(_), Request::Link(_)) => return Err(Failure::Panicked),
        };
        Ok(())
    }

    /// Waits until the local state reflects the writes that were acknowledged before this round, or
    /// after its commit also the round's own.
    pub async fn catch_up(&mut self) -> Result<(), Unavailable> {
        match self.caught_up {
            Some(result) => result,
            None => {
                *self.caught_up.insert(Box::pin(self.api.authority().catch_up(self.deadline)).await)
            }
        }
    }

    /// Like [`Api::linearizable_request_id`].
    pub async fn linearizable_request_id(&mut self, text: &str) -> Result<RequestId, Failure> {
        if !text.is_empty() {
            return Ok(RequestId::parse(text)?);
        }
        let at = if let Some(at) = self.linearizable_time {
            at
        } else {
            let at = self
                .api
                .authority()
                .linearizable_time(self.call.deadline.arrived_at, self.deadline);
            *self.linearizable_time.insert(Box::pin(at).await)
        };
        Ok(self.api.fresh_request_id(at?))
    }
}
