//! Explains decisions. The findings come from [`super::decide`], so an explanation cannot disagree
//! with its check.

mod remedy;
mod statements;

use std::cmp::Reverse;

use refrain_proto::v1::{self, DecisionRule as Rule, Explanation};

use self::statements::Statements;
use super::decide::Evaluation;
use super::decide::Finding;
use super::last_word::Checked;
use super::merge::{MergedRecords, MergedSubject};
use crate::state::preferences::read::decide::DecisionQuery;
use crate::state::preferences::read::decide::Verdict;
use crate::state::{State, preferences::Statement};
use crate::{IdentifierType, Mark, Namespace, PurposeName, Region, Rejection, SubjectToken};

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
pub struct Explainer<'a> {
    state: &'a State,
    query: DecisionQuery<'a>,
    audience: Audience<'a>,
    subject: MergedSubject<'a>,
    statements: Statements<'a>,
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
        Ok(Explainer {
            state: self,
            query,
            audience,
            subject: self.merge_subject(id, tokens),
            statements: Statements::new(self, id, tokens, audience),
        })
    }
}

impl Explainer<'_> {
    /// Returns the result of [`State::decide`] with its explanation, which has no sentences yet.
    pub fn explain(&self, purpose: &PurposeName) -> Result<(Verdict, Explanation), Rejection> {
        let query = DecisionQuery { purpose, ..self.query };
        let verdict = self.state.decide(&query)?;
        let resolved = self.state.purpose(purpose)?;
        let evaluation = self.state.evaluation(&query, self.subject.namespace, resolved, true);
        if evaluation.purpose.essential {
            let explanation = Explanation { rule: Rule::Essential.into(), ..Default::default() };
            return Ok((verdict, explanation));
        }
        let mut explanation = evaluation.resolve(&self.subject, |evaluated, finding, _| {
            self.describe(&evaluation, evaluated, finding)
        });
        explanation.remedy = self.remedy(&evaluation, &verdict);
        Ok((verdict, explanation))
    }

    /// Returns the index in the request of one of the subject's identifiers.
    fn position(&self, tokens: &[SubjectToken]) -> Option<u32> {
        let index = self.subject.identifiers().position(|(own, _)| *own == tokens)?;
        self.audience.positions.get(index).copied()
    }

    /// Describes the finding that decided. `evaluated` is the subject, after an address has had the
    /// last word.
    fn describe(
        &self,
        evaluation: &Evaluation<'_>,
        evaluated: &MergedSubject<'_>,
        decided: Finding<'_>,
    ) -> Explanation {
        // An inherited opt-out has the date of its source, which explains more.
        let deciding = evaluation
            .findings(evaluated)
            .filter(|(_, one)| one.is_like(decided))
            .min_by_key(|(_, one)| one.record().is_some_and(Statement::is_copy));
        let Some((tokens, finding)) = deciding else {
            return Explanation::default();
        };
        let statement =
            |tokens, record| self.statements.describe(evaluation, self.position(tokens), record);
        let mut explanation = Explanation {
            identifier: self.position(tokens),
            statement: finding.record().and_then(|record| statement(tokens, record)),
            ..Default::default()
        };
        let rule = self.rule(evaluation, tokens, finding, &mut explanation);
        explanation.set_rule(rule);
        if finding.denies() {
            let mut others = self.other_denials(evaluation, evaluated, finding);
            // The deciding statement replaces earlier ones of its kind.
            let topic =
                |of: &v1::Statement| (of.identifier, of.kind, of.purpose.clone(), of.list.clone());
            others.retain(|other| explanation.statement.as_ref().map(topic) != Some(topic(other)));
            explanation.other_denials = newest(others);
            let deciding = self.state.registry.deciding_type(evaluation.id);
            let is_missing = |name: &&IdentifierType| {
                self.query.tokens.iter().all(|one| one.identifier_type != **name)
            };
            explanation.missing_type =
                deciding.filter(is_missing).map_or_default(ToString::to_string);
            explanation.outranked =
                newest(self.statements.opt_ins(evaluation, finding, explanation.identifier));
        } else {
            self.credit_address(evaluation, finding, &mut explanation);
            explanation.outranked = newest(self.opt_outs(evaluation, finding));
        }
        explanation
    }

    /// Returns the rule behind an identifier's finding, and sets the region for a regional default.
    fn rule(
        &self,
        evaluation: &Evaluation<'_>,
        tokens: &[SubjectToken],
        finding: Finding<'_>,
        explanation: &mut Explanation,
    ) -> Rule {
        let registry = &*self.state.registry;
        match finding {
            Finding::Denied(denial) if denial.record.opts_in() => {
                let has_expired =
                    denial.record.valid_until().is_some_and(|end| end <= evaluation.at);
                if has_expired { Rule::ConsentExpired } else { Rule::ConsentTextChanged }
            }
            Finding::Denied(denial) if denial.purpose != evaluation.id => Rule::DescendantOptOut,
            Finding::Denied(denial) => {
                let covers = registry.path(evaluation.id).any(|id| id == denial.record.purpose());
                let is_hidden = explanation.statement.is_none();
                if covers || is_hidden { Rule::OptOut } else { Rule::RelatedOptOut }
            }
            Finding::Unconfirmed(_) => Rule::Unconfirmed,
            Finding::Overridden(_) => Rule::Override,
            Finding::OptedIn(_) => Rule::Consent,
            Finding::DefaultDeny | Finding::DefaultAllow => {
                let purpose = evaluation.purpose;
                let denies = finding.denies();
                let regions =
                    self.query.region.into_iter().chain(evaluation.recorded_region(tokens));
                let region = regions.filter(|one| *one != Region::STRICTEST).find(|one| {
                    !purpose.regions.is_empty() && purpose.denies(Some(*one)) == denies
                });
                let visibility = (self.audience.visibility)(self.query.namespace, &purpose.name);
                if region == self.query.region || visibility == Visibility::History {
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
    }

    /// Returns the statement that would deny each identifier without the deciding one.
    fn other_denials(
        &self,
        evaluation: &Evaluation<'_>,
        evaluated: &MergedSubject<'_>,
        decided: Finding<'_>,
    ) -> Vec<v1::Statement> {
        let is_deciding =
            |record: &Statement| decided.record().is_some_and(|one| is_same(one, record));
        let denial = |(tokens, merged): &(&[SubjectToken], MergedRecords)| {
            let view =
                self.state.identifier_view(evaluated.namespace, tokens, merged, evaluation.at);
            let remaining = MergedRecords::of(view).without(is_deciding);
            let denial = evaluation.enforced_denial(tokens, remaining.view(view.at))?;
            self.statements.describe(evaluation, self.position(tokens), denial.record)
        };
        evaluated.identifiers().filter_map(denial).collect()
    }

    /// Attributes an ALLOW to the address, if an identifier is denied on its own.
    fn credit_address(
        &self,
        evaluation: &Evaluation<'_>,
        finding: Finding<'_>,
        explanation: &mut Explanation,
    ) {
        if matches!(finding, Finding::Overridden(_))
            || !evaluation.findings(&self.subject).any(|(_, one)| one.denies())
        {
            return;
        }
        explanation.set_rule(Rule::AddressDecides);
        explanation.region.clear();
        let (state, id) = (self.state, self.subject.namespace);
        let deciding = state.registry.deciding_type(evaluation.id);
        let addresses = self
            .subject
            .identifiers()
            .filter(|(tokens, _)| tokens.iter().any(|one| Some(&one.identifier_type) == deciding));
        let is_real = |tokens: &[SubjectToken]| state.mark(id, tokens) != Mark::Placeholder;
        for (tokens, merged) in addresses.filter(|(tokens, _)| is_real(tokens)) {
            let view = state.identifier_view(id, tokens, merged, evaluation.at);
            let identifier = self.position(tokens);
            let earlier = state.earlier_consent(id, &Checked { tokens, view }, evaluation.id);
            let record = match &earlier {
                Some(earlier) => Some(&earlier.opt_in),
                None => view.deciding_record(&state.registry, evaluation.id),
            };
            // An address that opted out has not decided.
            if record.is_some_and(|record| !record.opts_in()) {
                continue;
            }
            explanation.identifier = identifier;
            explanation.statement =
                record.and_then(|record| self.statements.describe(evaluation, identifier, record));
            if earlier.is_some() && explanation.statement.is_some() {
                explanation.set_rule(Rule::EarlierAddress);
            }
            return;
        }
    }

    /// Returns the subject's opt-outs that would deny the purpose if nothing outranked them.
    fn opt_outs(&self, evaluation: &Evaluation<'_>, finding: Finding<'_>) -> Vec<v1::Statement> {
        let (state, id) = (self.state, evaluation.id);
        let registry = &*state.registry;
        let is_relevant = |record: &&Statement| {
            let mut denying = registry.also_denied_by(id).iter().chain([&id]);
            let is_suspended_part = matches!(finding, Finding::Overridden(_))
                && registry.is_descendant(record.purpose(), id);
            record.opts_out()
                && (is_suspended_part
                    || denying.any(|one| registry.path(*one).any(|step| step == record.purpose())))
        };
        let mut found = Vec::new();
        for (tokens, merged) in self.subject.identifiers() {
            let view = state.identifier_view(self.subject.namespace, tokens, merged, evaluation.at);
            let all = view.own.iter().chain(view.inherited.iter()).chain(view.listed.iter());
            found.extend(all.filter(is_relevant).filter_map(|record| {
                self.statements.describe(evaluation, self.position(tokens), record)
            }));
        }
        found
    }
}

/// Returns the newest statements, without copies of each other.
fn newest(statements: impl IntoIterator<Item = v1::Statement>) -> Vec<v1::Statement> {
    let time = |one: &v1::Statement| one.stated_at.map(|at| (at.seconds, at.nanos));
    let mut all: Vec<_> = statements.into_iter().collect();
    all.sort_by_key(|one| (Reverse(time(one)), one.purpose.clone(), one.inherited));
    all.dedup_by(|next, one| time(next) == time(one) && next.purpose == one.purpose);
    all.truncate(MAX_LISTED);
    all
}

impl<'a> Finding<'a> {
    fn record(self) -> Option<&'a Statement> {
        match self {
            Self::Denied(denial) => Some(denial.record),
            Self::Unconfirmed(record) | Self::OptedIn(record) => Some(record),
            Self::DefaultDeny | Self::Overridden(_) | Self::DefaultAllow => None,
        }
    }

    fn denies(self) -> bool {
        match self {
            Self::Denied(_) | Self::Unconfirmed(_) | Self::DefaultDeny => true,
            Self::Overridden(_) | Self::OptedIn(_) | Self::DefaultAllow => false,
        }
    }

    /// Returns whether both findings are of one kind, and come from one statement or its copies.
    fn is_like(self, other: Self) -> bool {
        let mut records = self.record().zip(other.record()).into_iter();
        self.strictness() == other.strictness() && records.all(|(one, other)| is_same(one, other))
    }
}

/// Returns whether two records come from one statement or its copies.
fn is_same(one: &Statement, other: &Statement) -> bool {
    let identity = |of: &Statement| (of.purpose(), of.stated_at(), of.opts_in(), of.is_bounce());
    identity(one) == identity(other)
}
