//! Checks invariant I11 for a person with several identifiers: once an opt-out is acknowledged, the
//! purpose is denied for every identifier.
//!
//! No other client writes this person's preferences, so the expected result is known without
//! reading the journal or modeling the decision rules.

use std::time::Duration;

use rand::{RngExt as _, rngs::StdRng};
use refrain::proto::v1::{
    CheckRequest, Decision, Identifier, SetOptInRequest, SetOptOutRequest,
    decision_service_client::DecisionServiceClient, identifier::Form,
    preference_service_client::PreferenceServiceClient,
    registry_service_client::RegistryServiceClient,
};
use test_support::{
    builders::{evidence, new_namespace, with_deadline},
    invariants::history::Outcome,
    workload::calls,
};
use tokio::time::sleep;
use tonic::{Status, transport::Channel};

use crate::record::{Phase, SharedRecord};
use crate::world::{channel, request_id};

/// A separate namespace, so that the history checker ignores this person's events.
pub const NAMESPACE: &str = "person";
/// The person's identifiers, as type and value.
const IDENTIFIERS: [(&str, &str); 3] =
    [("email", "ada@example.com"), ("phone", "+15550100"), ("account", "4711")];
/// The purposes to opt out of, each paired with its parent. A purpose without a parent is paired
/// with itself.
const PURPOSES: [(&str, &str); 3] = [
    ("marketing.email", "marketing"),
    ("advertising.targeted", "advertising"),
    ("analytics", "analytics"),
];
const DEADLINE: Duration = Duration::from_secs(1);

pub struct Person {
    nodes: usize,
    record: SharedRecord,
    random: StdRng,
    /// For each purpose, whether the latest acknowledged write is an opt-out, or `None` if the
    /// expected state is unknown.
    ///
    /// The state becomes unknown when an opt-in has an unknown outcome. Even a later opt-out does
    /// not resolve this, because clock skew could make the opt-in appear to be the newer write.
    opted_out: [Option<bool>; PURPOSES.len()],
}

impl Person {
    pub fn new(nodes: usize, record: SharedRecord, random: StdRng) -> Self {
        Self { nodes, record, random, opted_out: [Some(false); PURPOSES.len()] }
    }

    /// Sends random requests until fault injection ends.
    pub async fn run(mut self) {
        let mut known = false;
        loop {
            sleep(Duration::from_millis(self.random.random_range(0..120))).await;
            let phase = self.record.borrow().phase;
            match phase {
                Phase::Forming => {}
                Phase::Faults if !known => known = self.link_identifiers().await.is_some(),
                Phase::Faults => self.step().await,
                Phase::Healing | Phase::Collecting | Phase::Done => return,
            }
        }
    }

    /// Links all of the person's identifiers by including them in a single opt-out request for an
    /// unrelated purpose.
    async fn link_identifiers(&mut self) -> Option<()> {
        let add = new_namespace(NAMESPACE);
        let mut registry = RegistryServiceClient::new(self.random_channel());
        registry.add_namespace(with_deadline(add, DEADLINE)).await.ok()?;
        self.opt_out(&[0, 1, 2], "sale").await
    }

    async fn step(&mut self) {
        let purpose_index = self.random.random_range(0..PURPOSES.len());
        let identifier_index = self.random.random_range(0..IDENTIFIERS.len());
        match self.random.random_range(0..100) {
            0..20 => {
                if self.opt_out(&[identifier_index], PURPOSES[purpose_index].0).await.is_some() {
                    self.opted_out[purpose_index] = self.opted_out[purpose_index].map(|_| true);
                }
            }
            20..26 => {
                let opted_out = self.opted_out[purpose_index].take();
                self.opted_out[purpose_index] = match self.opt_in(PURPOSES[purpose_index].0).await {
                    Ok(()) => opted_out.map(|_| false),
                    Err(status) if calls::error_outcome(&status) == Outcome::Failed => opted_out,
                    Err(_) => None,
                };
            }
            _ => self.check(purpose_index, identifier_index).await,
        }
    }

    async fn opt_out(&mut self, indexes: &[usize], purpose: &str) -> Option<()> {
        let request = SetOptOutRequest {
            request_id: self.id(),
            namespace: NAMESPACE.to_owned(),
            identifiers: indexes.iter().map(|index| identifier(*index)).collect(),
            purposes: vec![purpose.to_owned()],
            ..SetOptOutRequest::default()
        };
        let mut client = PreferenceServiceClient::new(self.random_channel());
        let done = client.set_opt_out(with_deadline(request, DEADLINE)).await;
        done.ok().map(drop)
    }

    async fn opt_in(&mut self, purpose: &str) -> Result<(), Status> {
        let request = SetOptInRequest {
            request_id: self.id(),
            namespace: NAMESPACE.to_owned(),
            identifiers: (0..IDENTIFIERS.len()).map(identifier).collect(),
            purposes: vec![purpose.to_owned()],
            evidence: Some(evidence("the person agreed")),
            ..SetOptInRequest::default()
        };
        let mut client = PreferenceServiceClient::new(self.random_channel());
        client.set_opt_in(with_deadline(request, DEADLINE)).await.map(drop)
    }

    /// Checks a purpose or its parent using a single identifier, and asserts that an acknowledged
    /// opt-out is honored.
    async fn check(&mut self, purpose_index: usize, identifier_index: usize) {
        let (child, parent) = PURPOSES[purpose_index];
        let purpose = if self.random.random_bool(0.5) { child } else { parent };
        let request = CheckRequest {
            namespace: NAMESPACE.to_owned(),
            identifiers: vec![identifier(identifier_index)],
            purpose: purpose.to_owned(),
            ..CheckRequest::default()
        };
        let mut client = DecisionServiceClient::new(self.random_channel());
        let result = client.check(with_deadline(request, DEADLINE)).await;
        let allowed = result.is_ok_and(|response| response.get_ref().decision() == Decision::Allow);
        self.record
            .borrow_mut()
            .note(format_args!("person check for {purpose}: allowed={allowed}"));
        assert!(
            !allowed || self.opted_out[purpose_index] != Some(true),
            "I11 is violated: {purpose} is allowed for the {} identifier after an opt-out of \
             {child}",
            IDENTIFIERS[identifier_index].0
        );
    }

    fn id(&mut self) -> String {
        request_id(&mut self.random, turmoil::sim_elapsed().unwrap_or_default())
    }

    fn random_channel(&mut self) -> Channel {
        channel(self.random.random_range(0..self.nodes))
    }
}

fn identifier(identifier_index: usize) -> Identifier {
    let (kind, value) = IDENTIFIERS[identifier_index];
    Identifier { r#type: kind.to_owned(), form: Some(Form::Value(value.to_owned())) }
}
