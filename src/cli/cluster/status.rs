//! `refrain cluster status`: prints active alarms and a table of members.

use refrain_cli_client::{
    Bad, Bold, CommandResult, Dim, Good, Paint, Plain, Session, exit, group_digits, json,
    pluralize, rfc3339, size, with, without,
};
use refrain_proto::v1::{Member, StatusResponse};
use serde_json::{Value, json};

use super::verified;

const HASH_PREFIX_LEN: usize = 12;

/// Prints the cluster status. Exits with 2 if an alarm is active.
pub async fn run(session: &Session) -> CommandResult {
    let (status, trial) = verified::status(session).await?;
    let lines = [as_text(&status, session.output.paint)].into_iter();
    let text = lines.chain(trial.caveat()).collect::<Vec<_>>().join("\n");
    let json = with(as_json(&status), json!({ "trial_check": trial.as_str() }));
    session.output.show(text, json)?;
    Ok(if status.alarms.is_empty() { exit::OK } else { exit::ALARM })
}

fn as_text(status: &StatusResponse, paint: Paint) -> String {
    let alarms = status.alarms.iter();
    let mut parts: Vec<String> =
        alarms.map(|alarm| paint.text(Bad, format!("ALARM  {alarm}"))).collect();
    if !parts.is_empty() {
        parts.push(String::new());
    }
    if status.cluster_id.is_empty() {
        parts.push(
            "This node is not part of a cluster yet. Run `refrain cluster add` against a member. \
             If all members have lost their data, use `refrain restore`. `refrain cluster init` is \
             only for a new installation: an empty cluster allows everyone."
                .to_owned(),
        );
    } else {
        let leader = if status.leader_id.is_empty() {
            paint.text(Bad, "no leader")
        } else {
            format!("leader {}", status.leader_id)
        };
        let revision = status.members.iter().map(|member| member.revision).max();
        parts.push(format!(
            "cluster {}   {leader}   term {}   revision {}   feature level {}",
            status.cluster_id,
            status.term,
            group_digits(revision.unwrap_or_default()),
            status.feature_level,
        ));
    }
    if !status.waits_for_upgrade.is_empty() {
        parts
            .push("features that are inactive until you run `refrain cluster upgrade`:".to_owned());
        let features = status.waits_for_upgrade.iter();
        parts.extend(features.map(|feature| format!("  {feature}")));
    }
    parts.extend([String::new(), members(status, paint), String::new()]);
    if status.pending_erasures > 0 {
        parts.push(format!(
            "{} pending: the earlier events will be removed by {}",
            pluralize(status.pending_erasures, "erasure"),
            rfc3339(status.erasures_due_at.as_ref())
        ));
    }
    parts.extend(status.members.iter().filter_map(pending_removal));
    parts.extend(status.members.iter().filter_map(pending));
    parts.extend(status.members.iter().filter_map(unreplicated));
    if status.unreadable_evidence > 0 {
        let opt_ins = pluralize(status.unreadable_evidence, "opt-in");
        parts.push(format!(
            "the consent evidence for {opt_ins} is unreadable: no cluster member has the \
             decryption key"
        ));
    }
    parts.push(paint.text(Dim, format!("reported by {}", status.answered_by)));
    parts.join("\n")
}

fn members(status: &StatusResponse, paint: Paint) -> String {
    let is_leader =
        |member: &Member| !member.node_id.is_empty() && member.node_id == status.leader_id;
    let has_alarm = |error: &str| status.alarms.iter().any(|alarm| alarm.ends_with(error));
    // These columns show values that each member reports about itself, so they are unknown if the
    // member is unreachable.
    let if_reachable =
        |member: &Member, text: String| Plain.cell(if member.reachable { &text } else { "-" });
    paint.table(
        &status.members,
        [
            ("NODE", &|member| Bold.cell(&member.node_id)),
            ("ROLE", &|member| match &member.role {
                _ if is_leader(member) => Bold.cell("leader"),
                role => Plain.cell(role),
            }),
            ("HEALTH", &|member| match &member.health {
                _ if !member.reachable && has_alarm(&member.error) => Bad.cell("unreachable"),
                _ if !member.reachable => Bad.cell(format!("unreachable: {}", member.error)),
                Some(health) if health.ready => Good.cell(&health.reason),
                Some(health) => Bad.cell(&health.reason),
                None => Bad.cell("unknown"),
            }),
            ("REVISION", &|member| if_reachable(member, group_digits(member.revision))),
            ("LAG", &|member| if_reachable(member, group_digits(member.applied_lag))),
            ("LOG", &|member| if_reachable(member, size(member.log_bytes))),
            ("SNAPSHOT", &|member| match member.snapshot_bytes {
                0 => Plain.cell("-"),
                bytes => if_reachable(member, size(bytes)),
            }),
            ("JOURNAL", &|member| if_reachable(member, group_digits(member.journal_events))),
            ("STATE HASH", &|member| match member.state_hash.get(..HASH_PREFIX_LEN) {
                Some(start) => if_reachable(member, format!("{start} @{}", member.hash_revision)),
                None => Plain.cell("-"),
            }),
            ("DISK FREE", &|member| if_reachable(member, size(member.disk_free_bytes))),
            ("CLIENTS", &|member| Plain.cell(&member.client_address)),
            ("PEERS", &|member| Plain.cell(&member.peer_address)),
            ("VERSION", &|member| Plain.cell(&member.version)),
        ],
    )
}

/// Returns a warning if the member stores consent evidence that no other member can decrypt.
pub fn unreplicated(member: &Member) -> Option<String> {
    (member.unreplicated_evidence > 0).then(|| {
        let opt_ins = pluralize(member.unreplicated_evidence, "opt-in");
        format!("only node {} can decrypt the consent evidence for {opt_ins}", member.node_id)
    })
}

/// Describes the cleanup steps that are still pending on a member after consent evidence was
/// erased.
fn pending(member: &Member) -> Option<String> {
    let id = &member.node_id;
    if !member.reachable {
        return Some(format!("node {id} is unreachable; erasure status unknown"));
    }
    let pending = member.pending_erasure.as_ref()?;
    let steps = [
        (pending.snapshot, "a new snapshot"),
        (pending.purge, "a log purge"),
        (pending.rotation, "a wrapping key rotation"),
    ];
    let steps = steps.iter().filter(|(is_pending, _)| *is_pending).map(|(_, step)| *step);
    let steps = steps.collect::<Vec<_>>().join(", ");
    (!steps.is_empty()).then(|| {
        format!(
            "erasure is pending on node {id}: old copies of the encryption keys for the erased \
         consent evidence remain usable until the node completes these steps: {steps}"
        )
    })
}

fn pending_removal(member: &Member) -> Option<String> {
    let id = &member.node_id;
    let pending = member.pending_erasure.filter(|pending| pending.removal);
    pending.map(|_| format!("node {id} has not finished removing the events of erased people"))
}

/// Converts the status to JSON, omitting the fields that only `refrain doctor` uses. Each member's
/// object always includes `health` and `pending_erasure`, even if the node did not report those
/// fields.
fn as_json(status: &StatusResponse) -> Value {
    let mut status = status.clone();
    for member in &mut status.members {
        member.health.get_or_insert_default();
    }
    let mut output = json(&status);
    for member in output["members"].as_array_mut().into_iter().flatten() {
        let fields = without(member.take(), &["settings", "key_fingerprint", "clock"]);
        *member = with(json!({ "pending_erasure": null }), fields);
    }
    output
}
