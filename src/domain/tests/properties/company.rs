//! Property tests that run random command sequences against a parent namespace with two child
//! namespaces. They cover linked identifiers, imported lists, undone imports, renames, regions and
//! consent expiry.

use std::collections::BTreeMap;

use proptest::collection::vec;
use proptest::option;
use proptest::prelude::*;
use proptest::sample::{select, subsequence};

use crate::{fixtures::*, *};

pub const NAMESPACES: [&str; 3] = ["co", "b1", "b2"];
pub const PEOPLE: [u8; 3] = [0, 1, 2];
/// Purposes used in histories. `marketing.push` is initially unregistered.
pub const PURPOSES: [&str; 6] =
    ["marketing", "marketing.email", "marketing.sms", "marketing.push", "sale", "profiling"];
const REGIONS: [&str; 3] = ["DE", "US", "US-CA"];

#[derive(Debug, Clone)]
pub struct Target {
    pub namespace: &'static str,
    pub people: Vec<u8>,
    /// Whether the request uses raw identifiers instead of subject tokens. Only requests with raw
    /// identifiers propagate to child namespaces.
    pub by_value: bool,
}

#[derive(Debug, Clone)]
pub enum Step {
    OptOut(Target, &'static str, Option<&'static str>),
    OptIn {
        target: Target,
        purpose: &'static str,
        region: Option<&'static str>,
        valid_for_days: u32,
        backdated_ms: Option<u64>,
        unconfirmed: bool,
    },
    Gpc(Target),
    Link(Target),
    Unlink(Target),
    Import(Target, &'static str, Option<u64>),
    /// Appends to the list that imports use. The flag is `keep_times`.
    Append(Target, &'static str, Option<u64>, bool),
    LeaveList(Target, &'static str),
    /// Undoes a recent import. The index counts backward from the latest import.
    Undo(usize),
    Put {
        purpose: &'static str,
        default_deny: bool,
        regions: Vec<(&'static str, bool)>,
        consent_text: &'static str,
        also_denied_by: Option<&'static str>,
    },
    Rename(&'static str),
    Remove(&'static str),
    Parent(&'static str, &'static str),
    GpcPurpose(&'static str, &'static str),
    Wait(u64),
}

impl Step {
    pub fn target(&self) -> Option<&Target> {
        match self {
            Self::OptOut(target, ..)
            | Self::OptIn { target, .. }
            | Self::Gpc(target)
            | Self::Link(target)
            | Self::Unlink(target)
            | Self::Import(target, ..)
            | Self::Append(target, ..)
            | Self::LeaveList(target, _) => Some(target),
            _ => None,
        }
    }
}

pub fn histories() -> impl Strategy<Value = Vec<Step>> {
    let target = || {
        let people = prop_oneof![3 => subsequence(&PEOPLE, 1), 1 => subsequence(&PEOPLE, 2)];
        (select(&NAMESPACES), people, any::<bool>())
            .prop_map(|(namespace, people, by_value)| Target { namespace, people, by_value })
    };
    let purpose = || prop_oneof![2 => select(&PURPOSES[..3]), 1 => select(&PURPOSES)];
    let or_all = || prop_oneof![6 => purpose(), 1 => Just("*")];
    let region = || option::weighted(0.2, select(&REGIONS));
    let back = || option::weighted(0.3, select(&[15, 45, 200, DAY][..]));
    let opt_in =
        (target(), or_all(), region(), select(&[0, 0, 1, 3]), back(), prop::bool::weighted(0.1));
    let regions = vec((select(&["EU", "US", "US-CA"]), any::<bool>()), 0..2);
    let texts = select(&["", "", "v1", "v2"]);
    let put =
        (purpose(), prop::bool::weighted(0.3), regions, texts, option::weighted(0.3, purpose()));
    let step = prop_oneof![
        12 => (target(), or_all(), region())
            .prop_map(|(target, purpose, region)| Step::OptOut(target, purpose, region)),
        12 => opt_in.prop_map(|(
            target, purpose, region, valid_for_days, backdated_ms, unconfirmed
        )| Step::OptIn {
            target, purpose, region, valid_for_days, backdated_ms, unconfirmed
        }),
        3 => target().prop_map(Step::Gpc),
        2 => (target(), subsequence(&PEOPLE, 2))
            .prop_map(|(target, people)| Step::Link(Target { people, ..target })),
        2 => target().prop_map(Step::Unlink),
        4 => (target(), purpose(), back())
            .prop_map(|(target, purpose, back)| Step::Import(target, purpose, back)),
        2 => (target(), purpose(), back(), any::<bool>())
            .prop_map(|(target, purpose, back, keep)| Step::Append(target, purpose, back, keep)),
        1 => (target(), purpose()).prop_map(|(target, purpose)| Step::LeaveList(target, purpose)),
        2 => (0..2_usize).prop_map(Step::Undo),
        7 => put.prop_map(|(
            purpose, default_deny, regions, consent_text, also_denied_by
        )| Step::Put {
            purpose, default_deny, regions, consent_text, also_denied_by
        }),
        1 => purpose().prop_map(Step::Rename),
        1 => select(&PURPOSES).prop_map(Step::Remove),
        1 => (select(&NAMESPACES[1..]), select(&["co", "co", "-"]))
            .prop_map(|(child, parent)| Step::Parent(child, parent)),
        1 => (select(&NAMESPACES), or_all())
            .prop_map(|(namespace, purpose)| Step::GpcPurpose(namespace, purpose)),
        2 => select(&[DAY / 2, DAY, 3 * DAY]).prop_map(Step::Wait),
    ];
    vec(step, 1..50)
}

pub fn namespace(text: &str) -> Namespace {
    Namespace::parse(text).unwrap()
}

pub fn token(namespace: &Namespace, person: u8) -> SubjectToken {
    let index = NAMESPACES.iter().position(|text| *text == namespace.as_str());
    subject(u8::try_from(index.unwrap()).unwrap() * 10 + person)
}

/// Returns a person's subject token as a node would compute it, including their token in the parent
/// namespace.
pub fn token_in(state: &State, namespace: &Namespace, person: u8) -> SubjectToken {
    let parent_token = state.parent(namespace).map(|(index, parent)| {
        let bytes = [&index.to_be_bytes()[..], &token(&parent, person).token.bytes].concat();
        bytes.try_into().unwrap()
    });
    SubjectToken { parent_token, ..token(namespace, person) }
}

/// Returns the people with an opt-in for whom a child first shares its token at or after the event
/// with the index `first`. That opt-in can then revoke the opt-outs of the other namespace.
pub fn newly_shared(events: &[Event], first: usize) -> Vec<u8> {
    let shares = |events: &[Event], own: &SubjectToken| {
        let mut stated =
            events.iter().filter(|one| one.derivation.is_none()).flat_map(Event::subjects);
        stated.any(|one| one.token == own.token && one.parent_token.is_some())
    };
    let is_new = |person: &u8| {
        let tokens = NAMESPACES.map(|name| token(&namespace(name), *person));
        let opt_ins = events.iter().filter(|one| one.opted_in_at().is_some());
        tokens.iter().any(|own| shares(&events[first..], own) && !shares(&events[..first], own))
            && opt_ins.flat_map(Event::subjects).any(|one| tokens.contains(&one.without_parent()))
    };
    PEOPLE.into_iter().filter(is_new).collect()
}

/// The namespace, person, purpose and region of a consent check.
pub type Check = (&'static str, u8, &'static str, Option<&'static str>);

/// Returns the verdict for every combination of namespace, person, registered purpose and region.
pub fn verdicts(state: &State, at: u64) -> BTreeMap<Check, Verdict> {
    let mut verdicts = BTreeMap::new();
    for (text, person) in
        NAMESPACES.into_iter().flat_map(|text| PEOPLE.map(|person| (text, person)))
    {
        let namespace = namespace(text);
        let tokens = [token_in(state, &namespace, person)];
        for (purpose, region) in
            PURPOSES.into_iter().flat_map(|purpose| [(purpose, None), (purpose, Some("US-TX"))])
        {
            let verdict = state.decide(&DecisionQuery {
                namespace: &namespace,
                tokens: &tokens,
                purpose: &name(purpose),
                service: &service("shop"),
                schema_version: 0,
                min_revision: 0,
                at: Millis(at),
                region: region.map(|region| Region::parse(region).unwrap()),
            });
            verdicts.extend(verdict.map(|verdict| ((text, person, purpose, region), verdict)));
        }
    }
    verdicts
}

#[derive(Clone)]
pub struct Company {
    pub driven: StateHarness,
    imports: Vec<UndoImport>,
}

impl Company {
    /// Creates the three namespaces and makes `co` the parent of `b1`.
    pub fn at_level(level: u32) -> Self {
        let mut driven = StateHarness::at_level(level);
        driven.request_id_offset_ms = 1;
        for text in NAMESPACES {
            driven.add_namespace(text).unwrap();
        }
        let imports = Vec::new();
        let mut company = Self { driven, imports };
        company.play(&Step::Parent("b1", "co"));
        company
    }

    /// Applies a step and returns whether a second principal approved it.
    pub fn play(&mut self, step: &Step) -> bool {
        self.driven.now += 10;
        let request_id = self.driven.next_request_id();
        let (body, change) = match step.target() {
            Some(target) => self.subject_change(step, target, request_id),
            None => self.registry_change(step, request_id),
        };
        let reply = body.map(|body| self.driven.send(body));
        let needs_approval = matches!(reply, None | Some(Err(Rejection::WidensAllow { .. })));
        change.filter(|_| needs_approval).is_some_and(|change| self.approve(change))
    }

    fn approve(&mut self, change: ProposedChange) -> bool {
        let driven = &mut self.driven;
        let Some(id) = driven.propose("ann", change).ok().and_then(|outcome| outcome.event_id())
        else {
            return false;
        };
        driven.approve("bob", id, ChangeKind::Registry).unwrap();
        for (namespace, list, after, to) in driven.state.undo_progress() {
            let tokens = PEOPLE.map(|person| token(&namespace, person)).to_vec();
            let end = CleanUpUndone { namespace, list, tokens, after, to };
            driven.send(Body::CleanUpUndone(end)).unwrap();
        }
        true
    }

    fn subject_change(
        &mut self,
        step: &Step,
        target: &Target,
        request_id: RequestId,
    ) -> (Option<Body>, Option<ProposedChange>) {
        let (state, now) = (&self.driven.state, self.driven.now);
        let namespace = namespace(target.namespace);
        let people = || target.people.iter();
        let tokens: Vec<_> = people().map(|person| token_in(state, &namespace, *person)).collect();
        let children = state.children(&namespace).into_iter().filter(|_| target.by_value);
        let children: TokensByNamespace = children
            .map(|child| (child.clone(), people().map(|person| token(&child, *person)).collect()))
            .collect();
        let region = |text: Option<&str>| text.map(|text| Region::parse(text).unwrap());
        let list = Some(ListName::parse("crm").unwrap());
        let opt_out = |purpose: &str| SetPreference {
            children: children.clone(),
            ..SetPreference::new_opt_out(
                request_id,
                namespace.clone(),
                tokens.clone(),
                names(&[purpose]),
                Signal::User,
            )
        };
        let opt_in = |purpose: &str| SetPreference {
            denied: Vec::new(),
            opt_in: names(&[purpose]),
            evidence: Some(evidence("ticked the box")),
            consent_text: (state.registry().get(&name(purpose)))
                .map_or(String::new(), |purpose| purpose.consent_text.clone()),
            ..opt_out(purpose)
        };
        let body = match step {
            Step::OptOut(_, purpose, at) => {
                Body::SetPreference(SetPreference { region: region(*at), ..opt_out(purpose) })
            }
            Step::OptIn { purpose, unconfirmed: true, .. } => Body::SetPreference(SetPreference {
                denied: names(&[purpose]),
                opt_in: Vec::new(),
                signal: Signal::Unconfirmed,
                ..opt_in(purpose)
            }),
            Step::OptIn { purpose, region: at, valid_for_days, backdated_ms, .. } => {
                Body::SetPreference(SetPreference {
                    region: region(*at),
                    valid_for_days: *valid_for_days,
                    expressed_at: backdated_ms.map(|back| Millis(now - back)),
                    ..opt_in(purpose)
                })
            }
            Step::LeaveList(_, purpose) => {
                Body::SetPreference(SetPreference { list, ..opt_in(purpose) })
            }
            Step::Gpc(_) => Body::ReportSignal(ReportSignal {
                request_id,
                namespace,
                tokens,
                signal: Signal::Gpc,
                schema_version: 0,
                service: ServiceName::none(),
                children,
                opaque_key: None,
            }),
            Step::Link(_) => Body::LinkIdentifiers(LinkIdentifiers {
                request_id,
                namespace,
                tokens,
                children,
                region: None,
                may_allow: false,
            }),
            Step::Append(_, purpose, back, keep_times) => Body::AppendRows(AppendRows {
                namespace,
                list: ListName::parse("crm").unwrap(),
                rows: vec![ImportRow::OptOut {
                    tokens,
                    purposes: names(&[purpose]),
                    expressed_at: back.map(|back| Millis(now - back)),
                    children,
                    is_bounce: false,
                }],
                keep_times: *keep_times,
            }),
            Step::Import(_, purpose, back) => {
                self.imports
                    .push(UndoImport { namespace: namespace.clone(), import_id: request_id });
                let row = ImportRow::OptOut {
                    tokens,
                    purposes: names(&[purpose]),
                    expressed_at: back.map(|back| Millis(now - back)),
                    children,
                    is_bounce: false,
                };
                Body::ImportChunk(ImportChunk {
                    import_id: request_id,
                    namespace,
                    schema_version: 0,
                    first_row: 0,
                    rows: vec![row],
                    list,
                    complete: None,
                })
            }
            _ => {
                let tokens = tokens.iter().map(SubjectToken::without_parent).collect();
                return (None, Some(ProposedChange::Unlink(Unlink::new(namespace, tokens))));
            }
        };
        (Some(body), None)
    }

    fn registry_change(
        &mut self,
        step: &Step,
        request_id: RequestId,
    ) -> (Option<Body>, Option<ProposedChange>) {
        let configure = |text: &str, gpc_purposes, parent| {
            let configure = ConfigureNamespace {
                request_id,
                settings: NamespaceSettings {
                    gpc_purposes,
                    parent,
                    ..unchanged_settings(namespace(text))
                },
            };
            let change = ProposedChange::Settings(configure.settings.clone());
            (Some(Body::ConfigureNamespace(configure)), Some(change))
        };
        match step {
            Step::Put { purpose: text, default_deny, regions, consent_text, also_denied_by } => {
                let purpose = Purpose {
                    default_deny: *default_deny,
                    regions: regions
                        .iter()
                        .map(|(region, denies)| (Region::parse(region).unwrap(), *denies))
                        .collect(),
                    consent_text: (*consent_text).to_owned(),
                    also_denied_by: names(also_denied_by.as_slice()),
                    ..purpose(text)
                };
                let change = ProposedChange::Purpose(purpose.clone());
                (Some(Body::PutPurpose(PutPurpose { request_id, purpose })), Some(change))
            }
            Step::Rename(text) => {
                let name = name(&format!("{text}{}", self.driven.commands));
                let rename = RenamePurpose { request_id, purpose: self::name(text), name };
                (Some(Body::RenamePurpose(rename)), None)
            }
            Step::Remove(text) => {
                (Some(Body::RemovePurpose(RemovePurpose { request_id, purpose: name(text) })), None)
            }
            Step::Parent(child, parent) => {
                configure(child, Vec::new(), Some(Parent::parse(parent).unwrap()))
            }
            Step::GpcPurpose(text, purpose) => configure(text, names(&[purpose]), None),
            Step::Undo(back) => (
                None,
                self.imports.iter().rev().nth(*back).cloned().map(ProposedChange::UndoImport),
            ),
            Step::Wait(ms) => {
                self.driven.now += ms;
                (None, None)
            }
            _ => (None, None),
        }
    }
}
