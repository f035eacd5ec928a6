//! `refrain schema floor` and `refrain services`: the minimum schema version, and the versions that
//! callers use.

use clap::{Args, Subcommand};
use refrain_cli_client::{
    Bad, Bold, CommandResult, Paint, Plain, ProposeArgs, Session, group_digits, json, non_empty_or,
    rfc3339, with,
};
use refrain_proto::v1::{
    SchemaFloor, ServiceSeen, SetSchemaFloorRequest, SetSchemaFloorResponse, pending_change::Change,
};
use serde_json::json;

use super::identifier_types;

#[derive(Debug, Subcommand)]
pub enum SchemaCommand {
    /// Reject callers built for an older schema version
    ///
    /// Use --dry-run first to see which services would be affected.
    Floor(FloorArgs),
}

#[derive(Debug, Args)]
pub struct FloorArgs {
    /// Minimum schema version to accept from callers; see `refrain purpose list` for the current
    /// version
    #[arg(value_name = "VERSION")]
    version: u32,

    /// Apply the minimum version only to this purpose and its descendants [default: the whole
    /// cluster]
    #[arg(long, value_name = "PURPOSE", default_value = "")]
    purpose: String,

    /// Make no changes; only list the services that would be rejected under this minimum version
    ///
    /// Only services that were active in the last day are listed.
    #[arg(long, conflicts_with_all = ["propose", "request_id"])]
    dry_run: bool,

    #[command(flatten)]
    change: ProposeArgs,
}

impl SchemaCommand {
    pub async fn run(self, session: &Session) -> CommandResult {
        let Self::Floor(args) = self;
        let floor = SchemaFloor { purpose: args.purpose.clone(), version: args.version };
        if args.change.propose {
            return args.change.propose(Change::Floor(floor), session).await;
        }
        let (purpose, version, dry_run) = (args.purpose, args.version, args.dry_run);
        let request = SetSchemaFloorRequest {
            request_id: if dry_run { String::new() } else { args.change.request.id(session) },
            floor: Some(floor),
            dry_run,
        };
        let response = session.client.set_schema_floor(request).await?;
        let text = as_text(&purpose, version, dry_run, &response, session.output.paint);
        let arguments = json!({ "purpose": purpose, "version": version, "dry_run": dry_run });
        session.output.show(text, with(json(&response), arguments))
    }
}

fn as_text(
    purpose: &str,
    version: u32,
    dry_run: bool,
    response: &SetSchemaFloorResponse,
    paint: Paint,
) -> String {
    let (scope, condition) = match purpose {
        "" => ("for the cluster".to_owned(), ""),
        purpose => (format!("for {purpose}"), " when they use this purpose"),
    };
    let outcome = if dry_run {
        format!("dry run: setting the minimum schema version to {version} {scope} would block")
    } else if response.changed {
        let revision = group_digits(response.revision);
        format!(
            "the minimum schema version {scope} is now {version} (revision {revision}); the new \
             setting blocks"
        )
    } else {
        format!("the minimum schema version {scope} is already {version}; this setting blocks")
    };
    if response.refused.is_empty() {
        return format!("{outcome} none of the services seen in the last day");
    }
    let table = table(&response.refused, paint);
    format!("{outcome} the following services{condition} (all seen in the last day):\n\n{table}")
}

pub async fn services(session: &Session) -> CommandResult {
    let report = identifier_types::report(&session.client).await?;
    let response = &report.services;
    let text = if response.services.is_empty() {
        "No services have been seen yet. Once a minute, each node reports the services that \
         called it."
            .to_owned()
    } else {
        table(&response.services, session.output.paint)
    };
    let mut sections = vec![text];
    sections.extend(report.findings().iter().map(|(_, text)| format!("warning: {text}")));
    session.output.show(sections.join("\n\n"), json(response))
}

fn table(services: &[ServiceSeen], paint: Paint) -> String {
    paint.table(
        services,
        [
            ("SERVICE", &|service| Bold.cell(non_empty_or(&service.service, "(unnamed)"))),
            ("SCHEMA", &|service| Plain.cell(service.schema_version)),
            ("CALLS", &|service| Plain.cell(group_digits(service.calls))),
            ("BELOW FLOOR", &|service| {
                let tone = if service.below_floor > 0 { Bad } else { Plain };
                tone.cell(group_digits(service.below_floor))
            }),
            ("FIRST SEEN", &|service| Plain.cell(rfc3339(service.first_seen.as_ref()))),
            ("LAST SEEN", &|service| Plain.cell(rfc3339(service.last_seen.as_ref()))),
        ],
    )
}
