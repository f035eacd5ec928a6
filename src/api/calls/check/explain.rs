//! `Explain`: a check, with the reasons for its decision.

use refrain_auth::{AccessScope, Permission, Requirement};
use refrain_authority::check_not_ahead;
use refrain_domain::{
    Audience, Change, Event, Millis, Namespace, PurposeName, Rejection, State, SubjectToken,
    Verdict, Visibility,
};
use refrain_feed::Head;
use refrain_formats::labels::ExplainedCheck;
use refrain_proto::v1::{
    CheckRequest, DecisionRule, ExplainRequest, ExplainResponse, Explanation, Identifier,
    Statement, StatementKind,
};

use super::{Check, CheckParams};
use crate::{
    Api, Call,
    convert::{RawIdentifiers, responses},
    limits,
    status::Failure,
};

/// The number of a subject's latest events in which to look for a consent that an opt-out replaced.
const SEARCHED_EVENTS: usize = 100;

/// The decision for one purpose, and its explanation without sentences.
pub struct Explained {
    pub purpose: PurposeName,
    pub verdict: Verdict,
    pub explanation: Explanation,
}

/// The explanations that the state alone provides.
struct Draft {
    tokens: Vec<SubjectToken>,
    /// The index in the request of each identifier among `tokens`.
    positions: Vec<u32>,
    /// The subject's latest events, if the caller may read them.
    heads: Vec<Head>,
    explained: Vec<Explained>,
}

