//! The script's people, their subject tokens, and the steps that link and erase them.

use sha2::{Digest as _, Sha256};

use super::script::Script;
use crate::*;

/// A parent, its two brands, and a namespace that never has lists or relatives.
pub const NAMESPACES: [&str; 4] = ["default", "north", "south", "solo"];

/// A person's number and one of their identifiers.
pub type Identifier = (u64, Form);

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Form {
    Email,
    Account,
    Phone,
    /// An address that has an alternate token.
    SecondEmail,
    /// A device that two people share.
    Device,
    /// The hash of the last digits of two people's phone numbers.
    PhoneSuffix,
    /// The alternate token of `SecondEmail`, passed as a hash.
    EmailHash,
    /// One of enough identifiers to exceed the limit on links.
    Extra(&'static str, u64),
}

pub const FORMS: [Form; 7] = [
    Form::Email,
    Form::Account,
    Form::Phone,
    Form::SecondEmail,
    Form::Device,
    Form::PhoneSuffix,
    Form::EmailHash,
];

fn token(namespace: &Namespace, (person, form): Identifier) -> SubjectToken {
    let (kind, owner, number) = match form {
        Form::Email => ("email", person, 0),
        Form::SecondEmail => ("email", person, 1),
        Form::EmailHash => ("email", person, 2),
        Form::Account => ("account", person, 0),
        Form::Phone => ("phone", person, 0),
        Form::PhoneSuffix => ("phone", person / 2, 1),
        Form::Device => ("device", person / 2, 0),
        Form::Extra(kind, number) => (kind, person, 3 + number),
    };
    let text = format!("{} {kind} {owner} {number}", namespace.as_str());
    let bytes = *Sha256::digest(text).first_chunk().unwrap();
    SubjectToken::new(IdentifierType::parse(kind).unwrap(), Token { generation: 1, bytes })
}

impl Script {
    /// Picks from a small group that changes slowly. A fixed group would soon be one person who has
    /// opted out of everything.
    pub fn any_person(&self) -> u64 {
        let group = if self.one_in(12) { 10 } else { 2 };
        10 + self.steps / 24 - self.below(group)
    }

    pub fn any_namespace(&self) -> Namespace {
        match self.below(60) {
            0 => Namespace::probe(),
            _ => Namespace::parse(NAMESPACES[self.pick(&[0, 0, 0, 0, 1, 1, 1, 2, 3])]).unwrap(),
        }
    }

    pub fn identifiers(&self) -> Vec<Identifier> {
        self.distinct_identifiers(self.pick(&[1, 1, 1, 2, 2, 3]))
    }

    /// Picks identifiers of the current person, and sometimes one of another person.
    fn distinct_identifiers(&self, count: usize) -> Vec<Identifier> {
        let mut identifiers: Vec<Identifier> = Vec::new();
        while identifiers.len() < count {
            let form = FORMS[self.pick(&[0, 0, 0, 0, 1, 1, 1, 2, 2, 2, 3, 3, 4, 5, 6])];
            let person = if self.one_in(14) { self.any_person() } else { self.person };
            if identifiers.iter().all(|(_, other)| *other != form) {
                identifiers.push((person, form));
            }
        }
        identifiers
    }

    /// Returns the tokens that a check uses.
    pub fn lookup_tokens(&self, namespace: &Namespace, named: &[Identifier]) -> Vec<SubjectToken> {
        let parent = self.state.parent(namespace);
        let with_role = |identifier, role| {
            let mut subject = token(namespace, identifier);
            subject.role = role;
            subject.parent_token = parent.as_ref().map(|(index, parent)| {
                let bytes = token(parent, identifier).token.bytes;
                [&index.to_be_bytes()[..], &bytes].concat().try_into().unwrap()
            });
            subject
        };
        let mut tokens = Vec::new();
        for &(person, form) in named {
            tokens.push(with_role((person, form), TokenRole::Primary));
            let (extra, role) = match form {
                Form::SecondEmail => (Form::EmailHash, TokenRole::Alternate),
                Form::Phone => (Form::PhoneSuffix, TokenRole::Ambiguous),
                _ => continue,
            };
            if self.level >= 4 && named.iter().all(|(_, other)| *other != extra) {
                tokens.push(with_role((person, extra), role));
            }
        }
        tokens
    }

    fn write_tokens(&self, namespace: &Namespace, named: &[Identifier]) -> Vec<SubjectToken> {
        let mut tokens = self.lookup_tokens(namespace, named);
        for at in (1..tokens.len()).filter(|_| self.level >= 17) {
            if tokens[at].role == TokenRole::Ambiguous {
                tokens[at - 1].suffix = Some(Box::new(crate::Suffix {
                    calling_code: self.pick(&[0, 1, 44]),
                    token: tokens[at].token.bytes,
                    parent_token: tokens[at].parent_token.map(|[_, _, bytes @ ..]| bytes),
                }));
            }
        }
        tokens.retain(|subject| subject.role != TokenRole::Ambiguous);
        tokens
    }

    /// Returns the tokens of a write. A few predate the parent or belong to another namespace.
    pub fn tokens(&self, named: &[Identifier]) -> Vec<SubjectToken> {
        let tokens = self.write_tokens(&self.namespace, named);
        match self.below(30) {
            0 => tokens.iter().map(SubjectToken::without_parent).collect(),
            1 => self.write_tokens(&self.any_namespace(), named),
            _ => tokens,
        }
    }

    /// Returns the tokens in child namespaces. A request by subject token has none, and a delayed
    /// request can name a child that no longer exists.
    pub fn children(&self, named: &[Identifier]) -> TokensByNamespace {
        let mut children = self.state.children(&self.namespace);
        children.sort();
        if self.one_in(4) {
            children.clear();
        } else if self.since(3, 8) {
            children.push(Namespace::parse("removed").unwrap());
        }
        self.tokens_in(&children, named)
    }

    fn tokens_in(&self, namespaces: &[Namespace], named: &[Identifier]) -> TokensByNamespace {
        let entry = |name: &Namespace| (name.clone(), self.write_tokens(name, named));
        namespaces.iter().map(entry).collect()
    }

    pub fn link_identifiers(&mut self) {
        let mut named = self.distinct_identifiers(self.pick(&[2, 2, 3]));
        if self.one_in(20) {
            let kind = if self.since(16, 2) {
                self.pick(&["account_id", "u4711", "sha256_email"])
            } else {
                self.pick(&["account", "device"])
            };
            let extra = (0..11 + self.below(3)).map(|number| Form::Extra(kind, number));
            named.extend(extra.map(|form| (self.person, form)));
        }
        self.send_unreliably(Body::LinkIdentifiers(LinkIdentifiers {
            request_id: self.request_id(),
            namespace: self.namespace.clone(),
            tokens: self.tokens(&named),
            children: self.children(&named),
            region: self.since(20, 3).then(|| self.region()),
            may_allow: self.since(20, 2),
        }));
    }

    pub fn backfill_links(&mut self) {
        let family = self.state.family_backfill();
        let (after, spread_until) = if family.is_done() {
            (self.state.link_backfill().scanned_to, 0)
        } else {
            (family.scanned_to, family.scan_until)
        };
        let persons = [2, 3].map(|count| {
            let named = self.distinct_identifiers(count).into_iter();
            named.map(|identifier| token(&self.namespace, identifier)).collect()
        });
        self.send_unreliably(Body::BackfillLinks(BackfillLinks {
            spread_until,
            after,
            to: self.state.revision().min(after + 50),
            persons: vec![(self.namespace.clone(), persons.into())],
        }));
    }

    pub fn backfill_types(&mut self) {
        let after = self.state.type_backfill().scanned_to;
        self.send_unreliably(Body::BackfillTypes(BackfillTypes {
            after,
            to: after + 500,
            found: vec![TypeHistory {
                namespace: self.namespace.clone(),
                written: vec![TypeLabel::of(self.pick(&["user_id", "emial", "u4712"]))],
                has_left_parent: self.one_in(4),
            }],
        }));
    }

    pub fn erase_person(&mut self) {
        let named = self.identifiers();
        let mut erase = ErasePerson {
            request_id: self.request_id(),
            namespace: self.namespace.clone(),
            tokens: self.lookup_tokens(&self.namespace, &named),
            linked: self.one_in(2),
            related: Vec::new(),
            children: self.children(&named),
            scope_digest: 0,
            counts: self.one_in(2).then_some(EventCounts { removed: 3, kept: 1 }),
            other_identifiers: self.pick(&[0, 2]),
            several_accounts: self.state.supports(Feature::Inheritance) && self.one_in(2),
            whole_person: self.since(20, 2),
        };
        if self.one_in(3) {
            let family = NAMESPACES[..3].iter().map(|text| Namespace::parse(text).unwrap());
            let related: Vec<_> = family.filter(|name| *name != self.namespace).collect();
            (erase.related, erase.children) = (self.tokens_in(&related, &named), Vec::new());
        }
        let previewed = self.state.erasure_scope(&erase).map_or(0, |scope| scope.digest());
        erase.scope_digest = if self.one_in(15) { 1 } else { self.pick(&[0, previewed]) };
        self.send_unreliably(Body::ErasePerson(erase));
    }

    pub fn restate_opt_outs(&mut self) {
        let named = self.identifiers();
        self.send_unreliably(Body::RestateOptOuts(RestateOptOuts {
            namespace: self.namespace.clone(),
            tokens: self.lookup_tokens(&self.namespace, &named),
        }));
    }

    pub fn remove_events(&mut self) {
        let events = self.history.events.iter().rev().take(30).rev();
        let events: Vec<_> =
            events.filter(|event| event.kind == EventKind::OptOut && self.one_in(3)).collect();
        let tally = |event: &&Event| Tally {
            revision: event.revision,
            namespace: event.namespace.clone().unwrap(),
            opt_outs: event.purposes.clone(),
            opt_ins: Vec::new(),
            signal: event.signal,
            channel: event.channel,
            day: event.received_at.0 / fixtures::DAY,
            delay_ms: 0,
            list: event.list.clone(),
            principal: None,
            imported_at: Millis(0),
            violated_id: None,
            violated: Vec::new(),
        };
        let erasures = self.state.removal_progress().erasures;
        self.send_unreliably(Body::RemoveEvents(Removal {
            revisions: events.iter().map(|event| event.revision).collect(),
            tallies: events.iter().map(tally).collect(),
            completes: self.pick(&[0, erasures / 2, erasures, erasures, erasures + 1]),
            scanned_at: self.stated_time(),
        }));
    }
}
