//! The checks that a gate answers itself.

use super::*;

/// A gate that subscribes to all purposes in `solo`.
struct Gate {
    subscription: Subscription,
    change_log: ChangeLog,
    replica: PartialReplica,
    index: u64,
}

impl Gate {
    fn register(family: &mut Family) -> Self {
        let subscription = Subscription { namespaces: vec![ns("solo")], purposes: names(&["*"]) };
        let mut change_log = ChangeLog::default();
        let register = ChangeGates { register: Some(1), ..Default::default() };
        let command = family.0.command(Body::ChangeGates(register));
        change_log.record(family.0.state.apply_at(1, &[command]).1);
        let position = change_log.last_position().unwrap();
        let pieces: Vec<_> = family.0.state.gate_snapshot(&subscription, 1_000, position).collect();
        let mut replica = PartialReplica::new(subscription.clone(), pieces[0].rows, 1_000);
        for piece in pieces {
            replica.apply(piece.changes.unwrap()).unwrap();
        }
        Self { subscription, change_log, replica, index: 1 }
    }

    /// Runs a step on the cluster, and applies its changes to the replica.
    fn follow(&mut self, family: &mut Family, step: impl FnOnce(&mut Family)) {
        let mut state = family.0.state.clone();
        family.0.log = Some(Vec::new());
        step(family);
        self.index += 1;
        // A node applies an entry in slices.
        let log = family.0.log.take().unwrap();
        let slices = log.chunks(1).filter_map(|slice| state.apply_at(self.index, slice).1);
        self.change_log.record(slices.reduce(|mut delta, next| {
            delta.extend(next);
            delta
        }));
        let position = self.replica.position().unwrap();
        let changes = self.change_log.changes_since(&state, &self.subscription, position);
        self.replica.apply(changes.unwrap()).unwrap();
    }

    /// Returns the reason of a local decision, which must be the node's.
    fn reason(&self, family: &Family, who: &str, purpose: &str) -> Option<Reason> {
        let verdict = self.replica.decide(&DecisionQuery {
            namespace: &ns("solo"),
            tokens: &family.tokens("solo", who),
            purpose: &name(purpose),
            service: &service("shop"),
            schema_version: 0,
            min_revision: 0,
            at: Millis(family.0.now),
            region: None,
        })?;
        assert_eq!(verdict.reason, family.reason("solo", who, purpose), "{who}");
        Some(verdict.reason)
    }
}

#[test]
fn gate_forwards_until_the_scan_ends() {
    let mut family = Family::new();
    assert!(family.link("solo", "bob d:tv"));
    family.out("solo", "bob");
    family.scan();
    let mut gate = Gate::register(&mut family);
    let reasons =
        |gate: &Gate, family: &Family| ["d:tv", "cy"].map(|who| gate.reason(family, who, EMAIL));
    assert_eq!(reasons(&gate, &family), [Some(Reason::DefaultAllow); 2]);
    gate.follow(&mut family, |family| family.add_gpc_purpose(EMAIL));
    for batch in family.scan_batches() {
        assert_eq!(reasons(&gate, &family), [None; 2]);
        gate.follow(&mut family, |family| assert!(family.send(batch).is_ok()));
    }
    assert_eq!(reasons(&gate, &family), [Some(Reason::OptedOut), Some(Reason::DefaultAllow)]);
}

#[test]
fn gate_decides_whole_customer_records_locally() {
    let mut family = Family::new();
    family.scan();
    let mut gate = Gate::register(&mut family);
    gate.follow(&mut family, |family| assert!(family.link("solo", ADA)));
    assert_eq!(gate.reason(&family, ADA, EMAIL), Some(Reason::DefaultAllow));
    for (change, who, purpose, reason) in [
        (OptIn, ADA, EMAIL, Reason::OptedIn),
        (OptOut, "ada@", EMAIL, Reason::OptedOut),
        (OptIn, "ada@", EMAIL, Reason::OptedIn),
        (OptOut, "ada", EMAIL, Reason::OptedOut),
        (OptIn, ADA, EMAIL, Reason::OptedIn),
        (OptOut, NUMBER, SMS, Reason::OptedOut),
        (OptIn, ADA, SMS, Reason::OptedIn),
    ] {
        gate.follow(&mut family, |family| {
            assert!(family.set(change, "solo", who, purpose).changed);
        });
        assert_eq!(gate.reason(&family, ADA, purpose), Some(reason), "{change:?} by {who}");
    }
}
