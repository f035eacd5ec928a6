//! The simulated cluster operator. It forms the cluster, performs the actions that the fault
//! injector requests, and collects the final state.

use std::time::Duration;

use refrain::proto::v1::{
    AddRequest, GetTokensRequest, InitRequest, ListJournalKeysRequest, ListPurposesRequest, Member,
    RemoveRequest, StatusRequest, StatusResponse, TransferLeaderRequest,
    cluster_service_client::ClusterServiceClient, identifier::Form,
    journal_service_client::JournalServiceClient,
    preference_service_client::PreferenceServiceClient,
    registry_service_client::RegistryServiceClient,
};
use test_support::{
    invariants::history::{Node, Rule},
    workload::{
        calls::{self, identifiers, member_states},
        requests::SUBJECTS,
    },
};
use tokio::time::{Instant, sleep, timeout};
use tonic::{Request, Status, transport::Channel};

use crate::record::{OperatorAction, Phase, SharedRecord};
use crate::watchers::{journal, recorded_members};
use crate::world::{PEER_PORT, channel, name};

/// Time within which every member must serve requests after the faults end (invariant I10).
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(10);
/// Timeout for one operator action.
const ACTION_TIMEOUT: Duration = Duration::from_secs(4);

pub struct Operator {
    nodes: usize,
    /// Number of hosts that form the initial cluster.
    members: usize,
    record: SharedRecord,
}

/// Retries `attempt` until it returns `Some`. Panics after `within` of simulated time.
pub async fn wait_until<T, F: Future<Output = Option<T>>>(
    condition: &str,
    within: Duration,
    mut attempt: impl FnMut() -> F,
) -> T {
    let give_up = Instant::now() + within;
    loop {
        if let Some(done) = attempt().await {
            return done;
        }
        assert!(Instant::now() < give_up, "timed out after {within:?}: {condition}");
        sleep(Duration::from_millis(50)).await;
    }
}

/// Parses the host index from a peer address.
pub fn host(address: &str) -> Option<Node> {
    address.split(':').next()?.strip_prefix("node-")?.parse().ok()
}

/// Returns the ID of the member that runs on a host.
pub fn member_on(status: &StatusResponse, node: Node) -> Option<String> {
    let on_host = |member: &&Member| host(&member.peer_address) == Some(node);
    Some(status.members.iter().find(on_host)?.node_id.clone())
}

/// Returns the leader's host.
pub fn leader_host(status: &StatusResponse) -> Option<Node> {
    let is_leader = |member: &&Member| member.node_id == status.leader_id;
    host(&status.members.iter().find(is_leader)?.peer_address)
}

/// Fetches the cluster status from a node.
pub async fn status(channel: Channel, deadline: Duration) -> Result<StatusResponse, Status> {
    let mut request = Request::new(StatusRequest {});
    request.set_timeout(deadline);
    let status = ClusterServiceClient::new(channel).status(request).await?;
    Ok(status.into_inner())
}

/// Forms a cluster of nodes `0..members` and waits until all of them serve requests.
pub async fn form(members: usize) {
    let minute = Duration::from_secs(60);
    wait_until("a cluster is formed", minute, || async {
        let mut cluster = ClusterServiceClient::new(channel(0));
        cluster.init(InitRequest {}).await.ok()
    })
    .await;
    for node in 1..members {
        wait_until("a node is added", minute, || add(0, node)).await;
    }
    for node in 0..members {
        wait_until("a node serves requests", minute, || serves(node)).await;
    }
    // Each member of a larger cluster registers a key on its own, which adds log entries.
    for node in (0..members).filter(|_| members > 1) {
        wait_until("every member has a journal key", minute, || async {
            let mut journal = JournalServiceClient::new(channel(node));
            let listed = journal.list_journal_keys(ListJournalKeysRequest {}).await;
            (listed.ok()?.into_inner().keys.len() >= members).then_some(())
        })
        .await;
    }
}

/// Adds `node` to the cluster and waits until it is a voter. The request is sent to the node
/// `through`.
pub async fn add(through: Node, node: Node) -> Option<()> {
    let request =
        AddRequest { peer_address: format!("{}:{PEER_PORT}", name(node)), learner: false };
    let mut cluster = ClusterServiceClient::new(channel(through));
    let mut progress = cluster.add(request).await.ok()?.into_inner();
    let mut done = false;
    while let Some(step) = progress.message().await.ok()? {
        done = step.done;
    }
    done.then_some(())
}

