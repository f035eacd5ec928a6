//! Shared test fixtures: builders for domain values, and a harness that applies commands one at a
//! time.

#![allow(
    clippy::new_without_default,
    clippy::unwrap_used,
    clippy::wildcard_imports,
    reason = "test code"
)]

use super::*;

/// The initial time of every test cluster, in Unix milliseconds.
pub const START: u64 = 1_700_000_000_000;

/// One day in milliseconds.
pub const DAY: u64 = 86_400_000;

pub fn subject(n: u8) -> SubjectToken {
    SubjectToken::new(
        IdentifierType::parse("email").unwrap(),
        Token { generation: 1, bytes: [n; 16] },
    )
}

pub fn subjects(numbers: &[u8]) -> Vec<SubjectToken> {
    numbers.iter().map(|n| subject(*n)).collect()
}

pub fn name(text: &str) -> PurposeName {
    PurposeName::parse(text).unwrap()
}

pub fn names(texts: &[&str]) -> Vec<PurposeName> {
    texts.iter().map(|text| name(text)).collect()
}

pub fn purpose(text: &str) -> Purpose {
    Purpose {
        name: name(text),
        description: String::new(),
        default_deny: false,
        essential: false,
        schema_version: 0,
        also_denied_by: Vec::new(),
        since: 0,
        since_at: Millis(0),
        former_names: Vec::new(),
        removed: false,
        regions: Vec::new(),
        consent_text: String::new(),
        consent_since: 0,
        earlier_texts: Vec::new(),
        origin: crate::DefaultOrigin::default(),
        deciding_type: None,
    }
}

/// Returns an update that changes no setting.
pub fn unchanged_settings(namespace: Namespace) -> NamespaceSettings {
    NamespaceSettings {
        namespace,
        gpc_purposes: Vec::new(),
        linked_types: Vec::new(),
        ask_again_after_days: None,
        parent: None,
        phone_country: None,
        types: TypeSettings::default(),
        family_purposes: FamilyPurposes::default(),
        devices_inherit: None,
    }
}

pub fn principal() -> Principal {
    Principal::parse("tester").unwrap()
}

pub fn evidence(statement: &str) -> SealedEvidence {
    let evidence = Evidence { statement: statement.to_owned(), ..Evidence::default() };
    sealer().seal(&evidence, &[2; SEALING_RANDOM_BYTES]).unwrap()
}

/// Returns the wrapping key that [`evidence`] seals with.
pub fn sealer() -> Sealer {
    SealingKey::new(&[1; 32]).sealer(0xFEED, &[3; 32])
}

pub fn request_id(at: u64, n: u64) -> RequestId {
    let mut random = [0; 10];
    random[2..].copy_from_slice(&n.to_be_bytes());
    RequestId::new(Millis(at), random)
}

/// Returns the built-in purposes of a cluster created at `feature_level`.
pub fn initial_purposes(feature_level: u32) -> Vec<Purpose> {
    let mut purposes = default_purposes();
    // `advertising.contextual` was added at level 3. Omit it at lower levels so that existing
    // golden data still matches.
    purposes.retain(|purpose| feature_level > 2 || purpose.name != name("advertising.contextual"));
    if feature_level < Feature::DecidingTypes.level() {
        for purpose in &mut purposes {
            purpose.deciding_type = None;
        }
    }
    purposes
}

/// Returns the command that creates a cluster at `feature_level`.
pub fn create_command(feature_level: u32) -> Body {
    Body::Create(Create {
        feature_level,
        purposes: initial_purposes(feature_level),
        ..Create::new([7; 16], KeyFingerprint([8; 16]))
    })
}

/// Returns a command that records a membership change for `node_id`.
pub fn membership(node_id: u64, change: MembershipChange) -> RecordMembership {
    RecordMembership {
        node_id,
        peer_address: PeerAddress::sanitize(&format!("node-{node_id}:7401")),
        change,
    }
}

