//! `refrain gates`: lists the registered gates and configures the lease duration.

use std::time::Duration;

use clap::Args;
use refrain_cli_client::{
    Bad, Bold, CommandResult, Plain, Session, format_duration, json, non_empty_or, rfc3339, time,
};
use refrain_proto::v1::{ConfigureGatesRequest, GateStatus};

/// List the cluster's running gates, or set their lease duration
///
/// A gate answers checks from a local replica while it holds a lease from the cluster. A write is
/// not acknowledged until every gate has applied the write or lost its lease. Use this command to
/// find gates that are lagging.
#[derive(Debug, Args)]
pub struct GatesArgs {
    /// Set the lease duration, from 200ms to 30s; this is the longest time that a write waits for
    /// an unreachable gate
    #[arg(long, value_parser = time::parse_timeout, value_name = "TIME")]
    lease: Option<Duration>,
}

impl GatesArgs {
    pub async fn run(self, session: &Session) -> CommandResult {
        if let Some(lease) = self.lease {
            let lease_ms = lease.as_millis().try_into().unwrap_or(u32::MAX);
            session.client.configure_gates(ConfigureGatesRequest { lease_ms }).await?;
        }
        let response = session.client.gates().await?;
        let text = if response.gates.is_empty() {
            "No gates are registered.".to_owned()
        } else {
            session.output.paint.table(
                &response.gates,
                [
                    ("GATE", &|gate| Plain.cell(&gate.id)),
                    ("SERVICE", &|gate| Bold.cell(non_empty_or(&gate.service, "(unnamed)"))),
                    ("PRINCIPAL", &|gate| Plain.cell(&gate.principal)),
                    ("SINCE", &|gate| Plain.cell(rfc3339(gate.since.as_ref()))),
                    ("LEASE", &|gate| {
                        Plain.cell(if gate.ending {
                            "ending".to_owned()
                        } else {
                            millis(gate.lease_ms)
                        })
                    }),
                    ("LAST SEEN", &|gate| {
                        let ago =
                            |status: GateStatus| format!("{} ago", millis(status.last_seen_ms));
                        Plain.cell(gate.status.map_or_else(|| "unknown".to_owned(), ago))
                    }),
                    ("STATUS", &|gate| match gate
                        .status
                        .map(|status| (status.late, status.lease_left_ms))
                    {
                        None => Plain.cell("unknown"),
                        Some((false, 0)) => Plain.cell("starting"),
                        Some((false, _)) => Plain.cell("ok"),
                        Some((true, 0)) => Bad.cell("late: lease expired"),
                        Some((true, left)) => {
                            Bad.cell(format!("late: may delay writes by up to {}", millis(left)))
                        }
                    }),
                ],
            )
        };
        session.output.show(
            format_args!("{text}\nLease duration: {}", millis(response.lease_ms)),
            json(&response),
        )
    }
}

fn millis(count: u32) -> String {
    format_duration(Duration::from_millis(count.into()))
}
