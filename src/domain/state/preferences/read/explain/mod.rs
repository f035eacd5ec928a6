//! Explains decisions. The findings are those of the check, so the two cannot disagree.

mod remedy;
mod statements;

use std::cmp::Reverse;
use std::slice::from_ref;

use refrain_proto::v1::{self, DecisionRule as Rule, Explanation};

use super::decide::{DecisionQuery, Evaluation, Verdict};
use super::defaults::CheckDefault;
use crate::decision::{Check, ChoiceKind, Denial, Finding, Id};
use crate::state::State;
use crate::state::preferences::{legacy::copies, people::web::Web};
use crate::{Feature, Namespace, PurposeName, Region, Rejection};

/// Maximum length of each list of statements in an explanation.
const MAX_LISTED: usize = 2;

/// The details that a caller may see about a purpose in a namespace.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Visibility {
    Nothing,
    Preferences,
    /// Also links and history.
    History,
}

/// The recipient of an explanation.
#[derive(Clone, Copy)]
pub struct Audience<'a> {
    /// The index in the request of each identifier among the query's tokens.
    pub positions: &'a [u32],
    pub visibility: &'a dyn Fn(&Namespace, &PurposeName) -> Visibility,
}

/// Explains the decisions about one subject.
pub struct Explainer<'a>(Rules<'a>);

enum Rules<'a> {
    Current(Box<Subject<'a>>),
    Legacy(Box<copies::explain::Explainer<'a>>),
}

struct Subject<'a> {
    state: &'a State,
    query: DecisionQuery<'a>,
    audience: Audience<'a>,
    web: Web,
}

impl State {
    /// Prepares explanations for the subject of a query, whose purpose is ignored.
    pub fn explainer<'a>(
        &'a self,
        query: DecisionQuery<'a>,
        audience: Audience<'a>,
    ) -> Result<Explainer<'a>, Rejection> {
        let DecisionQuery { namespace, tokens, schema_version, min_revision, .. } = query;
        let id = self.validate_query(namespace, tokens, schema_version, min_revision)?;
        self.check_parent_tokens(id, tokens)?;
        Ok(Explainer(if self.supports(Feature::LatestWish) {
            let web = self.web(id, tokens);
            Rules::Current(Box::new(Subject { state: self, query, audience, web }))
        } else {
            Rules::Legacy(Box::new(self.legacy_explainer(id, query, audience)))
        }))
    }
}

impl Explainer<'_> {
    /// Returns the result of [`State::decide`] with its explanation, which has no sentences yet.
    pub fn explain(&self, purpose: &PurposeName) -> Result<(Verdict, Explanation), Rejection> {
        let subject = match &self.0 {
            Rules::Current(subject) => subject,
            Rules::Legacy(explainer) => return explainer.explain(purpose),
        };
        let Subject { state, web, .. } = &**subject;
        let query = DecisionQuery { purpose, ..subject.query };
        let verdict = state.decide(&query)?;
        let evaluation = state.evaluation(&query, web.namespace, state.purpose(purpose)?, true);
        if evaluation.purpose.essential {
            let explanation = Explanation { rule: Rule::Essential.into(), ..Default::default() };
            return Ok((verdict, explanation));
        }
        let mut explanation = subject.describe(&evaluation);
        explanation.remedy = subject.remedy(&evaluation, &verdict);
        Ok((verdict, explanation))
    }
}