/// A test harness that drives a `State` with a manual clock and collects the resulting events.
#[derive(Clone)]
pub struct StateHarness {
    pub state: State,
    pub now: u64,
    pub events: Vec<Event>,
    /// A counter that makes generated IDs unique.
    pub commands: u64,
    /// An offset in milliseconds that is added to the timestamp of each request ID. With a positive
    /// offset, each request appears to have been created after the previous request completed.
    pub request_id_offset_ms: u64,
    /// If `Some`, collects the applied commands.
    pub log: Option<Vec<Command>>,
}

impl StateHarness {
    /// Returns a harness whose cluster has not been created yet.
    pub fn empty() -> Self {
        Self {
            state: State::default(),
            now: START,
            events: Vec::new(),
            commands: 0,
            request_id_offset_ms: 0,
            log: None,
        }
    }

    /// Returns a new cluster at the latest feature level.
    pub fn new() -> Self {
        let mut harness = Self::at_level(FEATURE_LEVEL);
        harness.request_id_offset_ms = 1;
        harness
    }

    /// Returns a new cluster at feature level 2. At this level, an opt-out does not extend to
    /// linked identifiers or related purposes.
    pub fn at_level_2() -> Self {
        let mut harness = Self::at_level(2);
        harness.request_id_offset_ms = 1;
        harness
    }

    /// Returns a new cluster at `feature_level`.
    pub fn at_level(feature_level: u32) -> Self {
        let mut harness = Self::empty();
        harness.send(create_command(feature_level)).unwrap();
        harness
    }

    pub fn next_request_id(&mut self) -> RequestId {
        self.commands += 1;
        request_id(self.now + self.request_id_offset_ms, self.commands)
    }

    pub fn command(&mut self, body: Body) -> Command {
        self.commands += 1;
        let mut random = [0; 10];
        random[2..].copy_from_slice(&self.commands.to_be_bytes());
        Proposal { principal: principal(), body }
            .into_command(Millis(self.now), EventId::new(Millis(self.now), random))
    }

    pub fn apply(&mut self, command: &Command) -> Reply {
        if let Some(log) = &mut self.log {
            log.push(command.clone());
        }
        let applied = self.state.apply(command);
        self.events.extend(applied.events.into_iter().map(|(event, _)| event));
        applied.reply
    }

    pub fn send(&mut self, body: Body) -> Reply {
        let command = self.command(body);
        self.apply(&command)
    }

    pub fn preference(
        &mut self,
        change: Change,
        numbers: &[u8],
        purposes: &[&str],
    ) -> SetPreference {
        let (opt_out, opt_in) = match change {
            Change::OptOut => (names(purposes), Vec::new()),
            Change::OptIn => (Vec::new(), names(purposes)),
        };
        SetPreference {
            opt_in,
            evidence: (change == Change::OptIn).then(|| evidence("ticked the box")),
            ..SetPreference::new_opt_out(
                self.next_request_id(),
                Namespace::default_namespace(),
                subjects(numbers),
                opt_out,
                Signal::User,
            )
        }
    }

    pub fn set(&mut self, change: Change, numbers: &[u8], purposes: &[&str]) -> Reply {
        let set = self.preference(change, numbers, purposes);
        self.send(Body::SetPreference(set))
    }

    pub fn opt_out(&mut self, numbers: &[u8], purposes: &[&str]) -> Reply {
        self.set(Change::OptOut, numbers, purposes)
    }

    pub fn opt_in(&mut self, numbers: &[u8], purposes: &[&str]) -> Reply {
        self.set(Change::OptIn, numbers, purposes)
    }

    pub fn erasure(&mut self, numbers: &[u8]) -> crate::ErasePerson {
        crate::ErasePerson {
            request_id: self.next_request_id(),
            namespace: Namespace::default_namespace(),
            tokens: subjects(numbers),
            linked: false,
            related: Vec::new(),
            children: Vec::new(),
            scope_digest: 0,
            counts: None,
            other_identifiers: 0,
            several_accounts: false,
            whole_person: false,
        }
    }

