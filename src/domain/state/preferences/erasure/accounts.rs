//! Protects other customers who share an identifier with an erased person. See "Other accounts" in
//! `docs/design/erasure.md`.

use std::collections::BTreeSet;

use super::super::{Key, people::graph::Graph};
use super::scope::ErasureScope;
use crate::state::{State, registry::NamespaceId};
use crate::{ErasePerson, Feature, Millis, Rejection, Revision, SubjectToken, Token, TokenRole};

/// Returns one token for each identifier of a type.
fn of_type(subjects: &[SubjectToken], name: &str) -> BTreeSet<Token> {
    let matches = |one: &&SubjectToken| {
        one.role == TokenRole::Primary && one.identifier_type.as_str() == name
    };
    subjects
        .iter()
        .filter(matches)
        .map(|one| one.token)
        .collect()
}

impl State {
    /// Returns the revisions of the evidence that an erasure must keep for other accounts. Fails
    /// with `SeveralAccounts` if it would erase such an account, or the person's own is ambiguous.
    pub fn evidence_of_others(
        &self,
        erase: &ErasePerson,
        scope: &ErasureScope,
    ) -> Result<BTreeSet<Revision>, Rejection> {
        let mut kept = BTreeSet::new();
        if erase.several_accounts || !self.supports(Feature::Inheritance) {
            return Ok(kept);
        }
        for (namespace, covered) in &scope.0 {
            let id = self.namespaces.id(namespace)?;
            let members = Graph::unshared(self, id, covered, &[]).members;
            let linked: Vec<_> = members
                .iter()
                .filter_map(|member| member.subjects(self, id).first().cloned())
                .collect();
            let (accounts, own) = (
                of_type(&linked, "account"),
                self.own_accounts(id, covered, &linked),
            );
            if own.len() > of_type(&erase.tokens, "account").len().max(1) {
                return Err(Rejection::SeveralAccounts);
            }
            let is_covered = |token: &Token| covered.iter().any(|one| one.token == *token);
            for (revision, tokens) in self.evidence_naming(id, covered) {
                // An earlier erasure kept this evidence, and may have deleted its account's last link.
                let was_kept = |token: &Token| {
                    let erased = self.erasures.get(&Key::new(id, *token));
                    erased.is_some_and(|erased| erased.revision > revision)
                };
                let (named, others): (Vec<Token>, Vec<Token>) =
                    tokens.iter().partition(|token| is_covered(token));
                let is_other = |token: &Token| {
                    !was_kept(token) && (accounts.contains(token) || named.iter().all(was_kept))
                };
                if tokens.is_disjoint(&own) && others.iter().any(is_other) {
                    kept.insert(revision);
                }
            }
        }
        Ok(kept)
    }

    /// Returns the covered accounts, or else those that the evidence attributes to the person.
    fn own_accounts(
        &self,
        id: NamespaceId,
        covered: &[SubjectToken],
        linked: &[SubjectToken],
    ) -> BTreeSet<Token> {
        let (mut own, accounts) = (of_type(covered, "account"), of_type(linked, "account"));
        // People share a phone number more often than any other identifier except a device.
        let personal = covered
            .iter()
            .filter(|one| {
                !one.identifier_type.is_device()
                    && !self.is_forgotten_since(id, one.token, Millis(0))
            })
            .cloned();
        let (phones, others): (Vec<_>, Vec<_>) =
            personal.partition(|one| one.identifier_type.as_str() == "phone");
        if own.is_empty() {
            own.extend(
                self.evidence_naming(id, &others)
                    .flat_map(|(_, tokens)| &tokens & &accounts),
            );
        }
        let addresses = of_type(linked, "email");
        let may_be_own = |(_, tokens): (Revision, BTreeSet<Token>)| {
            !tokens.is_disjoint(&accounts) && (others.is_empty() || tokens.is_disjoint(&addresses))
        };
        if own.is_empty() && self.evidence_naming(id, &phones).any(may_be_own) {
            return accounts;
        }
        own
    }

    /// Returns the revision and tokens of all evidence that names one of the subjects.
    fn evidence_naming(
        &self,
        id: NamespaceId,
        subjects: &[SubjectToken],
    ) -> impl Iterator<Item = (Revision, BTreeSet<Token>)> {
        let revisions = self.evidence.revisions_of(id, subjects).into_iter();
        revisions.filter_map(|revision| {
            Some((
                revision,
                self.evidence
                    .get(revision)?
                    .tokens
                    .iter()
                    .copied()
                    .collect(),
            ))
        })
    }
}