impl Subject<'_> {
    /// Returns the index in the request of one of the subject's identifiers.
    fn position(&self, id: Id) -> Option<u32> {
        let index = self.web.named.iter().position(|named| *named == id)?;
        self.audience.positions.get(index).copied()
    }

    fn describe(&self, evaluation: &Evaluation<'_>) -> Explanation {
        let (web, purpose) = (&self.web, evaluation.id);
        let check = web.check(self.state, &web.named, evaluation.at);
        let finding = evaluation.find(web, check);
        let groups = web.named.iter().filter(|id| check.is_group(**id));
        let groups = groups.filter_map(|id| self.position(*id)).collect();
        let mut explanation = Explanation { groups, ..Explanation::default() };
        let default_rule = |explanation: &mut Explanation| {
            evaluation.default_rule(&evaluation.default_in(web, check), self.audience, explanation)
        };
        let (rule, id, choice) = match finding {
            Finding::Denied(denial) => {
                explanation.statement = self.denial(evaluation, &denial);
                let is_hidden = explanation.statement.is_none();
                (denial_rule(check, evaluation, &denial, is_hidden), denial.denied, None)
            }
            Finding::Unconfirmed(id, choice) => (Rule::Unconfirmed, id, Some(choice)),
            Finding::OptedIn(id, choice) => (Rule::Consent, id, Some(choice)),
            Finding::Overridden(id, _) => (Rule::Override, id, None),
            Finding::DefaultDeny(id) => (default_rule(&mut explanation), id, None),
            Finding::DefaultAllow => {
                let id = check.identifiers(purpose).next().unwrap_or(web.named[0]);
                (default_rule(&mut explanation), id, None)
            }
        };
        explanation.set_rule(rule);
        explanation.identifier = self.position(id);
        if let Some(choice) = choice {
            explanation.statement = self.statement(evaluation, (id, choice), id);
        }
        let denials = check.denials(purpose);
        if finding.denies() {
            let enforced = denials.iter().filter(|one| evaluation.suspended_by(web, one).is_none());
            let mut others: Vec<_> =
                enforced.filter_map(|one| self.denial(evaluation, one)).collect();
            // The deciding statement stands for its copies, and replaces earlier ones of its kind.
            others.retain(|other| {
                explanation.statement.as_ref().is_none_or(|own| {
                    let is_earlier = (own.identifier, &own.list) == (other.identifier, &other.list);
                    (own.kind, &own.purpose) != (other.kind, &other.purpose)
                        || !is_earlier && own.stated_at != other.stated_at
                })
            });
            explanation.other_denials = newest(others);
            let has_address = web.named.iter().any(|id| check.is_address(*id, purpose));
            let deciding = self.state.registry.deciding_type(purpose);
            let deciding = deciding.filter(|_| !has_address && !check.is_group(id));
            explanation.missing_type = deciding.map_or_default(ToString::to_string);
            explanation.outranked = newest(self.opt_ins(evaluation, finding, id));
        } else {
            if denials.is_empty() {
                self.credit_consent(evaluation, check, &mut explanation);
            }
            explanation.outranked = newest(self.opt_outs(evaluation, &denials));
        }
        explanation
    }

    /// Attributes an ALLOW to the recipient if an identifier is denied on its own, or to the
    /// opt-in that revoked an opt-out without being a consent of an identifier in the check.
    fn credit_consent(&self, evaluation: &Evaluation<'_>, check: Check<'_>, of: &mut Explanation) {
        let (web, purpose) = (&self.web, evaluation.id);
        let is_denied = |id: &Id| {
            !check.is_group(*id)
                && evaluation.find(web, Check { named: from_ref(id), ..check }).denies()
        };
        let consent = |id: Id| Some((id, check.consent(id, purpose, &[])?));
        let mut address = web.named.iter().copied().filter(|id| check.is_address(*id, purpose));
        let has_opted_out = |id: &Id| {
            let mut own = web.people[*id].choices_of(ChoiceKind::OptOut);
            own.any(|one| check.registry.covers(one.purpose(), purpose))
        };
        let revocation = |id: Id| {
            if let Some(own) = consent(id) {
                return (!web.named.contains(&id)).then_some(own);
            }
            // An account's or the parent's opt-in can revoke an opt-out without giving consent.
            let opt_ins = web.people[id].choices_of(ChoiceKind::OptIn);
            let valid = opt_ins.filter(|one| check.is_valid(one, purpose));
            Some((id, valid.max_by_key(|one| one.at)?))
        };
        let holders = web.joined_person().into_iter().chain(web.named.iter().copied());
        let (rule, id, held) = if web.named.iter().any(is_denied)
            && let Some(held) = address.find_map(consent)
        {
            (Rule::AddressDecides, held.0, held)
        } else if of.statement.is_none()
            && let Some(held) = holders.filter(has_opted_out).find_map(revocation)
        {
            (Rule::EarlierAddress, web.named[0], held)
        } else {
            return;
        };
        let statement = self.statement(evaluation, held, id);
        if statement.is_some() || rule == Rule::AddressDecides {
            of.set_rule(rule);
            of.region.clear();
            of.identifier = self.position(id);
            of.statement = statement;
        }
    }
}

fn denial_rule(
    check: Check<'_>,
    evaluation: &Evaluation<'_>,
    denial: &Denial<'_>,
    is_hidden: bool,
) -> Rule {
    match denial.choice.kind {
        ChoiceKind::OptIn if check.has_expired(denial.choice) => Rule::ConsentExpired,
        ChoiceKind::OptIn => Rule::ConsentTextChanged,
        _ if denial.purpose != evaluation.id => Rule::DescendantOptOut,
        _ if is_hidden || check.registry.covers(denial.choice.purpose(), evaluation.id) => {
            Rule::OptOut
        }
        _ => Rule::RelatedOptOut,
    }
}

impl Evaluation<'_> {
    /// Returns the rule behind a default, and sets the region for a regional one.
    pub(crate) fn default_rule(
        &self,
        default: &CheckDefault,
        audience: Audience<'_>,
        explanation: &mut Explanation,
    ) -> Rule {
        let Self { query, purpose, .. } = *self;
        let denies = default.denies();
        let known = default.denying.iter().copied().find(|one| *one != Region::STRICTEST);
        let region = if denies { known } else { default.allowing };
        let visibility = (audience.visibility)(query.namespace, &purpose.name);
        if region == query.region || visibility == Visibility::History {
            explanation.region = region.map_or_default(|one| one.to_string());
        }
        match (region, denies) {
            (Some(_), true) => Rule::RegionalDeny,
            (Some(_), false) => Rule::RegionalAllow,
            (None, true) if purpose.default_deny => Rule::DefaultDeny,
            (None, true) => Rule::UnknownRegion,
            (None, false) => Rule::DefaultAllow,
        }
    }
}

/// Returns the newest statements, without copies of each other.
pub(crate) fn newest(statements: impl IntoIterator<Item = v1::Statement>) -> Vec<v1::Statement> {
    let time = |one: &v1::Statement| one.stated_at.map(|at| (at.seconds, at.nanos));
    let mut all: Vec<_> = statements.into_iter().collect();
    all.sort_by_key(|one| (Reverse(time(one)), one.purpose.clone(), one.inherited));
    all.dedup_by(|next, one| time(next) == time(one) && next.purpose == one.purpose);
    all.truncate(MAX_LISTED);
    all
}
