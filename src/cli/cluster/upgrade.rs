//! `refrain cluster upgrade`: raises the feature level, and applies the settings of a new cluster.

use clap::Args;
use futures::TryStreamExt as _;
use refrain_cli_client::{CommandError, CommandResult, Session, warn};
use refrain_client::{Client, Outcome};
use refrain_domain::{
    Detail, Event, FEATURE_LEVEL, Feature, default_purposes, usual_deciding_type,
};
use refrain_proto::v1::{
    ConfigureNamespaceRequest, EventKind, ExportRequest, NamespaceSettings, PendingChange,
    ProposeChangeRequest, Purpose, PutPurposeRequest, pending_change::Change,
};
use serde_json::json;
use tonic::Code;

use crate::registry::purpose::parse;

/// The changes that users notice, by the feature level that introduces them.
const CHANGES: [(u32, &str); 11] = [
    (20, "a shared phone number joins no further people; those it has joined stay one person"),
    (20, "a new opt-in by account revokes an unsubscribe by address, also for a later address"),
    (20, "of two subscribed addresses with only a number in common, an unsubscribe denies one"),
    (20, "a new subscription of an old address can also allow its former owner's new address"),
    (20, "after an opt-out by account, an opt-in by address alone does not allow a later address"),
    (20, "an opt-out whose `expressed_at` is before a consent does not revoke that consent"),
    (20, "a change of the parent, the linked types or the GPC purposes takes effect at once"),
    (20, "a check reports a bounce as BOUNCED instead of OPTED_OUT"),
    (20, "a default for EU also applies to its territories with their own codes, such as RE"),
    (20, "an unchanged built-in child, such as marketing.email, follows its parent's defaults"),
    (20, "a consent to a channel covers its topics, even those that were added after the consent"),
];

/// Enable the features of a new Refrain version
///
/// Lists what will change, and raises the feature level. All members must already be running the
/// new version, and can no longer be downgraded afterward.
///
/// Then sets the deciding types, the family purposes and `devices_inherit` as in a new cluster,
/// unless somebody has chosen others. This requires the `registry` and `audit` permissions. If
/// the cluster has principals, a deciding type needs a second approver. You can repeat the command,
/// also after a restore.
#[derive(Debug, Args)]
pub struct UpgradeArgs {
    /// Show what would change, without changing anything
    #[arg(long)]
    dry_run: bool,
}

impl UpgradeArgs {
    pub async fn run(self, session: &Session) -> CommandResult {
        let Session { client, output, .. } = session;
        let mut level = client.cluster_status().await?.feature_level;
        let pending = CHANGES.iter().filter(|(since, _)| *since > level);
        let mut changes: Vec<String> = pending.map(|(_, change)| (*change).to_owned()).collect();
        // The upgrade itself does not require the permission to list purposes.
        if level < Feature::ParentDefaults.level()
            && let Ok(listed) = client.purposes().await
        {
            changes.extend(new_denials(&listed.purposes));
        }
        let mut lines = Vec::new();
        if !changes.is_empty() {
            lines.push(format!(
                "from feature level {level} to {FEATURE_LEVEL}, these rules change:"
            ));
            lines.extend(changes.iter().map(|change| format!("  - {change}")));
        }
        if !self.dry_run {
            lines.drain(..).for_each(|line| output.note(line));
            level = raise(session).await?;
        }
        lines.push(format!("feature level {level} is active"));

        let mut settings = Vec::new();
        let result = async {
            self.set_deciding_types(client, &mut settings).await?;
            self.configure_namespaces(session, &mut settings).await
        };
        if let Err(error) = result.await {
            let message = format!(
                "cannot give the cluster the settings of a new one; repeat this command with the \
                 `registry` and `audit` permissions, or follow `refrain doctor`: {}",
                error.text()
            );
            warn(output.format, &message);
        }
        lines.extend(settings.iter().cloned());
        let json = json!({ "feature_level": level, "changes": changes, "settings": settings });
        output.show(lines.join("\n"), json)
    }

