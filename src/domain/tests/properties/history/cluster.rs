//! Applies steps to the real state, with the commands that a node would propose.

use std::collections::{BTreeMap, BTreeSet};

use super::steps::{
    self, Action, Ago, BEGIN, Check, HOUR, IDS, Id, List, Outcome, SPACES, Space, Step, Type,
};
use crate::{fixtures::*, *};

/// The number of events in a batch of the background scan.
const SCAN_BATCH: u64 = 32;

/// More commands than a scan or a raise needs for any history.
const MAX_BATCHES: usize = 1_000;

pub fn namespace(space: Space) -> Namespace {
    Namespace::parse(["company", "brand", "shop"][space as usize]).unwrap()
}

pub fn purpose_name(purpose: steps::Purpose) -> PurposeName {
    name(match purpose {
        steps::Purpose::All => "*",
        steps::Purpose::Marketing => "marketing",
        steps::Purpose::Mail => "marketing.email",
        steps::Purpose::News => "marketing.email.news",
        steps::Purpose::Sms => "marketing.sms",
        steps::Purpose::Calls => "marketing.phone",
        steps::Purpose::Profiling => "profiling",
        steps::Purpose::Analytics => "analytics",
        steps::Purpose::Service => "service",
    })
}

fn region_code(region: steps::Region) -> Region {
    Region::parse(["DE", "US-TX", "RE"][region as usize]).unwrap()
}

fn list_name(list: List) -> ListName {
    ListName::parse(["crm", "complaints", "partners", "crm"][list as usize]).unwrap()
}

pub fn token(space: Space, id: Id) -> SubjectToken {
    let index = IDS.iter().position(|other| *other == id).unwrap();
    let token = subject(u8::try_from(space as usize * IDS.len() + index).unwrap()).token;
    let kind = match id.kind() {
        Type::Email => "email",
        Type::Account => "account",
        Type::Phone => "phone",
        Type::Device => "device",
        Type::Custom => "loyalty",
        Type::Group => "workspace",
    };
    SubjectToken::new(IdentifierType::parse(kind).unwrap(), token)
}

/// A check with its names and tokens resolved. It is valid until a parent changes.
pub struct Query {
    namespace: Namespace,
    tokens: Vec<SubjectToken>,
    purpose: PurposeName,
    service: ServiceName,
    region: Option<Region>,
}

impl Query {
    pub fn at(&self, now: u64) -> DecisionQuery<'_> {
        DecisionQuery {
            namespace: &self.namespace,
            tokens: &self.tokens,
            purpose: &self.purpose,
            service: &self.service,
            schema_version: 0,
            min_revision: 0,
            at: Millis(now),
            region: self.region,
        }
    }
}

#[derive(Clone)]
pub struct Cluster {
    pub harness: StateHarness,
    /// The imports that have not been undone.
    imports: Vec<UndoImport>,
    /// Sealed once, because encryption is slow in a debug build.
    pub evidence: SealedEvidence,
}

impl Cluster {
    pub fn at_level(level: u32) -> Self {
        let mut harness = StateHarness::at_level(level);
        for space in SPACES {
            harness.add_namespace(namespace(space).as_str()).unwrap();
        }
        let regions = vec![(Region::parse("EU").unwrap(), true)];
        harness.put(Purpose { regions, ..purpose("marketing.sms") }).unwrap();
        let follows_parent = harness.state.supports(Feature::ParentDefaults);
        let origin = DefaultOrigin { follows_parent, ..DefaultOrigin::default() };
        harness.put(Purpose { origin, ..purpose("marketing.email.news") }).unwrap();
        harness.now = BEGIN;
        let mut cluster =
            Self { harness, imports: Vec::new(), evidence: evidence("ticked the box") };
        for (space, parent) in SPACES.into_iter().zip(["-", "company", "-"]) {
            cluster.set_parent(space, parent).unwrap();
        }
        if cluster.harness.state.supports(Feature::FamilyPurposes) {
            let settings = NamespaceSettings {
                family_purposes: FamilyPurposes(Some(vec![purpose_name(steps::FAMILY_PURPOSE)])),
                ..unchanged_settings(namespace(Space::Company))
            };
            cluster.approve(ProposedChange::Settings(settings)).unwrap();
        }
        if cluster.harness.state.supports(Feature::Groups) {
            cluster.declare_groups(&["workspace"]);
        }
        cluster.scan();
        cluster
    }

    pub fn declare_groups(&mut self, types: &[&str]) {
        let groups = Some(types.iter().map(|name| name.parse().unwrap()).collect());
        for space in SPACES {
            let types = TypeSettings { groups: groups.clone(), ..TypeSettings::default() };
            let settings = NamespaceSettings { types, ..unchanged_settings(namespace(space)) };
            self.approve(ProposedChange::Settings(settings)).unwrap();
        }
        self.scan();
    }