    pub fn erase(&mut self, numbers: &[u8]) -> Reply {
        let erase = self.erasure(numbers);
        self.send(Body::ErasePerson(erase))
    }

    pub fn put(&mut self, purpose: Purpose) -> Reply {
        let request_id = self.next_request_id();
        self.send(Body::PutPurpose(PutPurpose { request_id, purpose }))
    }

    pub fn add_namespace(&mut self, text: &str) -> Reply {
        let request_id = self.next_request_id();
        self.send(Body::AddNamespace(AddNamespace {
            request_id,
            namespace: Namespace::parse(text).unwrap(),
        }))
    }

    /// Records opt-outs for some purposes and opt-ins for others in a single request.
    pub fn opt_out_and_in(&mut self, numbers: &[u8], out: &[&str], into: &[&str]) -> Reply {
        let mut set = self.preference(Change::OptIn, numbers, into);
        set.denied = names(out);
        self.send(Body::SetPreference(set))
    }

    /// Reports a Global Privacy Control signal.
    pub fn gpc(&mut self, numbers: &[u8]) -> Reply {
        let request_id = self.next_request_id();
        self.send(Body::ReportSignal(ReportSignal {
            request_id,
            namespace: Namespace::default_namespace(),
            tokens: subjects(numbers),
            signal: Signal::Gpc,
            schema_version: 0,
            service: ServiceName::none(),
            children: Vec::new(),
            opaque_key: None,
        }))
    }

    /// Sends a command as the principal `caller`.
    pub fn send_as(&mut self, caller: &str, body: Body) -> Reply {
        let mut command = self.command(body);
        command.principal = Principal::parse(caller).unwrap();
        self.apply(&command)
    }

    pub fn propose(&mut self, caller: &str, change: ProposedChange) -> Reply {
        let request_id = self.next_request_id();
        let body = Body::Propose(Propose {
            request_id,
            change,
            max_minutes: 60,
            credential: None,
            reason: String::new(),
        });
        self.send_as(caller, body)
    }

    pub fn approve(&mut self, caller: &str, change_id: EventId, kind: ChangeKind) -> Reply {
        let request_id = self.next_request_id();
        let body = Body::Approve(Approve {
            request_id,
            change_id,
            kind,
            max_minutes: None,
            credential: None,
        });
        self.send_as(caller, body)
    }

    pub fn withdraw(&mut self, caller: &str, change_id: EventId, kind: ChangeKind) -> Reply {
        let request_id = self.next_request_id();
        let body = Body::Withdraw(Withdraw { request_id, change_id, kind });
        self.send_as(caller, body)
    }

    /// Runs a check as the service `shop`, at the time of the latest applied command.
    pub fn decide(&self, numbers: &[u8], purpose: &str) -> Result<Verdict, Rejection> {
        decide(&self.state, "default", &subjects(numbers), purpose)
    }

    pub fn verdict(&self, numbers: &[u8], purpose: &str) -> Verdict {
        self.decide(numbers, purpose).unwrap()
    }

    pub fn reason(&self, numbers: &[u8], purpose: &str) -> Reason {
        self.verdict(numbers, purpose).reason
    }
}

/// Round-trips a state through a snapshot.
pub fn restored(state: &State) -> State {
    State::from_chunks(state.chunks().map(Ok::<_, ()>)).unwrap()
}

/// Runs a point-in-time restore to revision `until`. Returns the restored state and the events that
/// were added to preserve later restrictions, such as opt-outs.
pub fn rewound(original: &StateHarness, until: usize) -> Result<(State, Vec<Event>), Rejection> {
    let (earlier, later) = original.events.split_at(until);
    let mut state = State::default();
    for event in earlier {
        state.fold_from_backup(event)?;
    }
    state.complete_from(&original.state, false);
    let (mut rewind, mut carried) = (Rewind::new(state, false), Vec::new());
    for event in later {
        carried.extend(rewind.replay(event.clone())?);
    }
    let (state, last) = rewind.finish(EventId::new(Millis(original.now), [4; 10]))?;
    Ok((state, [carried, last].concat()))
}

