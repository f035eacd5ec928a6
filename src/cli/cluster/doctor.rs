//! `refrain doctor`: reports unhealthy nodes and configuration drift, with suggested fixes.

use std::path::PathBuf;

use clap::Args;
use refrain_base::{
    SITE_AUDIT_KIND,
    clock::{Clock as _, Millis, SystemClock},
};
use refrain_cli_client::{
    Bad, Bold, CommandError, CommandResult, Good, Paint, Session, exit, pluralize,
};
use refrain_config::{Config, PRINCIPAL, ServeArgs};
use refrain_consensus::Setting;
use refrain_doctor::{Finding, Severity, TrialCheck, caller_skew, examine, is_outdated, unready};
use refrain_domain::{escaped, usual_deciding_type};
use refrain_proto::v1::{
    Connector, ConnectorState, NamespaceSettings, Purpose, StatusResponse, UnlinkedAlias,
};
use serde_json::{Value, json};

use super::verified;
use crate::registry::{identifier_types, namespace::unshared_links};

/// The most calls in which one run searches the journal for opt-outs from before an alias.
const MAX_ALIAS_SCANS: usize = 30;

/// Diagnose settings, versions, keys, clocks, disks and identifier types
///
/// Compares the nodes with each other and, optionally, with a template. Unreachable nodes are
/// skipped. Also tries a check, which requires the `check` permission, and reports mistakes in
/// identifiers, which requires `audit`. Exits with 0 if nothing needs fixing, and with 2 otherwise.
#[derive(Debug, Args)]
pub struct DoctorArgs {
    /// Configuration file that every node should match
    ///
    /// Node-specific settings, such as addresses, are not compared.
    #[arg(long, value_name = "FILE")]
    template: Option<PathBuf>,
}

impl DoctorArgs {
    pub async fn run(self, session: &Session) -> CommandResult {
        let template = self.template.map(template).transpose()?;
        let (status, trial) = verified::status(session).await?;
        let mut findings = examine(&status, template.as_deref());
        findings.extend(caller_skew(&status, SystemClock.now().timestamp().seconds));
        findings.extend(trial.caveat().map(|caveat| (Severity::Note, caveat)));
        // During an outage, this read would only delay the diagnosis.
        let is_serving = match trial {
            TrialCheck::Passed => true,
            TrialCheck::Skipped(_) => unready(&status).is_empty(),
            TrialCheck::Failed(_) => false,
        };
        if is_serving && !is_outdated(&status) {
            match identifier_types::report(&session.client).await {
                Ok(report) => {
                    findings.extend([report.findings(), report.reach_findings()].concat());
                }
                Err(error) => findings.push((
                    Severity::Note,
                    format!("cannot look for mistakes in identifiers: {}", error.message()),
                )),
            }
            match session.client.connectors().await {
                Ok(list) => findings.extend(list.connectors.iter().filter_map(connector_finding)),
                Err(error) => findings.push((
                    Severity::Note,
                    format!("cannot list the connectors: {}", error.message()),
                )),
            }
            match session.client.purposes().await {
                Ok(list) => findings.extend(missing_deciding_types(&list.purposes)),
                Err(error) => findings.push((
                    Severity::Note,
                    format!("cannot list the purposes: {}", error.message()),
                )),
            }
            findings.extend(link_findings(session).await);
        }
        findings.sort_by_key(|finding| finding.0);
        let json = json!({
            "nodes": status.members.len(),
            "trial_check": trial.as_str(),
            "findings": findings.iter().map(|(severity, finding)| json!({
                "severity": severity.as_str(),
                "finding": finding,
            })).collect::<Vec<Value>>(),
        });
        let text = as_text(&status, &findings, &trial, session.output.paint);
        session.output.show(text, json)?;
        let fix = findings.iter().any(|finding| finding.0 == Severity::Fix);
        Ok(if fix { exit::ALARM } else { exit::OK })
    }
}

