//! Applies steps to the real state, with the commands that a node would propose.

use super::steps::{self, Action, Ago, BEGIN, Check, HOUR, Id, List, Outcome, SPACES, Space, Step};
use crate::{fixtures::*, *};

fn namespace(space: Space) -> Namespace {
    Namespace::parse(["company", "brand", "shop"][space as usize]).unwrap()
}

fn purpose_name(purpose: steps::Purpose) -> PurposeName {
    name(match purpose {
        steps::Purpose::All => "*",
        steps::Purpose::Marketing => "marketing",
        steps::Purpose::Mail => "marketing.email",
        steps::Purpose::Sms => "marketing.sms",
        steps::Purpose::Profiling => "profiling",
        steps::Purpose::Service => "service",
    })
}

fn region_code(region: steps::Region) -> Region {
    Region::parse(["DE", "US-TX"][region as usize]).unwrap()
}

fn list_name(list: List) -> ListName {
    ListName::parse(["crm", "complaints"][list as usize]).unwrap()
}

fn token(space: Space, id: Id) -> SubjectToken {
    let kind = match id {
        Id::Email | Id::WorkEmail => "email",
        Id::Account => "account",
        Id::Phone => "phone",
        Id::Device => "device",
    };
    let token = subject(space as u8 * 10 + id as u8).token;
    SubjectToken::new(IdentifierType::parse(kind).unwrap(), token)
}

fn tokens_in(ids: &[Id], is_wanted: impl Fn(&Namespace) -> bool) -> TokensByNamespace {
    let spaces = SPACES
        .into_iter()
        .filter(|space| is_wanted(&namespace(*space)));
    let tokens = |space| ids.iter().map(|id| token(space, *id)).collect();
    spaces
        .map(|space| (namespace(space), tokens(space)))
        .collect()
}

/// A check with its names and tokens resolved. It is valid until a parent changes.
pub struct Query {
    namespace: Namespace,
    tokens: Vec<SubjectToken>,
    purpose: PurposeName,
    service: ServiceName,
    region: Option<Region>,
}

#[derive(Clone)]
pub struct Cluster {
    harness: StateHarness,
    /// The imports that have not been undone.
    imports: Vec<UndoImport>,
}

impl Cluster {
    pub fn new() -> Self {
        let mut harness = StateHarness::at_level(FEATURE_LEVEL);
        for space in SPACES {
            harness.add_namespace(namespace(space).as_str()).unwrap();
        }
        let regions = vec![(Region::parse("EU").unwrap(), true)];
        harness
            .put(Purpose {
                regions,
                ..purpose("marketing.sms")
            })
            .unwrap();
        harness.now = BEGIN;
        let mut cluster = Self {
            harness,
            imports: Vec::new(),
        };
        cluster.set_parent(Space::Brand, "company").unwrap();
        cluster
    }

    pub fn query(&self, check: &Check) -> Query {
        Query {
            namespace: namespace(check.space),
            tokens: self.tokens(check.space, &check.ids),
            purpose: purpose_name(check.purpose),
            service: service("shop"),
            region: check.region.map(region_code),
        }
    }

    pub fn decide(&self, query: &Query) -> Verdict {
        let query = DecisionQuery {
            namespace: &query.namespace,
            tokens: &query.tokens,
            purpose: &query.purpose,
            service: &query.service,
            schema_version: 0,
            min_revision: 0,
            at: Millis(self.harness.now),
            region: query.region,
        };
        self.harness.state.decide(&query).unwrap()
    }

    pub fn apply(&mut self, step: &Step) -> Outcome {
        self.harness.now += HOUR;
        let result = match *step {
            Step::ByValue(space, ref ids, action) => {
                let children = self.harness.state.children(&namespace(space));
                self.act(
                    space,
                    ids,
                    tokens_in(ids, |name| children.contains(name)),
                    action,
                )
            }
            Step::ByToken(space, ref ids, action) => self.act(space, ids, Vec::new(), action),
            Step::Undo(back) => self.undo(back),
            Step::Attach(space) => self.set_parent(space, "company"),
            Step::Detach(space) => self.set_parent(space, "-"),
            Step::Override(space, hours) => self.approve(ProposedChange::Override(OverrideTerms {
                namespace: namespace(space),
                ..terms(self.harness.now, hours * 60, &["marketing"])
            })),
            Step::Wait(hours) => {
                self.harness.now += hours * HOUR;
                Ok(())
            }
        };
        result.map_err(|rejection| rejection.reason())
    }

    /// Returns subject tokens, which are extended in a child.
    fn tokens(&self, space: Space, ids: &[Id]) -> Vec<SubjectToken> {
        let parent = self.harness.state.parent(&namespace(space));
        let extended = |id: &Id| SubjectToken {
            above: parent.as_ref().map(|(slot, _)| {
                let bytes = token(Space::Company, *id).token.bytes;
                [&slot.to_be_bytes()[..], &bytes]
                    .concat()
                    .try_into()
                    .unwrap()
            }),
            ..token(space, *id)
        };
        ids.iter().map(extended).collect()
    }