    /// Sets or proposes the missing deciding types, which can turn a DENY into an ALLOW.
    async fn set_deciding_types(
        &self,
        client: &Client,
        report: &mut Vec<String>,
    ) -> Result<(), CommandError> {
        let purposes = client.purposes().await?.purposes;
        for purpose in &purposes {
            let name = &purpose.name;
            let is_chosen = purposes.iter().any(|other| {
                !other.deciding_type.is_empty()
                    && format!("{name}.").starts_with(&format!("{}.", other.name))
            });
            let Some(usual) = usual_deciding_type(name) else {
                continue;
            };
            if is_chosen || purpose.essential {
                continue;
            }
            let setting = format!("the deciding type `{usual}` for {name}");
            let pending = client.pending_changes().await?.changes;
            let mut pending = pending.into_iter().filter_map(|one| one.change?.change);
            if pending.any(|one| matches!(one, Change::Purpose(put) if put.name == *name)) {
                report.push(format!("skipped {setting}, because a change awaits approval"));
                continue;
            }
            if self.dry_run {
                report.push(format!("would set or propose {setting}"));
                continue;
            }
            let purpose = Purpose {
                name: name.clone(),
                description: purpose.description.clone(),
                default_deny: purpose.default_deny,
                also_denied_by: purpose.also_denied_by.clone(),
                regions: purpose.regions.clone(),
                inherited: purpose.inherited.clone(),
                consent_text: purpose.consent_text.clone(),
                deciding_type: usual.to_string(),
                ..Purpose::default()
            };
            let put = PutPurposeRequest { purpose: Some(purpose.clone()), ..Default::default() };
            match client.put_purpose(put).await {
                Ok(_) => {
                    report.push(format!("set {setting}"));
                    continue;
                }
                Err(error) if error.reason() == "WIDENS_ALLOW" => {}
                Err(error) => return Err(error.into()),
            }
            let response = client.propose_change(ProposeChangeRequest {
                reason: "The setting of a new cluster".to_owned(),
                change: Some(PendingChange { change: Some(Change::Purpose(purpose)) }),
                ..ProposeChangeRequest::default()
            });
            report.push(match response.await {
                Ok(response) => format!(
                    "proposed {setting}; another principal must approve it:\n  refrain changes \
                     approve {}",
                    response.change_id
                ),
                Err(error) if error.reason() == "SECOND_PRINCIPAL_REQUIRED" => {
                    format!("skipped {setting}: {}", error.message())
                }
                Err(error) => return Err(error.into()),
            });
        }
        Ok(())
    }

    /// Lets opt-outs reach other brands and devices. This only denies, so it needs no approval.
    async fn configure_namespaces(
        &self,
        session: &Session,
        report: &mut Vec<String>,
    ) -> Result<(), CommandError> {
        let listed = session.client.namespaces().await?;
        for (name, current) in listed.namespaces.iter().zip(&listed.settings) {
            let mut settings = NamespaceSettings::default();
            let mut described = Vec::new();
            if current.family_purposes.is_empty()
                && !current.gpc_purposes.is_empty()
                && listed.settings.iter().any(|child| child.parent == *name)
            {
                settings.family_purposes.clone_from(&current.gpc_purposes);
                described.push(format!("--family-purposes {}", current.gpc_purposes.join(",")));
            }
            if !current.devices_inherit() && !has_chosen_for_devices(session, name).await? {
                settings.devices_inherit = Some(true);
                described.push("--devices-inherit true".to_owned());
            }
            if described.is_empty() {
                continue;
            }
            if !self.dry_run {
                let request = ConfigureNamespaceRequest {
                    namespace: name.clone(),
                    settings: Some(settings),
                    ..ConfigureNamespaceRequest::default()
                };
                session.client.configure_namespace(request).await?;
            }
            let verb = if self.dry_run { "would set" } else { "set" };
            report.push(format!("{verb} {} in namespace {name}", described.join(" ")));
        }
        Ok(())
    }
}

/// Describes the unchanged built-in children that start to deny once they follow their parents.
fn new_denials(purposes: &[Purpose]) -> impl Iterator<Item = String> {
    let find = |name: &str| parse(purposes.iter().find(|one| one.name == name)?);
    default_purposes().into_iter().filter_map(move |built_in| {
        let child = purposes.iter().find(|one| one.name == built_in.name.as_str())?;
        let parent = find(built_in.name.parent()?)?;
        (child.schema_version == 1 && !parse(child)?.denies(None) && parent.denies(None))
            .then(|| format!("{} starts to deny by default where {} does", child.name, parent.name))
    })
}

/// Raises the feature level. A large cluster can need several deadlines to convert its data.
async fn raise(session: &Session) -> Result<u32, CommandError> {
    loop {
        let error = match session.client.cluster_upgrade().await {
            Ok(response) => return Ok(response.feature_level),
            Err(error) => error,
        };
        let is_unfinished = error.code() == Code::DeadlineExceeded
            || error.code() == Code::Unavailable && error.outcome() == Outcome::Unknown;
        // An outage causes the same errors.
        let is_healthy = async || {
            session.client.cluster_status().await.is_ok_and(|status| {
                !status.leader_id.is_empty() && status.members.iter().all(|node| node.reachable)
            })
        };
        if !is_unfinished || !is_healthy().await {
            return Err(error.into());
        }
        session.output.note("converting the data; the old rules apply until it is done");
    }
}

/// Returns whether somebody has set `devices_inherit` in a namespace. Only the journal records it.
async fn has_chosen_for_devices(session: &Session, namespace: &str) -> Result<bool, CommandError> {
    let client = session.flags.builder()?.namespace(namespace).build()?;
    let request = ExportRequest { namespace: namespace.to_owned(), ..ExportRequest::default() };
    let mut chunks = client.export(request);
    while let Some(chunk) = chunks.try_next().await? {
        for event in chunk.events {
            if event.kind() != EventKind::NamespaceSettings || event.namespace != namespace {
                continue;
            }
            let leaf = client.receipt(event.revision).await?.leaf;
            let event = Event::decode(&leaf).map_err(|error| {
                CommandError::rejected(format!("cannot decode event {}: {error}", event.revision))
            })?;
            if matches!(event.detail, Detail::Configured(new) if new.devices_inherit.is_some()) {
                return Ok(true);
            }
        }
    }
    Ok(false)
}