/// Reports the links that opt-outs do not follow.
async fn link_findings(session: &Session) -> Vec<Finding> {
    let mut counted = session.client.unshared_links().await;
    for _ in 1..MAX_ALIAS_SCANS {
        if counted.as_ref().is_ok_and(|response| response.alias_scan_unfinished)
            && let Ok(response) = session.client.unshared_links().await
        {
            counted = Ok(response);
        }
    }
    let mut findings = Vec::new();
    if let Ok(response) = &counted {
        for UnlinkedAlias { namespace, identifier_type, linked_type, revision } in
            &response.unlinked_aliases
        {
            let text = format!(
                "namespace {namespace} has opt-outs under `{identifier_type}` that miss the \
                 identifiers linked to `{linked_type}`, starting at revision {revision}; send \
                 them again with their original dates, for example with `refrain import FILE \
                 --namespace {namespace} --column {identifier_type}=COLUMN --time-column \
                 COLUMN --purpose PURPOSE`"
            );
            findings.push((Severity::Fix, text));
        }
        if response.alias_scan_unfinished {
            let text = "the search for opt-outs from before an alias has not reached the end of \
                 the journal; run `refrain doctor` again on the same node to continue it";
            findings.push((Severity::Fix, text.to_owned()));
        }
    }
    if let Err(error) = &counted
        && error.code() != tonic::Code::PermissionDenied
        && let Ok(listed) = session.client.namespaces().await
        && listed.settings.iter().any(has_aliases)
    {
        let text = format!("cannot search for opt-outs from before an alias: {}", error.message());
        findings.push((Severity::Fix, text));
    }
    // The links of former customers cannot be sent again, so this must not fail every run.
    findings.extend(unshared_links(None, counted).into_iter().map(|text| (Severity::Note, text)));
    findings
}

fn has_aliases(settings: &NamespaceSettings) -> bool {
    settings.type_aliases.iter().any(|alias| alias.contains('='))
}

/// Suggests the deciding types that a new cluster would have.
fn missing_deciding_types(purposes: &[Purpose]) -> Vec<Finding> {
    let unset =
        purposes.iter().filter(|purpose| purpose.deciding_type.is_empty() && !purpose.essential);
    let findings = unset.filter_map(|Purpose { name, .. }| {
        let usual = usual_deciding_type(name)?;
        let first = if usual.as_str() == "phone" {
            "; first run `refrain identifiers mark shared` for each number that you have unlinked"
        } else {
            ""
        };
        let text = format!(
            "people who subscribe to {name} again stay denied in checks that include their account; \
             run `refrain purpose put {name} --deciding-type {usual} --propose`, or set `none`{first}"
        );
        Some((Severity::Fix, text))
    });
    findings.collect()
}

/// Describes a connector that may not be enforcing recent opt-outs.
fn connector_finding(connector: &Connector) -> Option<Finding> {
    let status = connector.status.as_ref()?;
    if status.kind == SITE_AUDIT_KIND {
        return None;
    }
    let name = &status.name;
    if status.state() == ConnectorState::Stopped {
        let mut text = format!(
            "connector `{name}` has stopped or cannot reach the cluster: start `refrain sync`, or \
             run `refrain sync remove {name}` if it was decommissioned"
        );
        if !status.error.is_empty() {
            text = format!("{text}; its last error was: {}", status.error);
        }
        return Some((Severity::Fix, text));
    }
    if connector.healthy {
        let text = format!(
            "connector `{name}` is not running: new opt-outs wait for the next `refrain sync \
             --once`"
        );
        return (status.state() == ConnectorState::Finished).then_some((Severity::Note, text));
    }
    let reported_at = connector.reported_at.as_ref().and_then(Millis::from_timestamp);
    let is_silent =
        reported_at.is_some_and(|at| SystemClock.now().0.saturating_sub(at.0) > status.max_lag_ms);
    Some(match (status.error.as_str(), status.lag_ms) {
        ("", None) if !is_silent => {
            (Severity::Note, format!("connector `{name}` has not finished its first run"))
        }
        ("", _) => (
            Severity::Fix,
            format!(
                "connector `{name}` is stale: check that it is running, or run `refrain sync \
                 remove {name}` if it was decommissioned"
            ),
        ),
        (error, _) => (Severity::Fix, format!("connector `{name}` is failing: {}", escaped(error))),
    })
}

