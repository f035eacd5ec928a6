//! Collects input for the invariant checkers from the cluster: purposes and subject tokens before
//! the run, state hashes during the run, and journals at the end.

use refrain::proto::v1::{
    GetTokensRequest, ListPurposesRequest, Member, StatusResponse, identifier::Form,
    preference_service_client::PreferenceServiceClient,
    registry_service_client::RegistryServiceClient,
};
use test_support::{
    channel, eventually,
    invariants::history::Rule,
    workload::{
        calls::{identifiers, member_states},
        requests::SUBJECTS,
    },
};

use crate::clients::{BURST_SUBJECTS, burst_subject, subject};
use crate::harness::Harness;
use crate::record::Phase;
use crate::watchers::journal;

impl Harness {
    /// Loads the registered purposes and the tokens of the initial subjects.
    pub(crate) async fn load_metadata(&self) {
        let purposes = RegistryServiceClient::new(channel(&self.node(0).client).unwrap())
            .list_purposes(ListPurposesRequest {})
            .await
            .unwrap();
        for purpose in purposes.into_inner().purposes {
            let rule = match (purpose.essential, purpose.default_deny) {
                (true, _) => Rule::Essential,
                (_, Some(true)) => Rule::DefaultDeny,
                _ => Rule::DefaultAllow,
            };
            self.record.lock().history.rules.insert(purpose.name, rule);
        }
        let burst: Vec<String> = (0..BURST_SUBJECTS).map(burst_subject).collect();
        self.load_tokens(&burst).await;
        self.generation(0).await;
    }

    /// Switches the clients to a fresh set of subjects, identified by `generation`.
    pub async fn generation(&self, generation: usize) {
        let subjects: Vec<String> =
            (0..SUBJECTS).map(|number| subject(generation, number)).collect();
        self.load_tokens(&subjects).await;
        self.record.lock().generation = generation;
    }

    /// Records the subject token of each of `subjects`.
    async fn load_tokens(&self, subjects: &[String]) {
        for subjects in subjects.chunks(16) {
            let request = GetTokensRequest {
                identifiers: identifiers(subjects),
                ..GetTokensRequest::default()
            };
            let tokens = eventually("GetTokens succeeds", || async {
                let slot = self.members()[0];
                PreferenceServiceClient::new(channel(&self.node(slot).client)?)
                    .get_tokens(request.clone())
                    .await
                    .ok()
            })
            .await;
            let mut record = self.record.lock();
            for (subject, token) in subjects.iter().zip(tokens.into_inner().tokens) {
                let Some(Form::Token(token)) = token.form else {
                    panic!("no token for {subject}");
                };
                record.subjects.insert(token, subject.clone());
            }
        }
    }

    /// Records the revisions, state hashes and journal roots in a status response.
    pub(crate) fn record_status(&self, status: &StatusResponse) {
        for alarm in &status.alarms {
            // No injected fault should cause the nodes' states to diverge, so this alarm always
            // fails the test.
            assert!(!alarm.contains("DIFFERS"), "{alarm}");
        }
        let mut record = self.record.lock();
        for member in status.members.iter().filter(|member| member.reachable) {
            let Some(node) = self.peers.iter().position(|peer| *peer == member.peer_address) else {
                panic!("unknown peer address {}", member.peer_address);
            };
            record.observe_revision(Some(member.revision));
            record.history.states.extend(member_states(node, member));
        }
    }

    /// Waits until all members reach the highest observed revision, then records their states and
    /// journals.
    pub async fn collect(&mut self) {
        let members = self.members();
        eventually("all members reach the same revision", || async {
            let status = self.status(members[0]).await?;
            let mut record = self.record.lock();
            let goal = record.goal;
            let equal = |member: &Member| {
                member.reachable && member.revision == goal && member.journal_events == goal
            };
            let all = status.members.len() == members.len() && status.members.iter().all(equal);
            // Switch to the `Collecting` phase while still holding the lock. In that phase, the
            // target revision (`goal`) no longer advances, and later revisions are not checked.
            all.then(|| record.phase = Phase::Collecting)
        })
        .await;
        let goal = self.record.lock().goal;
        for member in members {
            let journal = eventually("the member's journal is read", || async {
                journal(member, goal, &self.record).await.ok()
            })
            .await;
            self.record.lock().history.journals.push(journal);
        }
    }
}
