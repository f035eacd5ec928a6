//! Protects the other customers of an erasure at feature levels 17 and 18.

use std::collections::BTreeSet;

use crate::state::preferences::Key;
use crate::state::preferences::erasure::scope::ErasureScope;
use crate::state::{State, registry::NamespaceId};
use crate::{
    ErasePerson, IdentifierType, Millis, Rejection, Revision, SubjectToken, Token, TokenRole,
};

/// Returns one token for each identifier of a type.
fn of_type(subjects: &[SubjectToken], name: &str) -> BTreeSet<Token> {
    let matches = |one: &&SubjectToken| {
        one.role == TokenRole::Primary && one.identifier_type.as_str() == name
    };
    subjects.iter().filter(matches).map(|one| one.token).collect()
}

/// The tokens that one piece of evidence names.
type Named = BTreeSet<Token>;

/// Returns whether people share a type of identifier too often for it to identify one of them.
fn is_weak(subject: &SubjectToken) -> bool {
    subject.identifier_type.is_device() || subject.identifier_type == IdentifierType::PHONE
}

fn weak_tokens(subjects: &[SubjectToken]) -> Named {
    subjects.iter().filter(|one| is_weak(one)).map(|one| one.token).collect()
}

/// Adds the tokens that evidence connects to `tokens`, without passing through `weak` ones.
fn connected(evidence: &[(Revision, Named)], tokens: &Named, weak: &Named) -> Named {
    let mut found = tokens - weak;
    let mut count = 0;
    while count < found.len() {
        count = found.len();
        for (_, named) in evidence {
            if !named.is_disjoint(&found) {
                found.extend(named - weak);
            }
        }
    }
    found
}

impl State {
    pub fn legacy_evidence_of_others(
        &self,
        erase: &ErasePerson,
        scope: &ErasureScope,
    ) -> Result<BTreeSet<Revision>, Rejection> {
        let mut kept = BTreeSet::new();
        self.check_children(erase)?;
        let linked = self.erasure_scope(&ErasePerson { linked: true, ..erase.clone() })?;
        let requested =
            [&erase.tokens].into_iter().chain(erase.related.iter().map(|(_, tokens)| tokens));
        for (((namespace, covered), requested), (_, linked)) in
            scope.0.iter().zip(requested).zip(&linked.0)
        {
            let id = self.namespaces.id(namespace)?;
            let evidence = self.evidence_naming(id, covered);
            // Accounts that share no other identifier were linked deliberately.
            let is_bare_account = |one: &SubjectToken| {
                one.identifier_type.as_str() == "account"
                    && !self.has_opt_in(&Key::new(id, one.token))
            };
            if evidence.is_empty() && covered.iter().all(is_bare_account) {
                continue;
            }
            let typed = self.subjects_in(id, &evidence);
            let accounts = of_type(&typed, "account");
            let addresses = of_type(&typed, "email");
            let all: Named = covered.iter().map(|one| one.token).collect();
            let weak = weak_tokens(covered);
            let mut anchors = if weak == all { all.clone() } else { &all - &weak };
            anchors.retain(|token| !self.is_forgotten_since(id, *token, Millis(0)));
            let mut own = of_type(covered, "account");
            if own.is_empty() {
                let anchored = evidence.iter().filter(|(_, tokens)| !tokens.is_disjoint(&anchors));
                own.extend(anchored.flat_map(|(_, tokens)| tokens & &accounts));
                // The request may come from an account that has no evidence here.
                let told_apart =
                    if weak == all { 1 } else { of_type(linked, "email").len().max(1) };
                if !own.is_empty() && of_type(linked, "account").len() > told_apart {
                    return Err(Rejection::SeveralAccounts);
                }
            }
            if own.len() > of_type(&erase.tokens, "account").len().max(1)
                || self.has_second_customer(id, requested, covered)
            {
                return Err(Rejection::SeveralAccounts);
            }
            // A number that several customers gave identifies none of them.
            let first = addresses.first().copied().into_iter().collect();
            if weak == all && !connected(&evidence, &first, &weak).is_superset(&addresses) {
                anchors.clear();
                own.clear();
            }
            for (revision, tokens) in evidence {
                // An earlier erasure kept this evidence, and may have deleted its owner's last
                // link.
                let was_kept = |token: &Token| {
                    let erased = self.erasures.get(&Key::new(id, *token));
                    erased.is_some_and(|erased| erased.revision > revision)
                };
                let is_other = |token: &Token| {
                    !was_kept(token)
                        && (accounts.contains(token)
                            || addresses.contains(token) && tokens.is_disjoint(&anchors)
                            || tokens.intersection(&all).all(was_kept))
                };
                if tokens.is_disjoint(&own) && tokens.difference(&all).any(is_other) {
                    kept.insert(revision);
                }
            }
        }
        Ok(kept)
    }

    /// Fails if an erasure in a parent would opt out another customer in a child.
    fn check_children(&self, erase: &ErasePerson) -> Result<(), Rejection> {
        let id = self.namespaces.id(&erase.namespace)?;
        let named = self.denied_in_children(id, &ErasePerson { linked: false, ..erase.clone() });
        for ((child, covered), (_, named)) in self.denied_in_children(id, erase).iter().zip(&named)
        {
            if self.has_second_customer(self.namespaces.id(child)?, named, covered) {
                return Err(Rejection::SeveralAccounts);
            }
        }
        Ok(())
    }

    /// Returns whether several addresses are covered, and an address or account has evidence that
    /// may be connected to the request only by a weak identifier or another namespace's links.
    fn has_second_customer(
        &self,
        id: NamespaceId,
        requested: &[SubjectToken],
        covered: &[SubjectToken],
    ) -> bool {
        let addresses = of_type(covered, "email");
        if addresses.len() < 2 {
            return false;
        }
        let evidence = self.evidence_naming(id, covered);
        let weak = weak_tokens(covered);
        let tokens =
            |subjects: &[SubjectToken]| -> Named { subjects.iter().map(|one| one.token).collect() };
        let named = tokens(requested);
        let linked = tokens(&self.covered_tokens(id, requested, true));
        addresses.union(&of_type(covered, "account")).any(|token| {
            let customer = connected(&evidence, &Named::from([*token]), &weak);
            evidence.iter().any(|(_, all)| all.contains(token))
                && customer.is_disjoint(&named)
                && !customer.is_superset(&addresses)
                && (!weak.is_empty() || customer.is_disjoint(&linked))
        })
    }

    fn subjects_in(&self, id: NamespaceId, evidence: &[(Revision, Named)]) -> Vec<SubjectToken> {
        let tokens: Named = evidence.iter().flat_map(|(_, tokens)| tokens).copied().collect();
        tokens.into_iter().filter_map(|token| self.linked_subject(id, token)).collect()
    }

    /// Returns a token with the type that its links store.
    fn linked_subject(&self, id: NamespaceId, token: Token) -> Option<SubjectToken> {
        let partition = *self.link_partitions(id, token).first()?;
        self.namespaces.subject(self.records.linked(Key::new(partition, token))?)
    }
}