    fn set_defaults(&mut self, of: steps::Purpose, own: steps::Defaults) -> Result<(), Rejection> {
        let put = Purpose {
            default_deny: own.denies == Some(true),
            regions: Vec::from_iter(own.denies_in_eu.then(|| (Region::parse("EU").unwrap(), true))),
            origin: DefaultOrigin { follows_parent: own.denies.is_none(), ..Default::default() },
            ..purpose(purpose_name(of).as_str())
        };
        match self.harness.put(put.clone()) {
            Err(Rejection::WidensAllow { .. }) => self.approve(ProposedChange::Purpose(put)),
            result => result.map(drop),
        }
    }

    pub fn query(&self, check: &Check) -> Query {
        let mut tokens = Vec::new();
        for &id in &check.ids {
            tokens.push(self.extended(check.space, id));
            tokens.extend(self.digits(check.space, &[id]));
        }
        Query {
            namespace: namespace(check.space),
            tokens,
            purpose: purpose_name(check.purpose),
            service: service("shop"),
            region: check.region.map(region_code),
        }
    }

    pub fn decide(&self, query: &Query) -> Verdict {
        self.harness.state.decide(&query.at(self.harness.now)).unwrap()
    }

    pub fn reason(&self, check: &Check) -> Reason {
        self.decide(&self.query(check)).reason
    }

    /// Raises the feature level. Each command before the last converts a batch of records.
    pub fn raise_level(&mut self, level: u32) {
        for _ in 0..MAX_BATCHES {
            self.send(Body::RaiseFeatureLevel(RaiseFeatureLevel { level })).unwrap();
            if self.harness.state.feature_level() >= level {
                return self.scan();
            }
        }
        panic!("the feature level does not reach {level}");
    }

    /// Runs the background scan that follows a change of settings, as the leader does.
    fn scan(&mut self) {
        let mut visited = BTreeSet::new();
        for _ in 0..MAX_BATCHES {
            let StateHarness { state, events, .. } = &self.harness;
            let scan = state.family_backfill();
            if scan.is_done() {
                return;
            }
            let JournalScan { scanned_to: after, scan_until: spread_until } = scan;
            let to = spread_until.min(after + SCAN_BATCH);
            let mut persons = BTreeMap::<_, Vec<_>>::new();
            for event in events.iter().filter(|event| (after + 1..=to).contains(&event.revision)) {
                if let Some((tokens, _)) = state.tokens_to_spread(event, &mut visited) {
                    persons.entry(event.namespace.clone().unwrap()).or_default().push(tokens);
                }
            }
            let persons = persons.into_iter().collect();
            self.send(Body::BackfillLinks(BackfillLinks { after, to, persons, spread_until }))
                .unwrap();
        }
        panic!("the background scan does not end");
    }

    fn inherits(&self) -> bool {
        self.harness.state.supports(Feature::Inheritance)
    }

