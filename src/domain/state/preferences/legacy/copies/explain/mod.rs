//! Explains decisions. The findings come from [`super::decide`], so an explanation cannot disagree
//! with its check.

mod remedy;
mod statements;

use refrain_proto::v1::{self, DecisionRule as Rule, Explanation};

use self::statements::Statements;
use super::decide::Finding;
use super::last_word::Checked;
use super::merge::{MergedRecords, MergedSubject};
use crate::state::preferences::read::decide::DecisionQuery;
use crate::state::preferences::read::decide::Evaluation;
use crate::state::preferences::read::decide::Verdict;
use crate::state::preferences::read::explain::{Audience, newest};
use crate::state::{State, preferences::Statement};
use crate::{IdentifierType, Mark, PurposeName, Rejection, SubjectToken};

/// Explains the decisions about one subject.
pub struct Explainer<'a> {
    state: &'a State,
    query: DecisionQuery<'a>,
    audience: Audience<'a>,
    subject: MergedSubject<'a>,
    statements: Statements<'a>,
}

impl State {
    pub fn legacy_explainer<'a>(
        &'a self,
        id: crate::state::NamespaceId,
        query: DecisionQuery<'a>,
        audience: Audience<'a>,
    ) -> Explainer<'a> {
        let subject = self.merge_subject(id, query.tokens);
        let statements = Statements::new(self, id, query.tokens, audience);
        Explainer { state: self, query, audience, subject, statements }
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
                evaluation.default_rule(&evaluation.default_for(tokens), self.audience, explanation)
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