    fn act(
        &mut self,
        space: Space,
        ids: &[Id],
        children: TokensByNamespace,
        action: Action,
    ) -> Result<(), Rejection> {
        let (request_id, now) = (self.harness.next_request_id(), self.harness.now);
        let (namespace, tokens) = (namespace(space), self.tokens(space, ids));
        let time = |ago: Option<Ago>| ago.map(|ago| Millis(ago.before(now)));
        let opt_out = |purpose| SetPreference {
            children: children.clone(),
            ..SetPreference::new_opt_out(
                request_id,
                namespace.clone(),
                tokens.clone(),
                vec![purpose_name(purpose)],
                Signal::User,
            )
        };
        let opt_in = |purpose| SetPreference {
            denied: Vec::new(),
            opt_in: vec![purpose_name(purpose)],
            evidence: Some(evidence("ticked the box")),
            ..opt_out(purpose)
        };
        let row = |purpose, ago| ImportRow::OptOut {
            tokens: tokens.clone(),
            purposes: vec![purpose_name(purpose)],
            expressed_at: time(ago),
            children: children.clone(),
        };
        let body = match action {
            Action::OptOut(purpose, region) => Body::SetPreference(SetPreference {
                region: region.map(region_code),
                ..opt_out(purpose)
            }),
            Action::OptIn(purpose, terms) => Body::SetPreference(SetPreference {
                region: terms.region.map(region_code),
                valid_for_days: terms.valid_for_a_day.into(),
                expressed_at: time(terms.expressed),
                ..opt_in(purpose)
            }),
            Action::AskToConfirm(purpose) => Body::SetPreference(SetPreference {
                signal: Signal::Unconfirmed,
                evidence: Some(evidence("entered the address")),
                ..opt_out(purpose)
            }),
            Action::LeaveList(list, purpose) => Body::SetPreference(SetPreference {
                list: Some(list_name(list)),
                ..opt_in(purpose)
            }),
            Action::Link => Body::LinkIdentifiers(LinkIdentifiers {
                request_id,
                namespace,
                tokens,
                children,
            }),
            Action::Unlink => {
                let tokens = tokens.iter().map(SubjectToken::without_parent).collect();
                return self.approve(ProposedChange::Unlink(Unlink::new(namespace, tokens)));
            }
            Action::Import(list, purpose, ago) => {
                self.imports.push(UndoImport {
                    namespace: namespace.clone(),
                    import_id: request_id,
                });
                Body::ImportChunk(ImportChunk {
                    import_id: request_id,
                    namespace,
                    schema_version: 0,
                    first_row: 0,
                    rows: vec![row(purpose, ago)],
                    list: Some(list_name(list)),
                })
            }
            Action::Append(list, purpose, ago) | Action::AppendIfNew(list, purpose, ago) => {
                Body::AppendRows(AppendRows {
                    namespace,
                    list: list_name(list),
                    rows: vec![row(purpose, ago)],
                    keep_times: matches!(action, Action::AppendIfNew(..)),
                })
            }
            Action::Erase { linked, related } => Body::ErasePerson(ErasePerson {
                related: tokens_in(ids, |other| related && self.are_related(&namespace, other)),
                children: if related { Vec::new() } else { children },
                namespace,
                tokens,
                linked,
                ..self.harness.erasure(&[])
            }),
        };
        self.send(body)
    }

    fn are_related(&self, one: &Namespace, other: &Namespace) -> bool {
        let root = |name: &Namespace| {
            self.harness
                .state
                .parent(name)
                .map_or(name.clone(), |(_, parent)| parent)
        };
        one != other && root(one) == root(other)
    }

    fn send(&mut self, body: Body) -> Result<(), Rejection> {
        if let CommandOutcome::Import { refusals, .. } = self.harness.send(body)? {
            assert_eq!(refusals, []);
        }
        Ok(())
    }

    fn approve(&mut self, change: ProposedChange) -> Result<(), Rejection> {
        let kind = match change {
            ProposedChange::Override(_) => ChangeKind::Override,
            _ => ChangeKind::Registry,
        };
        let propose = Body::Propose(Propose {
            request_id: self.harness.next_request_id(),
            change,
            max_minutes: 24 * 60,
            credential: None,
            reason: String::new(),
        });
        let id = self.harness.send(propose)?.event_id().unwrap();
        self.harness.approve("approver", id, kind).map(drop)
    }

    fn set_parent(&mut self, space: Space, parent: &str) -> Result<(), Rejection> {
        let configure = ConfigureNamespace {
            request_id: self.harness.next_request_id(),
            namespace: namespace(space),
            gpc_purposes: Vec::new(),
            linked_types: Vec::new(),
            ask_again_after_days: None,
            parent: Some(Parent::parse(parent).unwrap()),
            phone_country: None,
            types: crate::TypeSettings::default(),
        };
        let change = ProposedChange::Settings(configure.settings());
        match self.send(Body::ConfigureNamespace(configure)) {
            Err(Rejection::WidensAllow { .. }) => self.approve(change),
            result => result,
        }
    }

    /// Undoes an import, and scans the journal for its identifiers as the leader does.
    fn undo(&mut self, back: usize) -> Result<(), Rejection> {
        let Some(index) = self.imports.len().checked_sub(back + 1) else {
            return Ok(());
        };
        let import = self.imports.remove(index);
        self.approve(ProposedChange::UndoImport(import))?;
        for (namespace, list, after, to) in self.harness.state.undo_progress() {
            let rows = self.harness.events.iter().filter(|event| {
                event.revision > after
                    && event.follows.is_none()
                    && event.namespace.as_ref() == Some(&namespace)
                    && event
                        .list
                        .as_ref()
                        .is_some_and(|source| source.name == list)
            });
            let tokens = rows.flat_map(Event::named_tokens).cloned().collect();
            self.send(Body::CleanUpUndone(CleanUpUndone {
                namespace,
                list,
                tokens,
                after,
                to,
            }))?;
        }
        Ok(())
    }
}
