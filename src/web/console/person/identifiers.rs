//! A person's identifiers, and the labels that attribute events and reports to them.
//!
//! Refrain stores only subject tokens, so only the identifier that the user entered can be shown.
//! Linked identifiers are labeled by type, and numbered if several have the same type.

use refrain_api::{
    convert::{self, responses},
    status::Failure,
};
use refrain_auth::{Permission, Requirement};
use refrain_domain::{Millis, SubjectToken, TokenRole};
use refrain_proto::v1::{Event, ListProcessingResponse, ReportedProcessing};

use super::{LOOK_UP, PersonQuery, lookup::kind_noun};
use crate::console::visitor::Visitor;

pub struct Identifiers {
    entered: String,
    /// The tokens of the entered identifier, starting with the primary one.
    own: Vec<SubjectToken>,
    /// The tokens of linked identifiers, sorted. Empty without the `audit` permission.
    linked: Vec<SubjectToken>,
}

impl Identifiers {
    pub async fn load(visitor: &Visitor, person: &PersonQuery) -> Result<Self, Failure> {
        let (web, call) = (&visitor.web, visitor.call(LOOK_UP)?);
        let namespace = convert::namespace(&person.namespace)?;
        let may_see_links = visitor.has_all_purposes(Permission::Audit, &person.namespace);
        let requirement = Requirement::over(Permission::Check, Some(&namespace));
        let read = web.read(&call, requirement, |state, _| {
            let own = web.tokens_at(state, &namespace, &person.identifiers())?;
            Ok((state.identifiers(&namespace, &own)?.concat(), own))
        });
        let (mut linked, own) = read.await?;
        linked.retain(|other| may_see_links && own.iter().all(|own| !own.is_same_as(other)));
        linked.sort_unstable();
        Ok(Self { entered: person.value.clone(), own, linked })
    }

    /// Returns whether both are spellings of one identifier, such as a UUID in either case.
    pub fn is_same_as(&self, other: &Self) -> bool {
        self.own.iter().any(|own| other.is_entered(own))
            && other.own.iter().any(|own| self.is_entered(own))
    }

    pub fn is_linked_to(&self, other: &Self) -> bool {
        self.linked.iter().any(|linked| other.is_entered(linked))
    }

    pub fn linked_count(&self) -> usize {
        self.primaries().count()
    }

    pub fn linked_labels(&self) -> Vec<String> {
        let linked = self.primaries();
        linked.map(|linked| self.linked_label(linked)).collect()
    }

    fn is_entered(&self, subject: &SubjectToken) -> bool {
        self.own.first().is_some_and(|own| own.is_same_as(subject))
    }

    fn primaries(&self) -> impl Iterator<Item = &SubjectToken> {
        let linked = self.linked.iter();
        linked.filter(|linked| linked.role == TokenRole::Primary)
    }

    pub fn has_parent(&self) -> bool {
        self.own.iter().any(|own| own.parent_token.is_some())
    }

    pub fn linked_label(&self, subject: &SubjectToken) -> String {
        let kind = &subject.identifier_type;
        let peers = || self.primaries().filter(|other| other.identifier_type == *kind);
        let noun = kind_noun(kind.as_str());
        match peers().position(|other| other == subject) {
            Some(index) if peers().count() > 1 => format!("linked {noun} {}", index + 1),
            _ => format!("a linked {noun}"),
        }
    }

    /// Labels pairs of an identifier type and a token.
    fn label<'a>(&self, tokens: impl Iterator<Item = (&'a str, &'a str)>) -> String {
        let (mut labels, mut alternate) = (Vec::new(), None);
        for (kind, token) in tokens {
            let is_match = |one: &SubjectToken| one.parts().any(|part| part.to_string() == token);
            let label = match self.linked.iter().find(|linked| is_match(linked)) {
                Some(linked) if linked.role == TokenRole::Primary => self.linked_label(linked),
                // An alternate token usually accompanies the primary token of its identifier.
                Some(linked) => {
                    alternate = Some(self.linked_label(linked));
                    continue;
                }
                None if self.own.iter().any(is_match) => self.entered.clone(),
                None => format!("another identifier ({})", kind_noun(kind)),
            };
            if !labels.contains(&label) {
                labels.push(label);
            }
        }
        let alternate = alternate.filter(|_| labels.is_empty());
        alternate.unwrap_or_else(|| labels.join(", "))
    }

    pub fn event_label(&self, event: &Event) -> String {
        let erased = event.erased_evidence.iter();
        let tokens = event.tokens.iter().chain(erased.flat_map(|erased| &erased.tokens));
        self.label(tokens.map(|subject| (&*subject.r#type, &*subject.token)))
    }

    /// Returns a label for each report in `processing`, which was loaded with the same `limit`.
    ///
    /// Stored reports do not name their identifier, so this repeats the search for the entered
    /// identifier alone. Each search involves every node, so linked identifiers do not get one.
    pub async fn report_labels(
        &self,
        visitor: &Visitor,
        person: &PersonQuery,
        processing: &ListProcessingResponse,
        limit: usize,
    ) -> Result<Vec<String>, Failure> {
        if self.linked.is_empty() || processing.reports.is_empty() {
            return Ok(vec![self.entered.clone(); processing.reports.len()]);
        }
        let namespace = convert::namespace(&person.namespace)?;
        let tokens = self.own.iter().filter(|own| own.role != TokenRole::Ambiguous);
        let tokens: Vec<_> = tokens.map(|own| own.token).collect();
        let deadline = visitor.call(LOOK_UP)?.deadline().step();
        let (mut own, nodes_missing) = visitor
            .web
            .authority()
            .retained_reports(visitor.caller(), &namespace, &tokens, limit, deadline)
            .await?;
        let otherwise = match &self.linked_labels()[..] {
            _ if nodes_missing > 0 => format!("{} or a linked identifier", self.entered),
            [only] => only.clone(),
            _ => "a linked identifier".to_owned(),
        };
        let labels = processing.reports.iter().map(|report| {
            let found = own.reports.iter().position(|own| {
                (&own.service, &own.purpose) == (&report.service, &report.purpose)
                    && Some(responses::timestamp(Millis(own.at_ms))) == report.processed_at
            });
            if let Some(index) = found {
                own.reports.swap_remove(index);
                return self.entered.clone();
            }
            let label = self.violation_label(report, &processing.violations);
            label.unwrap_or_else(|| otherwise.clone())
        });
        Ok(labels.collect())
    }

    /// Labels a report from its violation event, which outlives the stored report.
    fn violation_label(&self, report: &ReportedProcessing, events: &[Event]) -> Option<String> {
        let tokens = events
            .iter()
            .filter(|event| event.purposes.contains(&report.purpose))
            .filter_map(|event| event.violations.as_ref())
            .filter(|found| found.service == report.service && Some(found.kind) == report.violation)
            .flat_map(|found| &found.samples)
            .filter(|sample| sample.processed_at == report.processed_at)
            .map(|sample| (&*sample.r#type, &*sample.token));
        Some(self.label(tokens)).filter(|label| !label.is_empty())
    }
}