impl Api {
    pub async fn explain(
        &self,
        call: Call,
        request: ExplainRequest,
    ) -> Result<ExplainResponse, Failure> {
        let (params, identifiers) = parse(&call, request)?;
        // The search for a remedy can evaluate the check once for each purpose and identifier.
        let (deadline, tokens) = (call.deadline.step(), identifiers.len().pow(2));
        let read =
            self.read_all_purposes(&call, deadline, params.requirement(), tokens, |state, at| {
                let settings = state.read_settings(&params.namespace);
                let purposes = [&params.purpose].into_iter();
                let mut tokens = Vec::new();
                let mut review = self.review(&settings, &params.service);
                let (_, warnings) =
                    review.check(state, &params.purpose, &identifiers, &mut tokens)?;
                let subject = (&identifiers[..], settings.own_parts(tokens)?);
                Ok((self.draft(state, at, &call, &params, subject, purposes)?, warnings))
            });
        let (mut draft, warnings) = read.await?;
        self.add_history(&call, &mut draft).await?;
        let Explained { verdict, mut explanation, .. } =
            draft.explained.pop().ok_or(Failure::Panicked)?;
        let types: Vec<&str> = identifiers.iter().map(|one| one.r#type.as_str()).collect();
        let purpose = params.purpose.as_str();
        explanation.sentences = ExplainedCheck { purpose, types: &types, title: &str::to_owned }
            .sentences(&explanation);
        let check = Check { params: &params, tokens: &draft.tokens, warnings: &warnings };
        let check = self.check_result(check, Ok(verdict), None)?;
        Ok(ExplainResponse { check: Some(check), explanation: Some(explanation) })
    }

    /// Explains every purpose, in the order of their names. The request's purpose must be `*`.
    /// Unlike [`Self::explain`], this is not counted as a check.
    pub async fn explain_all(
        &self,
        call: Call,
        request: ExplainRequest,
    ) -> Result<Vec<Explained>, Failure> {
        let (params, identifiers) = parse(&call, request)?;
        let required = Requirement::over(Permission::Check, Some(&params.namespace));
        let (deadline, tokens) = (call.deadline.step(), limits::MAX_LINKED_TOKENS);
        let read = self.read_all_purposes(&call, deadline, required, tokens, |state, at| {
            let purposes = state.registry().purposes().map(|purpose| &purpose.name);
            let tokens = self.tokens_at(state, &params.namespace, &identifiers)?;
            self.draft(state, at, &call, &params, (&identifiers, tokens), purposes)
        });
        let mut draft = read.await?;
        self.add_history(&call, &mut draft).await?;
        Ok(draft.explained)
    }

    fn draft<'a>(
        &self,
        state: &State,
        at: Millis,
        call: &Call,
        params: &CheckParams,
        (identifiers, tokens): (&[Identifier], Vec<SubjectToken>),
        purposes: impl Iterator<Item = &'a PurposeName>,
    ) -> Result<Draft, Rejection> {
        let namespace = &params.namespace;
        check_not_ahead(state, params.schema_version, params.min_revision)?;
        // The tokens omit repeated identifiers.
        let single = identifiers.chunks(1).map(|one| self.tokens_at(state, namespace, one));
        let single: Vec<_> = single.map(Result::unwrap_or_default).collect();
        let position = |group: &[SubjectToken]| {
            let mut all = (0..).zip(&single);
            let found = all.find(|(_, own)| own.iter().any(|one| one.token == group[0].token));
            found.map_or(u32::MAX, |(index, _)| index)
        };
        let positions: Vec<u32> = SubjectToken::identifiers(&tokens).map(position).collect();

        let may = |requirement: Requirement<'_>| {
            call.caller.authorize(&requirement.into(), Some(state.registry())).is_ok()
        };
        let may_audit = |name: &Namespace| may(Requirement::over(Permission::Audit, Some(name)));
        let visibility = |name: &Namespace, purpose: &PurposeName| {
            let scope =
                if purpose.is_root() { AccessScope::All } else { AccessScope::One(purpose) };
            if may_audit(name) {
                Visibility::History
            } else if may(Requirement::within(Permission::Check, name, scope)) {
                Visibility::Preferences
            } else {
                Visibility::Nothing
            }
        };
        let audience = Audience { positions: &positions, visibility: &visibility };
        let subject = state.explainer(Check::new(params, &tokens).query(at), audience)?;
        let explained = purposes.map(|purpose| {
            let (verdict, explanation) = subject.explain(purpose)?;
            Ok(Explained { purpose: purpose.clone(), verdict, explanation })
        });
        let explained = explained.collect::<Result<_, Rejection>>()?;
        let heads = state.local_revisions(namespace, &tokens).into_iter();
        let heads = heads.map(|(token, revision)| Head { token, revision });
        let heads = if may_audit(namespace) { heads.collect() } else { Vec::new() };
        Ok(Draft { tokens, positions, heads, explained })
    }

    /// Adds the details that only the journal has: the source of each statement, and the consent
    /// that an opt-out replaced.
    async fn add_history(&self, call: &Call, draft: &mut Draft) -> Result<(), Failure> {
        let feed = &self.parts().feed;
        let lacks_consent = |one: &&mut Explained| {
            one.explanation.rule() == DecisionRule::OptOut && one.explanation.outranked.is_empty()
        };
        let lacking: Vec<_> = draft.explained.iter_mut().filter(lacks_consent).collect();
        if !lacking.is_empty() && !draft.heads.is_empty() {
            let (heads, deadline) = (draft.heads.clone(), call.deadline.step());
            let events = feed.history(heads, 0, SEARCHED_EVENTS, deadline).await?.events;
            let named = || SubjectToken::identifiers(&draft.tokens).zip(&draft.positions);
            for one in lacking {
                let deciding = named().find(|(_, at)| Some(**at) == one.explanation.identifier);
                let tokens = deciding.map_or(&[][..], |(tokens, _)| tokens);
                let consent = events.iter().find_map(|event| self.consent(event, tokens, one));
                one.explanation.outranked.extend(consent);
            }
        }

        let deciding = draft.explained.iter_mut().flat_map(|one| &mut one.explanation.statement);
        let mut statements: Vec<_> = deciding.filter(|one| one.revision > 0).collect();
        let mut revisions: Vec<_> = statements.iter().map(|one| one.revision).collect();
        revisions.sort_unstable();
        revisions.dedup();
        for event in feed.events(revisions).await?.into_iter().map(responses::event) {
            for statement in statements.iter_mut().filter(|one| one.revision == event.revision) {
                statement.set_signal(event.signal());
                statement.set_channel(event.channel());
                statement.service.clone_from(&event.service);
                if event.channel.is_some() && !event.is_backdated {
                    statement.requested_at = event.expressed_at;
                }
            }
        }
        Ok(())
    }

    /// Returns an event's consent for `tokens`, if it covered the purpose.
    fn consent(&self, event: &Event, tokens: &[SubjectToken], of: &Explained) -> Option<Statement> {
        let registry = self.authority().registry();
        let (purpose, _) = event.iter_changes().find(|(purpose, change)| {
            *change == Change::OptIn && registry.is_within(&of.purpose, purpose)
        })?;
        let is_own = event.subjects().any(|one| tokens.iter().any(|own| own.token == one.token));
        (is_own && event.revision <= of.verdict.revision).then(|| Statement {
            kind: StatementKind::Consent.into(),
            purpose: purpose.to_string(),
            stated_at: Some(responses::timestamp(event.stated_at(Change::OptIn))),
            identifier: of.explanation.identifier,
            revision: event.revision,
            ..Default::default()
        })
    }
}

fn parse(call: &Call, request: ExplainRequest) -> Result<(CheckParams, RawIdentifiers), Rejection> {
    let ExplainRequest {
        namespace,
        identifiers,
        purpose,
        schema_version,
        min_revision,
        service,
        region,
    } = request;
    let identifiers = RawIdentifiers(identifiers);
    let check = CheckRequest {
        namespace,
        purpose,
        schema_version,
        min_revision,
        service,
        region,
        ..Default::default()
    };
    Ok((CheckParams::parse(call, &(&check).into())?, identifiers))
}