fn template(path: PathBuf) -> Result<Vec<Setting>, CommandError> {
    // Check that the file is readable first, because the loader's error would mention `--config`
    // instead of `--template`.
    std::fs::File::open(&path).map_err(CommandError::file("read", &path))?;
    let display_path = path.display().to_string();
    let args = ServeArgs { config: Some(path), ..ServeArgs::default() };
    let config = Config::load_without_env(&args).map_err(|error| {
        CommandError::usage(format!("invalid template {display_path}: {error}"))
    })?;
    let mut settings = config.effective();
    // Compare principals only if the configuration template defines at least one.
    if config.principals.is_empty() {
        settings.retain(|setting| setting.name != PRINCIPAL);
    }
    Ok(settings)
}

fn as_text(
    status: &StatusResponse,
    findings: &[Finding],
    trial: &TrialCheck,
    paint: Paint,
) -> String {
    let members = status.members.len();
    let lines = findings.iter().map(|(severity, message)| {
        let mark = match severity {
            Severity::Fix => paint.text(Bad, "fix "),
            Severity::Note => paint.text(Bold, "note"),
        };
        format!("{mark}  {message}\n")
    });
    let reachable = status.members.iter().filter(|member| member.reachable).count();
    let lines = lines.collect::<String>();
    let is_note = |(severity, _): &Finding| matches!(severity, Severity::Note);
    if reachable == members && findings.iter().all(is_note) && *trial == TrialCheck::Passed {
        let healthy = paint.text(Good, "healthy");
        let nodes = pluralize(members as u64, "node");
        return format!("{lines}{healthy}  no problems found on {nodes}");
    }
    format!("{lines}compared {reachable} of {members} nodes")
}

#[cfg(test)]
mod tests {
    use refrain_proto::v1::ConnectorStatus;

    use super::*;

    #[test]
    fn connector_that_died_during_its_first_run_is_stale() {
        let finding = connector_finding(&Connector {
            status: Some(ConnectorStatus::default()),
            reported_at: Some(Millis(1).timestamp()),
            ..Connector::default()
        });
        assert_eq!(finding.unwrap().0, Severity::Fix);
    }

    #[test]
    fn connector_that_is_not_running_is_reported() {
        for (state, healthy, expected) in [
            (ConnectorState::Stopped, false, Severity::Fix),
            (ConnectorState::Finished, true, Severity::Note),
        ] {
            let status = Some(ConnectorStatus { state: state.into(), ..Default::default() });
            let finding = connector_finding(&Connector { status, healthy, ..Connector::default() });
            assert_eq!(finding.unwrap().0, expected);
        }
    }

    #[test]
    fn only_failing_and_stale_connectors_need_a_fix() {
        for (kind, healthy, error, lag_ms, expected) in [
            ("postgres", true, "", Some(1), None),
            ("postgres", false, "", None, Some(Severity::Note)),
            ("postgres", false, "", Some(90_000), Some(Severity::Fix)),
            ("postgres", false, "locked", None, Some(Severity::Fix)),
            (SITE_AUDIT_KIND, false, "failed", None, None),
        ] {
            let finding = connector_finding(&Connector {
                status: Some(ConnectorStatus {
                    kind: kind.to_owned(),
                    error: error.to_owned(),
                    lag_ms,
                    ..ConnectorStatus::default()
                }),
                healthy,
                ..Connector::default()
            });
            assert_eq!(finding.map(|(severity, _)| severity), expected);
        }
    }
}