    pub fn apply(&mut self, step: &Step) -> Outcome {
        self.harness.now += HOUR;
        let result = match *step {
            Step::ByValue(space, ref ids, action) => {
                let children = self.harness.state.children(&namespace(space));
                self.act(
                    space,
                    ids,
                    self.tokens_in(ids, action, |name| children.contains(name)),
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
            Step::SetDefaults(purpose, own) => self.set_defaults(purpose, own),
            Step::Wait(hours) => {
                self.harness.now += hours * HOUR;
                Ok(())
            }
        };
        self.scan();
        result.map_err(|rejection| rejection.reason())
    }

    /// Returns a subject token, which is extended in a child.
    fn extended(&self, space: Space, id: Id) -> SubjectToken {
        match self.harness.state.parent(&namespace(space)) {
            Some((slot, _)) => token(space, id).with_parent(slot, token(Space::Company, id).token),
            None => token(space, id),
        }
    }

    /// Returns the additional token with which checks and opt-ins look up a phone number.
    fn digits(&self, space: Space, ids: &[Id]) -> Option<SubjectToken> {
        ids.contains(&Id::Phone).then(|| SubjectToken {
            role: TokenRole::Ambiguous,
            ..self.extended(space, Id::Digits)
        })
    }

    fn tokens(&self, space: Space, ids: &[Id], action: Action) -> Vec<SubjectToken> {
        let members = ids.iter().filter(|id| **id != Id::Workspace);
        let may_link =
            self.inherits() && members.count() > 1 && !matches!(action, Action::Erase { .. });
        let with_suffix = |id: &Id| SubjectToken {
            suffix: self.digits(space, &[*id]).filter(|_| may_link).map(|digits| {
                Box::new(crate::token::Suffix {
                    calling_code: 1,
                    token: digits.token.bytes,
                    parent_token: digits.parent_token.map(|[_, _, bytes @ ..]| bytes),
                })
            }),
            ..self.extended(space, *id)
        };
        ids.iter().map(with_suffix).collect()
    }

    fn tokens_in(
        &self,
        ids: &[Id],
        action: Action,
        is_wanted: impl Fn(&Namespace) -> bool,
    ) -> TokensByNamespace {
        let tokens = |space| {
            if self.inherits() {
                self.tokens(space, ids, action)
            } else {
                ids.iter().map(|id| token(space, *id)).collect()
            }
        };
        let spaces = SPACES.into_iter().filter(|space| is_wanted(&namespace(*space)));
        spaces.map(|space| (namespace(space), tokens(space))).collect()
    }

    fn act(
        &mut self,
        space: Space,
        ids: &[Id],
        children: TokensByNamespace,
        action: Action,
    ) -> Result<(), Rejection> {
        let (request_id, now) = (self.harness.next_request_id(), self.harness.now);
        let (namespace, tokens) = (namespace(space), self.tokens(space, ids, action));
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
            evidence: Some(self.evidence.clone()),
            ..opt_out(purpose)
        };
        let with_digits = || tokens.iter().cloned().chain(self.digits(space, ids)).collect();
        let row = |purpose, ago| ImportRow::OptOut {
            tokens: tokens.clone(),
            purposes: vec![purpose_name(purpose)],
            expressed_at: time(ago),
            children: children.clone(),
            is_bounce: matches!(action, Action::Import(List::Bounces, ..))
                && self.harness.state.feature_level() >= MIN_SERVED_LEVEL,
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
                tokens: with_digits(),
                ..opt_in(purpose)
            }),
            Action::DatedOptOut(purpose, ago) => Body::SetPreference(SetPreference {
                expressed_at: time(Some(ago)),
                ..opt_out(purpose)
            }),
            Action::OptOutExcept(broad, narrow) => Body::SetPreference(SetPreference {
                denied: vec![purpose_name(broad)],
                tokens: with_digits(),
                ..opt_in(narrow)
            }),
            Action::AskToConfirm(purpose) => Body::SetPreference(SetPreference {
                signal: Signal::Unconfirmed,
                evidence: Some(self.evidence.clone()),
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
                region: None,
                may_allow: false,
            }),
            Action::Locate(region, may_allow) => Body::LinkIdentifiers(LinkIdentifiers {
                request_id,
                namespace,
                tokens,
                children,
                region: Some(region_code(region)),
                may_allow,
            }),
            Action::Signal => Body::ReportSignal(ReportSignal {
                request_id,
                namespace,
                tokens,
                signal: Signal::Gpc,
                schema_version: 0,
                service: ServiceName::none(),
                children,
                opaque_key: None,
            }),
            Action::Unlink { .. } | Action::Mark(_) => return self.unlink(space, ids, action),
            Action::Import(list, purpose, ago) => {
                self.imports
                    .push(UndoImport { namespace: namespace.clone(), import_id: request_id });
                Body::ImportChunk(ImportChunk {
                    import_id: request_id,
                    namespace,
                    schema_version: 0,
                    first_row: 0,
                    rows: vec![row(purpose, ago)],
                    list: Some(list_name(list)),
                    complete: None,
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
                related: self
                    .tokens_in(ids, action, |other| related && self.are_related(&namespace, other)),
                children: if related { Vec::new() } else { children },
                namespace,
                tokens,
                linked,
                several_accounts: self.harness.state.supports(Feature::Inheritance),
                ..self.harness.erasure(&[])
            }),
        };
        self.send(body)
    }

    fn unlink(&mut self, space: Space, ids: &[Id], action: Action) -> Result<(), Rejection> {
        let mut unlink =
            Unlink::new(namespace(space), ids.iter().map(|id| token(space, *id)).collect());
        match action {
            Action::Unlink { keep_opt_outs, together } if self.inherits() => {
                (unlink.keep_opt_outs, unlink.together) = (keep_opt_outs, together);
            }
            Action::Mark(_) if !self.harness.state.supports(Feature::Marks) => return Ok(()),
            Action::Mark(mark) => unlink.mark = Some(mark),
            _ => {}
        }
        if self.harness.state.feature_level() == FEATURE_LEVEL {
            unlink.shared = self.harness.state.connectors(&unlink);
        }
        self.approve(ProposedChange::Unlink(unlink))
    }

    fn are_related(&self, one: &Namespace, other: &Namespace) -> bool {
        let root = |name: &Namespace| {
            self.harness.state.parent(name).map_or(name.clone(), |(_, parent)| parent)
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
            settings: NamespaceSettings {
                gpc_purposes: names(&["marketing"]),
                parent: Some(Parent::parse(parent).unwrap()),
                ..unchanged_settings(namespace(space))
            },
        };
        let change = ProposedChange::Settings(configure.settings.clone());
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
                    && event.list.as_ref().is_some_and(|source| source.name == list)
            });
            let tokens = rows.flat_map(Event::named_tokens).cloned().collect();
            self.send(Body::CleanUpUndone(CleanUpUndone { namespace, list, tokens, after, to }))?;
        }
        Ok(())
    }
}
