//! `AuditService`: event export and newest-first event search.

use futures::{Stream, StreamExt as _, TryStreamExt as _};
use refrain_auth::{Permission, Requirement};
use refrain_authority::Unavailable;
use refrain_domain::{ErasedSubjects, Namespace, OverrideTerms, Rejection, Revision, State};
use refrain_feed::ExportFilter;
use refrain_proto::v1::{Event, ExportRequest, ExportResponse};

use super::preferences::resolve_tokens;
use crate::{
    Api, Call,
    convert::{self, responses},
    limits,
    status::{Failure, Input},
};

fn audit_event(
    (mut event, mut terms): (refrain_domain::Event, Option<OverrideTerms>),
    erased: &ErasedSubjects,
) -> Event {
    erased.clear_reasons(&mut event, terms.as_mut());
    responses::audit_event((event, terms))
}

impl Api {
    pub async fn export(
        &self,
        call: Call,
        request: ExportRequest,
    ) -> Result<impl Stream<Item = Result<ExportResponse, Failure>> + Send + use<>, Failure> {
        self.export_events(call, request, false).await
    }

    /// Streams the events that match `request`.
    ///
    /// If `for_person` is set, the export includes the events of every identifier that is linked to
    /// the requested person. Violation events can list several people, so everyone else is redacted
    /// from them.
    pub async fn export_events(
        &self,
        call: Call,
        request: ExportRequest,
        for_person: bool,
    ) -> Result<impl Stream<Item = Result<ExportResponse, Failure>> + Send + use<>, Failure> {
        let from = request.from_revision;
        let (selection, newest) = self.resolve_selection(&call, request, for_person).await?;
        let slot = self.0.exports.try_acquire(Some(&call.caller)).ok_or(Unavailable::Overloaded)?;
        let person_tokens =
            Some(selection.tokens.clone()).filter(|tokens| for_person && !tokens.is_empty());
        let feed = &self.parts().feed;
        let batches = feed.export(feed.span(from, newest, &selection).await?, selection);
        let erased = self.authority().with_local_state(State::erased_subjects);
        Ok(batches.map(move |batch| {
            // The stream owns the slot.
            let _ = &slot;
            let mut batch = batch?;
            if let Some(person_tokens) = &person_tokens {
                for (event, _) in &mut batch.events {
                    responses::redact_other_subjects(event, person_tokens);
                }
            }
            Ok(ExportResponse {
                events: batch.events.into_iter().map(|one| audit_event(one, &erased)).collect(),
                next_revision: batch.next,
                complete: batch.complete,
            })
        }))
    }

    /// Passes the events that match `request` to `accept`, newest first, until it returns `false`.
    ///
    /// The search starts below revision `before`, or at the newest event if `before` is 0. Returns
    /// the `before` value for the next page, which starts with the event that was not accepted, or
    /// 0 if no events remain.
    pub async fn search(
        &self,
        call: Call,
        request: ExportRequest,
        before: Revision,
        mut accept: impl FnMut(Event) -> bool,
    ) -> Result<Revision, Failure> {
        let (selection, newest) = self.resolve_selection(&call, request, false).await?;
        let feed = &self.parts().feed;
        let newest = before.checked_sub(1).map_or(newest, |last| last.min(newest));
        let mut span = feed.span(1, newest, &selection).await?;
        let erased = self.authority().with_local_state(State::erased_subjects);
        for _ in 0..limits::SEARCH_SCAN_EVENTS.div_ceil(limits::SEARCH_BATCH_EVENTS) {
            let Some(part) = span.pop_newest(limits::SEARCH_BATCH_EVENTS) else {
                break;
            };
            let batches: Vec<_> = feed.export(part, selection.clone()).try_collect().await?;
            let events = batches.into_iter().flat_map(|batch| batch.events).rev();
            for event in events.map(|one| audit_event(one, &erased)) {
                let revision = event.revision;
                if !accept(event) {
                    return Ok(revision + 1);
                }
            }
        }
        Ok(span.end())
    }

    /// Authorizes and validates an export request, and returns its event selection and the current
    /// revision.
    async fn resolve_selection(
        &self,
        call: &Call,
        request: ExportRequest,
        linked: bool,
    ) -> Result<(ExportFilter, Revision), Failure> {
        let mut namespace = convert::optional_namespace(&request.namespace)?;
        let (mut tokens, mut heads, mut erased) = (Vec::new(), Vec::new(), Vec::new());
        let identifiers = convert::RawIdentifiers(request.identifiers);
        if !identifiers.is_empty() {
            namespace.get_or_insert_with(Namespace::default_namespace);
        }
        let since = request.since.as_ref().map(convert::time).transpose()?.unwrap_or_default();
        let until = request.until.as_ref().map(convert::time).transpose()?;
        if until.is_some_and(|until| until <= since) {
            return Err(Input::SpanEmpty.into());
        }
        let service = convert::optional_service(&request.service)?;
        let requirement = Requirement::over(Permission::Audit, namespace.as_ref());
        // The deadline applies only to starting the stream.
        let deadline = call.deadline.long_call_step();
        let newest = self.read_with_deadline(call, deadline, requirement, |state, _| {
            if let Some(namespace) = &namespace {
                let mut named = Vec::new();
                if !identifiers.is_empty() {
                    named = self.tokens_at(state, namespace, &identifiers)?;
                }
                super::check_namespace(state, namespace)?;
                let (all, _) =
                    resolve_tokens(state, namespace, &named, linked && !named.is_empty())?;
                (tokens, heads) = state.local_revisions(namespace, &all).into_iter().unzip();
                let erasures = state.erased_subjects();
                let erasure = |&token| Some((token, erasures.get(namespace, token)?.revision));
                erased = tokens.iter().filter_map(erasure).collect();
            }
            // A start revision of `reached + 1` is valid and produces an empty export.
            let (requested, reached) = (request.from_revision, state.revision());
            if requested > reached + 1 {
                return Err(Rejection::RevisionAhead { asked: requested, reached });
            }
            Ok((reached, state.time_resets().to_vec()))
        });
        let (newest, time_resets) = newest.await?;
        let feed = &self.parts().feed;
        let (requested, earliest) = (request.from_revision.max(1), feed.earliest());
        if requested < earliest {
            return Err(Rejection::RevisionCompacted { asked: requested, earliest }.into());
        }
        let selection = ExportFilter {
            namespace,
            tokens,
            heads,
            erased,
            service,
            since,
            until,
            time_resets,
            misdated: Vec::new(),
        };
        Ok((feed.with_misdated(selection).await?, newest))
    }
}
