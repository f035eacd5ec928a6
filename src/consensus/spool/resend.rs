//! Lists and resends opt-outs that this node had committed, but whose log entries the cluster later
//! overwrote.

use std::io;

use refrain_domain::{
    Body, Command, CommandOutcome, ImportRow, Millis, PreferenceWrite, Principal, Proposal,
    ReportSignal, RequestId, SetPreference, Signal,
};
use tokio::time::Instant;

use crate::core::Core;
use crate::errors::{Unavailable, WriteError};

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReplacedOptOut {
    pub received_at: Millis,
    pub principal: Principal,
    /// The opt-out, with a new request ID.
    pub body: Body,
}

impl Core {
    /// Returns the opt-outs whose committed log entries were overwritten. Also returns the number
    /// of other overwritten commands, such as opt-ins, registry changes and internal commands.
    pub fn replaced(&self) -> io::Result<(Vec<ReplacedOptOut>, u64)> {
        let (mut found, mut others) = (Vec::new(), 0);
        for command in self.replaced.commands()? {
            let bodies = opt_outs(&command, || self.new_request_id());
            others += u64::from(bodies.is_empty());
            found.extend(bodies.into_iter().map(|body| ReplacedOptOut {
                received_at: command.received_at,
                principal: command.principal.clone(),
                body,
            }));
        }
        Ok((found, others))
    }

    /// Resends the overwritten opt-outs as `principal`, and returns the number accepted.
    ///
    /// The saved log entries are deleted only if every opt-out is accepted. After an error or a
    /// rejection, the next call resends all the opt-outs as new requests.
    pub async fn resend_replaced(
        &self,
        principal: &Principal,
        deadline: Instant,
    ) -> Result<u64, WriteError> {
        let storage_failed = |error: io::Error| {
            tracing::error!(%error, "cannot read the saved copies of overwritten log entries");
            WriteError::not_applied(Unavailable::StorageFailed)
        };
        let (mut sent, mut rejected) = (0, false);
        for opt_out in self.replaced().map_err(storage_failed)?.0 {
            let proposal = Proposal { principal: principal.clone(), body: opt_out.body };
            match self.write(proposal, deadline).await {
                Ok(CommandOutcome::OptOuts { refusal: rejection, .. })
                | Err(WriteError::Rejected(rejection)) => {
                    tracing::warn!(
                        refusal = %rejection,
                        "an opt-out from an overwritten log entry was resubmitted but rejected"
                    );
                    rejected = true;
                }
                Ok(_) => sent += 1,
                Err(error) => return Err(error),
            }
        }
        if !rejected {
            self.replaced.clear().map_err(storage_failed)?;
        }
        Ok(sent)
    }
}

/// Extracts the opt-outs from a command as new requests that keep their times. Drops any opt-ins.
pub fn opt_outs(command: &Command, mut new_request_id: impl FnMut() -> RequestId) -> Vec<Body> {
    match command.body.preference_write() {
        Some(PreferenceWrite::Set(set)) if set.has_opt_out() => {
            vec![Body::SetPreference(SetPreference {
                request_id: new_request_id(),
                arrived_at: set.arrived_at.or(Some(command.received_at)),
                opt_in: Vec::new(),
                evidence: None,
                min_revision: 0,
                schema_version: 0,
                if_last_revision: None,
                valid_for_days: 0,
                consent_text: String::new(),
                ..set.clone()
            })]
        }
        Some(PreferenceWrite::Signal(report)) => vec![Body::ReportSignal(ReportSignal {
            request_id: new_request_id(),
            schema_version: 0,
            ..report.clone()
        })],
        Some(PreferenceWrite::Append(_)) => vec![command.body.clone()],
        Some(PreferenceWrite::Import(chunk)) => {
            let rows = chunk.rows.iter().filter_map(|row| match row {
                ImportRow::OptOut { tokens, purposes, children, expressed_at, .. } => {
                    Some((tokens, purposes, children, *expressed_at))
                }
                ImportRow::Refused => None,
            });
            rows.map(|(tokens, purposes, children, expressed_at)| {
                Body::SetPreference(SetPreference {
                    expressed_at: expressed_at.map(|at| at.min(command.received_at)),
                    arrived_at: Some(command.received_at),
                    children: children.clone(),
                    ..SetPreference::new_opt_out(
                        new_request_id(),
                        chunk.namespace.clone(),
                        tokens.clone(),
                        purposes.clone(),
                        Signal::Operator,
                    )
                })
            })
            .collect()
        }
        Some(PreferenceWrite::Set(_)) | None => Vec::new(),
    }
}
