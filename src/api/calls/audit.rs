//! `AuditService`: exporting events, and searching them from the newest on.

use std::ops::Range;

use futures::{Stream, StreamExt as _, TryStreamExt as _};
use refrain_admission::{Need, Permission};
use refrain_domain::{Namespace, Refusal, Revision};
use refrain_feed::Selection;
use refrain_proto::v1::{Event, ExportRequest, ExportResponse};

use super::preferences::asked_about;
use crate::{
    Api, Call,
    convert::{self, answers},
    limits,
    status::{Failure, Input},
};

impl Api {
    pub async fn export(
        &self,
        call: Call,
        request: ExportRequest,
    ) -> Result<impl Stream<Item = Result<ExportResponse, Failure>> + Send + use<>, Failure> {
        self.export_of(call, request, false).await
    }

    /// The same; `for_her`: of all linked identifiers of the person that it names, and without the other people of a violation.
    pub async fn export_of(
        &self,
        call: Call,
        request: ExportRequest,
        for_her: bool,
    ) -> Result<impl Stream<Item = Result<ExportResponse, Failure>> + Send + use<>, Failure> {
        let from = request.from_revision;
        let (selection, newest) = self.selected(&call, request, for_her).await?;
        let hers = Some(selection.tokens.clone()).filter(|it| for_her && !it.is_empty());
        let pieces = self.parts().feed.export(from, newest, selection);
        Ok(pieces.map(move |piece| {
            let mut piece = piece?;
            if let Some(hers) = &hers {
                for (event, _) in &mut piece.events {
                    answers::without_others(event, hers);
                }
            }
            Ok(ExportResponse {
                events: piece.events.into_iter().map(answers::audited).collect(),
                next_revision: piece.next,
                complete: piece.complete,
            })
        }))
    }

    /// The newest events of an export that are wanted, before a revision or 0; and the revision before which to go on, 0 at the end.
    pub async fn search(
        &self,
        call: Call,
        request: ExportRequest,
        before: Revision,
        limit: usize,
        wanted: impl Fn(&Event) -> bool,
    ) -> Result<(Vec<Event>, Revision), Failure> {
        let (selection, newest) = self.selected(&call, request, false).await?;
        let feed = &self.parts().feed;
        let newest = before.checked_sub(1).map_or(newest, |it| it.min(newest));
        let Range { start, mut end } = feed.span(&selection, newest).await?;
        let (mut found, last) = (Vec::new(), start.max(end.saturating_sub(limits::SEARCHED)));
        while end > last {
            let from = last.max(end.saturating_sub(limits::SEARCHED_AT_ONCE));
            let pieces: Vec<_> = feed
                .export(from, end - 1, selection.clone())
                .try_collect()
                .await?;
            let events = pieces.into_iter().flat_map(|it| it.events).rev();
            found.extend(events.map(answers::audited).filter(&wanted));
            if let Some(next) = found.get(limit).map(|it| it.revision) {
                found.truncate(limit);
                return Ok((found, next + 1));
            }
            end = from;
        }
        Ok((found, if end > start { end } else { 0 }))
    }

    /// What a request selects, and the newest revision.
    async fn selected(
        &self,
        call: &Call,
        request: ExportRequest,
        linked: bool,
    ) -> Result<(Selection, Revision), Failure> {
        let mut namespace = convert::namespace_if_named(&request.namespace)?;
        let mut tokens = Vec::new();
        if !request.identifiers.is_empty() {
            let namespace = namespace.get_or_insert_with(Namespace::default_namespace);
            tokens = self.tokens(namespace, request.identifiers)?;
        }
        let since = request.since.as_ref().map(convert::time).transpose()?;
        let since = since.unwrap_or_default();
        let until = request.until.as_ref().map(convert::time).transpose()?;
        if until.is_some_and(|until| until <= since) {
            return Err(Input::SpanEmpty.into());
        }
        let service = convert::service_if_named(&request.service)?;
        let need = Need::over(Permission::Audit, namespace.as_ref());
        // As for a watch: only its beginning has a deadline.
        let deadline = call.deadline.one_of_many();
        let newest = self.read_by(call, deadline, need, |state, _| {
            if let Some(namespace) = &namespace {
                super::check_namespace(state, namespace)?;
                (tokens, _) = asked_about(state, namespace, &tokens, linked && !tokens.is_empty())?;
            }
            // The one after the newest is valid: there is nothing new since.
            let (asked, reached) = (request.from_revision, state.revision());
            if asked > reached + 1 {
                return Err(Refusal::RevisionAhead { asked, reached });
            }
            Ok(reached)
        });
        let newest = newest.await?;
        let feed = &self.parts().feed;
        let (asked, earliest) = (request.from_revision.max(1), feed.earliest());
        if asked < earliest {
            return Err(Refusal::RevisionCompacted { asked, earliest }.into());
        }
        let selection = Selection {
            namespace,
            tokens: tokens.iter().map(|it| it.token).collect(),
            service,
            since,
            until,
        };
        Ok((selection, newest))
    }
}