/// Sets the request's opt-in purposes to `purposes`. If the request has no opt-ins, sets its
/// opt-out purposes instead.
pub fn set_purposes(set: &mut SetPreference, purposes: Vec<PurposeName>) {
    if set.opt_in.is_empty() {
        set.denied = purposes;
    } else {
        set.opt_in = purposes;
    }
}

/// Evaluates a check from the service `shop` against `state`. The timestamp of the last applied
/// command is used as the current time.
pub fn decide(
    state: &State,
    namespace: &str,
    tokens: &[SubjectToken],
    purpose: &str,
) -> Result<Verdict, Rejection> {
    state.decide(&DecisionQuery {
        namespace: &Namespace::parse(namespace).unwrap(),
        tokens,
        purpose: &name(purpose),
        service: &service("shop"),
        schema_version: 0,
        min_revision: 0,
        at: state.log_time(),
        region: None,
    })
}

pub fn service(text: &str) -> ServiceName {
    ServiceName::parse(text).unwrap()
}

/// Returns override terms for the service `shop` that expire after `minutes`.
pub fn terms(now: u64, minutes: u64, purposes: &[&str]) -> OverrideTerms {
    OverrideTerms {
        namespace: Namespace::default_namespace(),
        purposes: names(purposes),
        services: vec![service("shop")],
        subject: None,
        reason: "A recall.".to_owned(),
        expires_at: Millis(now + minutes * 60_000),
    }
}

/// Returns the event ID of a registry or override outcome. Panics if the reply has no such event.
pub fn registry_event_id(reply: &Reply) -> EventId {
    match reply {
        Ok(CommandOutcome::Registry { event_id: Some(id), .. }) => *id,
        other => panic!("expected a registry change, got {other:?}"),
    }
}

/// Returns the event ID, revision and `changed` flag of a preference outcome.
pub fn preference_outcome(reply: &Reply) -> (EventId, Revision, bool) {
    match reply {
        Ok(
            CommandOutcome::Preference(outcome) | CommandOutcome::Signal { recorded: outcome, .. },
        ) => (outcome.event_id, outcome.revision, outcome.changed),
        other => panic!("expected a preference outcome, got {other:?}"),
    }
}

/// Returns the reason code of a rejection. Panics if the command succeeded.
pub fn rejection_reason(reply: &Reply) -> &'static str {
    match reply {
        Err(rejection) => rejection.reason(),
        Ok(outcome) => panic!("expected a rejection, got {outcome:?}"),
    }
}

/// Returns anomaly settings that trigger at `threshold` occurrences.
pub fn thresholds(threshold: u32) -> AnomalySettings {
    AnomalySettings {
        subject_changes: threshold,
        subject_turns: threshold,
        caller_changes: threshold,
        repeats: threshold,
        import_factor: threshold,
        import_rows: 2,
        ..DEFAULT_ANOMALY_SETTINGS
    }
}

/// Returns a report with one group of `AfterOptOut` violations.
pub fn violation_report(node_id: u64, number: u64) -> ReportViolations {
    ReportViolations {
        node_id,
        start: 7,
        number,
        judged: vec![(ServiceName::parse("mailer").unwrap(), 10)],
        found: vec![Violations {
            namespace: Namespace::default_namespace(),
            service: ServiceName::parse("mailer").unwrap(),
            purpose: name("sale"),
            kind: ViolationKind::AfterOptOut,
            count: 3,
            first_at: Millis(START + 10),
            last_at: Millis(START + 20),
            samples: vec![Sample {
                token: subject(1),
                at: Millis(START + 10),
                opt_out: Some(EventId::new(Millis(START), [3; 10])),
            }],
            reported_by: Principal::parse("reporter").unwrap(),
        }],
    }
}

/// Returns the event payload that turns a restored state into a new cluster.
pub fn restored_payload() -> Restored {
    Restored {
        cluster_id: [9; 16],
        former: [7; 16],
        until: 1,
        founder: membership(0xF00D, MembershipChange::Voter).member().unwrap(),
    }
}