/// Removes a member. The request is sent to the node `through`.
pub async fn remove(through: Node, node_id: &str, force: bool) -> Option<()> {
    let request = RemoveRequest { node_id: node_id.to_owned(), force };
    let mut cluster = ClusterServiceClient::new(channel(through));
    cluster.remove(request).await.ok().map(drop)
}

async fn serves(node: Node) -> Option<()> {
    let second = Duration::from_secs(1);
    let subject = ["s0".to_owned()];
    let checked = calls::check(channel(node), second, &subject, "analytics").await;
    checked.ok().map(drop)
}

impl Operator {
    /// Creates an operator for hosts `0..nodes`, of which `0..members` form the cluster.
    pub fn new(nodes: usize, members: usize, record: SharedRecord) -> Self {
        Self { nodes, members, record }
    }

    /// Runs all phases, from forming the cluster to collecting the journals.
    pub async fn run(self) {
        form(self.members).await;
        self.load_rules_and_subjects().await;
        self.record.borrow_mut().phase = Phase::Faults;
        let mut last_poll = Instant::now();
        while self.record.borrow().phase == Phase::Faults {
            let action = self.record.borrow_mut().pending_actions.pop_front();
            if let Some(action) = action {
                let done = timeout(ACTION_TIMEOUT, self.perform(&action)).await == Ok(Some(()));
                let mut record = self.record.borrow_mut();
                record.note(format_args!("operator action {action:?}, confirmed: {done}"));
                record.finished_actions.push((action, done));
            } else if last_poll.elapsed() > Duration::from_secs(1) {
                last_poll = Instant::now();
                self.poll_status().await;
            }
            sleep(Duration::from_millis(20)).await;
        }
        let healed = Instant::now();
        let named = wait_until(
            "I10 is violated: the healed cluster must report its members",
            RECOVERY_TIMEOUT,
            || async {
                for node in 0..self.nodes {
                    // Trust only the leader's member list, because a removed node may still list
                    // itself as a member.
                    let Ok(status) = status(channel(node), Duration::from_secs(1)).await else {
                        continue;
                    };
                    let members = self.record_status(&status);
                    if status.answered_by == status.leader_id && members.is_some() {
                        return members;
                    }
                }
                None
            },
        )
        .await;
        let mut members = Vec::new();
        for node in &named {
            let left = RECOVERY_TIMEOUT.saturating_sub(healed.elapsed());
            let condition = format!("I10 is violated: node {node} must serve requests again");
            let stays = wait_until(&condition, left, || async {
                // If the node does not serve requests, check whether it is still a member. An
                // earlier request to remove it may have completed in the meantime.
                match serves(*node).await {
                    Some(()) => Some(true),
                    None => removed(&named, *node).await.then_some(false),
                }
            });
            if stays.await {
                members.push(*node);
            }
        }
        {
            let mut record = self.record.borrow_mut();
            record.recovery_time = Some(healed.elapsed());
            record.note(format_args!("members {members:?} are serving"));
            record.members = members;
        }
        wait_until("all clients have finished", RECOVERY_TIMEOUT, || async {
            (self.record.borrow().active_clients == 0).then_some(())
        })
        .await;
        self.collect().await;
        self.record.borrow_mut().phase = Phase::Done;
    }

    /// Loads the purpose rules and the mapping from subject tokens to subjects.
    async fn load_rules_and_subjects(&self) {
        let purposes = RegistryServiceClient::new(channel(0))
            .list_purposes(ListPurposesRequest {})
            .await
            .unwrap();
        let request = GetTokensRequest {
            identifiers: identifiers(&subjects()),
            ..GetTokensRequest::default()
        };
        let tokens = PreferenceServiceClient::new(channel(0)).get_tokens(request).await.unwrap();
        let mut record = self.record.borrow_mut();
        for purpose in purposes.into_inner().purposes {
            let rule = match (purpose.essential, purpose.default_deny) {
                (true, _) => Rule::Essential,
                (_, Some(true)) => Rule::DefaultDeny,
                _ => Rule::DefaultAllow,
            };
            record.history.rules.insert(purpose.name, rule);
        }
        for (subject, token) in subjects().into_iter().zip(tokens.into_inner().tokens) {
            let Some(Form::Token(token)) = token.form else {
                panic!("no token for {subject}");
            };
            record.subjects.insert(token, subject);
        }
    }

