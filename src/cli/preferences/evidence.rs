//! `refrain evidence`: shows and erases the evidence for opt-ins.

use clap::Subcommand;
use refrain_cli_client::{
    CommandError, CommandResult, Session, SubjectArgs, group_digits, json, non_empty_or, pluralize,
    revision, sanitize_line,
};
use refrain_proto::v1::{EraseEvidenceRequest, ReadEvidenceRequest};

#[derive(Debug, Subcommand)]
pub enum EvidenceCommand {
    /// Show the evidence for an opt-in
    ///
    /// Every access is recorded permanently, with your principal's name and the reason that you
    /// give.
    Show {
        /// Revision of the opt-in, as shown by `refrain history`
        #[arg(value_name = "REVISION", value_parser = revision)]
        revision: u64,

        /// Reason for the access, recorded for auditors; must not contain personal data
        #[arg(long, value_name = "TEXT")]
        reason: String,

        #[command(flatten)]
        subject: SubjectArgs,
    },
    /// Permanently erase a person's consent evidence
    ///
    /// Every node destroys the keys that decrypt the evidence. The opt-ins, the journal and all
    /// receipts remain intact, so the consent stays in force without its proof. To honor a deletion
    /// request, use `refrain erase`.
    ///
    /// Leftover copies of those keys become unusable once every node has taken a snapshot, purged
    /// its log and rotated its wrapping key, which encrypts the evidence keys. Run
    /// `refrain cluster status` to see which of these steps are pending.
    Erase {
        #[command(flatten)]
        subject: SubjectArgs,
    },
}

impl EvidenceCommand {
    pub async fn run(self, session: &Session) -> CommandResult {
        match self {
            Self::Show { revision, reason, subject } => {
                let request = ReadEvidenceRequest {
                    identifiers: subject.identifiers()?,
                    revision,
                    reason,
                    ..Default::default()
                };
                let response = session.client.read_evidence(request).await?;
                let evidence = response.evidence.clone().unwrap_or_default();
                let paint = session.output.paint;
                let lines = [
                    sanitize_line(&evidence.statement),
                    paint.field(
                        "address",
                        non_empty_or(&sanitize_line(&evidence.ip_address), "none"),
                    ),
                    paint.field(
                        "browser",
                        non_empty_or(&sanitize_line(&evidence.user_agent), "none"),
                    ),
                    paint.field("recorded", &response.event_id),
                ];
                session.output.show(lines.join("\n"), json(&response))
            }
            Self::Erase { subject } => Self::erase(subject, session).await,
        }
    }

    /// Erases evidence in batches until none remains. Rerunning the command after a failure erases
    /// the remainder.
    async fn erase(subject: SubjectArgs, session: &Session) -> CommandResult {
        let identifiers = subject.identifiers()?;
        let (mut erased, mut event_ids) = (0, Vec::new());
        let revision = loop {
            let request =
                EraseEvidenceRequest { identifiers: identifiers.clone(), ..Default::default() };
            let response = session.client.erase_evidence(request).await;
            let response = response.map_err(|error| {
                CommandError::from(error).advise(format!(
                    "consent evidence for {} was erased before the error occurred; run the command \
                     again to erase the rest",
                    pluralize(erased, "event")
                ))
            })?;
            erased += response.erased;
            event_ids.extend(Some(response.event_id).filter(|id| !id.is_empty()));
            if response.remaining == 0 {
                break response.revision;
            }
        };
        let text = match erased {
            0 => "no evidence to erase".to_owned(),
            count => format!(
                "erased the consent evidence for {}; the erasure was recorded as {} (revision \
                 {}). Run `refrain cluster status` to see whether any nodes still have cleanup \
                 pending",
                pluralize(count, "event"),
                event_ids.join(", "),
                group_digits(revision),
            ),
        };
        if erased > 0 {
            session.output.note(
                "warning: the person's opt-ins stay in force, and can no longer be proven; to \
                 remove them too, run `refrain erase`",
            );
        }
        let json =
            serde_json::json!({ "erased": erased, "event_ids": event_ids, "revision": revision });
        session.output.show(text, json)
    }
}
