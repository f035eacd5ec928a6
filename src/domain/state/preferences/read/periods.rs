//! Reconstructs the periods in which a subject was opted out, for audits of past processing.
//!
//! The state keeps only the latest statements, so the earlier ones come from the journal. They pass
//! through today's links and namespaces, and are evaluated by the rules of a check at each date on
//! which one of them begins or ends.

use std::collections::BTreeSet;

use super::statements::Holder;
use super::timeline::Timeline;
use crate::state::preferences::people::graph::Graph;
use crate::state::preferences::people::web::Web;
use crate::state::{State, registry::NamespaceId};
use crate::{
    Event, EventId, Millis, Namespace, PurposeName, Rejection, Revision, SubjectToken, Token,
    check_tokens, registry::PurposeId,
};

/// A span of time that includes `start` and excludes `end`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Period {
    pub kind: PeriodKind,
    pub start: Millis,
    /// `None` if the period has not ended.
    pub end: Option<Millis>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PeriodKind {
    /// The person was opted out, at first by this event, if the identifier has one.
    OptedOut(Option<EventId>),
    /// The person opted out or back in at an unknown time within the period.
    Undated,
    /// An erasure has removed the person's choices from the period.
    Erased,
}

impl Period {
    /// Begins or ends the last period at a time from which `kind` applies.
    pub(crate) fn advance(periods: &mut Vec<Self>, at: Millis, kind: Option<PeriodKind>) {
        match (periods.last_mut().filter(|period| period.end.is_none()), kind) {
            (Some(period), None) => period.end = Some(at),
            (None, Some(kind)) => periods.push(Self { kind, start: at, end: None }),
            (Some(_), Some(_)) | (None, None) => {}
        }
    }
}

/// A validated namespace and purpose, for which periods can be found.
#[derive(Clone, Copy)]
pub struct PeriodQuery<'a> {
    pub(crate) state: &'a State,
    pub(crate) namespace: NamespaceId,
    pub(crate) purpose: PurposeId,
}

/// A subject, and the identifiers from which it can inherit.
pub struct AuditedSubject<'a> {
    pub(crate) query: PeriodQuery<'a>,
    pub(crate) tokens: &'a [SubjectToken],
    /// The linked identifiers. The graph is empty from feature level 20, and the web is missing
    /// below it.
    pub(crate) graph: Graph,
    web: Option<Web>,
    pub(crate) holders: Vec<Holder>,
}

impl State {
    /// Validates a query for the periods in which people were opted out of a purpose.
    pub fn period_query(
        &self,
        namespace: &Namespace,
        purpose: &PurposeName,
    ) -> Result<PeriodQuery<'_>, Rejection> {
        let namespace = self.namespaces.id(namespace)?;
        if purpose.is_root() || self.purpose(purpose)?.1.essential {
            let why = "an audit needs one purpose that is not essential, such as marketing.email";
            return Err(Rejection::PurposeInvalid { why });
        }
        Ok(PeriodQuery { state: self, namespace, purpose: self.purpose(purpose)?.0 })
    }
}

impl<'a> PeriodQuery<'a> {
    /// Validates a subject's tokens as a check does, and follows its links.
    pub fn subject(self, tokens: &'a [SubjectToken]) -> Result<AuditedSubject<'a>, Rejection> {
        let state = self.state;
        check_tokens(tokens)?;
        state.check_parent_tokens(self.namespace, tokens)?;
        if state.supports(crate::Feature::LatestWish) {
            let web = state.web(self.namespace, tokens);
            let holders = Holder::in_web(state, &web);
            return Ok(AuditedSubject {
                query: self,
                tokens,
                graph: Graph::default(),
                web: Some(web),
                holders,
            });
        }
        let graph = Graph::new(state, self.namespace, tokens, &[]).with_devices(state);
        let holders = Holder::all(state, &graph);
        Ok(AuditedSubject { query: self, tokens, graph, web: None, holders })
    }
}

impl AuditedSubject<'_> {
    /// Returns the latest event of each token whose history [`Self::periods`] needs.
    pub fn heads(&self) -> Vec<(Token, Revision)> {
        let state = self.query.state;
        if !self.holders.iter().any(|holder| holder.may_have_opted_out(state)) {
            return Vec::new();
        }
        self.holders.iter().map(|holder| (holder.key.token(), holder.revision)).collect()
    }

    /// Returns the subject's periods, given the events from [`Self::heads`], oldest first. Periods
    /// of different kinds can overlap.
    pub fn periods(&self, history: &[Event]) -> Vec<Period> {
        let (mut periods, statements) = match &self.web {
            Some(web) => Timeline::new(self.query, web, &self.holders, history).evaluate(),
            None => self.legacy_periods(history),
        };
        let statements = || statements.iter();
        let mut undated: BTreeSet<_> = statements()
            .filter_map(|one| Some((one.earliest_opt_out?, one.record.stated_at())))
            .collect();
        for period in &periods {
            let ending = statements().filter(|one| Some(one.effective_at) == period.end);
            undated.extend(ending.filter_map(|one| Some((period.start, one.latest_opt_in?))));
        }
        let uncertain = |kind, start, end| Period { kind, start, end: Some(end) };
        periods.extend(
            undated.into_iter().map(|(start, end)| uncertain(PeriodKind::Undated, start, end)),
        );
        periods.extend(self.erased_at().map(|end| uncertain(PeriodKind::Erased, Millis(0), end)));
        periods
    }

    fn erased_at(&self) -> Option<Millis> {
        let PeriodQuery { state, namespace, .. } = self.query;
        let named = self.web.as_ref().map_or(&self.graph.named[..], |web| &web.named);
        let is_named = |holder: &&Holder| named.contains(&holder.member);
        let keys = self.holders.iter().filter(is_named).map(|holder| holder.key);
        let parent = state.namespaces.parent(namespace);
        keys.filter(|key| key.namespace() == namespace || Some(key.namespace()) == parent)
            .filter_map(|key| Some(state.erasures.get(&key)?.at))
            .max()
    }
}