    async fn perform(&self, action: &OperatorAction) -> Option<()> {
        // Use any node that responds, since every node forwards to the leader.
        for node in 0..self.nodes {
            let second = Duration::from_secs(1);
            let Ok(status) = status(channel(node), second).await else {
                continue;
            };
            if status.leader_id.is_empty() {
                continue;
            }
            match action {
                OperatorAction::Transfer => {
                    let mut cluster = ClusterServiceClient::new(channel(node));
                    let request = TransferLeaderRequest::default();
                    cluster.transfer_leader(request).await.ok()?;
                }
                OperatorAction::Add(host) => add(node, *host).await?,
                OperatorAction::Remove(gone) => {
                    remove(node, &member_on(&status, *gone)?, false).await?;
                }
            }
            return Some(());
        }
        None
    }

    async fn poll_status(&self) {
        let node = self.record.borrow().history.operations.len() % self.nodes;
        if let Ok(status) = status(channel(node), Duration::from_millis(500)).await {
            self.record_status(&status);
        }
    }

    /// Records the term, alarms and hashes from a status response. Returns the members, or `None`
    /// if the response reports no leader.
    fn record_status(&self, status: &StatusResponse) -> Option<Vec<Node>> {
        let mut record = self.record.borrow_mut();
        record.term = record.term.max(status.term);
        let differs = status.alarms.iter().find(|alarm| alarm.contains("DIFFERS"));
        record.divergence_alarm = record.divergence_alarm.take().or(differs.cloned());
        let mut members = Vec::new();
        for member in &status.members {
            let node = host(&member.peer_address)?;
            members.push(node);
            if member.reachable {
                record.raise_goal(Some(member.revision));
                record.history.states.extend(member_states(node, member));
            }
        }
        members.sort_unstable();
        (!status.leader_id.is_empty()).then_some(members)
    }

    /// Waits until all members have reached the same revision, then reads their states and
    /// journals.
    async fn collect(&self) {
        let members = self.record.borrow().members.clone();
        let minute = Duration::from_secs(60);
        // A leader may have crashed after changing the membership but before writing the
        // corresponding journal event. The cluster eventually writes the missing event, so wait for
        // it.
        wait_until("the journal's membership events match the current members", minute, || async {
            let status = status(channel(members[0]), Duration::from_secs(2)).await;
            let status = status.ok()?;
            self.record_status(&status)?;
            let newest = status.members.iter().map(|member| member.revision).max()?;
            let recorded = recorded_members(members[0], newest).await.ok()?;
            let votes = |member: &Member| (member.node_id.clone(), member.role == "voter");
            (recorded == status.members.iter().map(votes).collect()).then_some(())
        })
        .await;
        wait_until("all members reach the same revision", minute, || async {
            let status = status(channel(members[0]), Duration::from_secs(2)).await;
            let status = status.ok()?;
            self.record_status(&status);
            let goal = self.record.borrow().goal;
            let equal = |member: &Member| {
                member.reachable && member.revision == goal && member.journal_events == goal
            };
            let all = status.members.iter().all(equal);
            // Switch phases immediately. This freezes the target revision, so later revisions are
            // not checked.
            all.then(|| self.record.borrow_mut().phase = Phase::Collecting)
        })
        .await;
        let goal = self.record.borrow().goal;
        for &node in &members {
            let journal = wait_until("a journal is read", minute, || async {
                match journal(node, goal, &self.record).await {
                    Ok(journal) => Some(Some(journal)),
                    // Skip the node if it is no longer a member. An interrupted request to remove
                    // it may have completed in the meantime.
                    Err(_) => removed(&members, node).await.then_some(None),
                }
            })
            .await;
            let mut record = self.record.borrow_mut();
            let Some(journal) = journal else {
                record.note(format_args!("node {node} is no longer a member"));
                continue;
            };
            record.note(format_args!(
                "node {node} has {} events, expected {goal}",
                journal.entries.len()
            ));
            record.history.journals.push(journal);
        }
    }
}

/// Returns whether the leader no longer lists `node` as a member.
async fn removed(members: &[Node], node: Node) -> bool {
    for other in members.iter().filter(|other| **other != node) {
        let status = status(channel(*other), Duration::from_secs(2)).await;
        if status.is_ok_and(|response| {
            response.answered_by == response.leader_id && member_on(&response, node).is_none()
        }) {
            return true;
        }
    }
    false
}

fn subjects() -> Vec<String> {
    (0..SUBJECTS).map(|subject| format!("s{subject}")).collect()
}
