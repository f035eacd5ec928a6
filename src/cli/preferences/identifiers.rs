//! `refrain identifiers`: links, unlinks and marks identifiers.

use clap::{Subcommand, ValueEnum};
use refrain_cli_bulk::import::links::LinkFileArgs;
use refrain_cli_client::{
    CommandResult, Good, JOINED_ACCOUNTS, ProposeArgs, RequestArgs, Session, SubjectArgs,
    group_digits, json,
};
use refrain_formats::labels;
use refrain_proto::v1::{
    LinkIdentifiersRequest, Mark, MarkIdentifiers, UnlinkIdentifiers, UnlinkWithOptions,
    pending_change::Change,
};
use tonic::Code;

#[derive(Debug, Subcommand)]
pub enum IdentifiersCommand {
    /// Link identifiers that belong to the same person
    ///
    /// An opt-out for one linked identifier applies to all of them. Existing opt-outs are copied to
    /// the other identifiers immediately, but opt-ins are not copied. Identifiers that are
    /// submitted together in a single change are linked automatically.
    ///
    /// A person can have up to 16 identifiers. By default, devices are not linked,
    /// because several people may share a device.
    Link {
        #[command(flatten)]
        list: LinkFileArgs,

        #[command(flatten)]
        request: RequestArgs,

        #[command(flatten)]
        subject: SubjectArgs,
    },
    /// Propose unlinking identifiers from a person
    ///
    /// An unlinked identifier loses the opt-outs that it inherited through the link. This can turn
    /// a DENY into an ALLOW, so a second principal must approve the change; see `refrain changes`.
    /// Prints the opt-outs that would end.
    Unlink {
        /// Let all identifiers keep their inherited opt-outs, for an old address or recycled number
        #[arg(long)]
        keep_opt_outs: bool,

        /// Keep the named identifiers linked to each other, to separate two people
        ///
        /// The number or address that connected the two people is marked as shared.
        #[arg(long)]
        together: bool,

        /// Reason for the change, shown to the approver and auditors; must not contain personal
        /// data
        #[arg(long, value_name = "TEXT")]
        reason: Option<String>,

        #[command(flatten)]
        request: RequestArgs,

        #[command(flatten)]
        subject: SubjectArgs,
    },
    /// Propose that identifiers link nobody, or end that
    ///
    /// A marked identifier is unlinked, and later requests do not link it again. It is still
    /// recorded and matched. A second principal must approve the change; see `refrain changes`.
    Mark {
        /// The new mark
        mark: MarkName,

        /// Reason for the change, shown to the approver and auditors; must not contain personal
        /// data
        #[arg(long, value_name = "TEXT")]
        reason: Option<String>,

        #[command(flatten)]
        request: RequestArgs,

        #[command(flatten)]
        subject: SubjectArgs,
    },
}

#[derive(Debug, Clone, Copy, ValueEnum)]
pub enum MarkName {
    /// A value that staff or programs enter when they have no real one
    Placeholder,
    /// A number or an address that several people use
    Shared,
    /// One person's identifier; ends another mark
    Personal,
}

impl IdentifiersCommand {
    pub async fn run(self, session: &Session) -> CommandResult {
        match self {
            Self::Link { list, request, subject } => {
                if let Some(path) = &list.file {
                    return list.run(path, session).await;
                }
                let identifiers = subject.identifiers()?;
                let has_device =
                    identifiers.iter().any(|one| matches!(&*one.r#type, "device" | "ctv"));
                let effect = if has_device {
                    "a device inherits only the opt-outs of the GPC purposes and passes nothing \
                     back, unless its type is in --linked-types"
                } else {
                    "a future opt-out for any of these identifiers applies to all of them"
                };
                let link = LinkIdentifiersRequest {
                    request_id: request.id(session),
                    namespace: String::new(),
                    identifiers,
                };
                let response = session.client.link_identifiers(link).await?;
                let mut text = if response.changed {
                    let linked = session.output.paint.text(Good, "linked");
                    let revision = group_digits(response.revision);
                    format!(
                        "{linked}, revision {revision}: {effect}\nexisting opt-outs were copied, \
                         unless the identifier has newer consent; those from erasures are not copied"
                    )
                } else if response
                    .warnings
                    .iter()
                    .any(|one| matches!(&*one.reason, "VALUE_PLACEHOLDER" | "VALUE_SHARED"))
                {
                    "nothing changed: a placeholder or a shared identifier is never linked"
                        .to_owned()
                } else {
                    "nothing changed: the identifiers are already linked".to_owned()
                };
                if response.joined_accounts {
                    text = format!("{text}\n{JOINED_ACCOUNTS}");
                }
                let remaining = labels::remaining_opt_outs(&response.remaining_opt_outs);
                let missing = labels::missing_consents(&response.missing_consents);
                for sentence in remaining.into_iter().chain(missing) {
                    text = format!("{text}\n{sentence}");
                }
                session.output.show(text, json(&response))
            }
            Self::Unlink { keep_opt_outs, together, reason, request, subject } => {
                let (namespace, identifiers) = (String::new(), subject.identifiers()?);
                let change = if keep_opt_outs || together {
                    Change::UnlinkWithOptions(UnlinkWithOptions {
                        namespace,
                        identifiers,
                        keep_opt_outs,
                        together,
                    })
                } else {
                    Change::Unlink(UnlinkIdentifiers { namespace, identifiers })
                };
                warn_of_unshared_links(session).await;
                let propose = true;
                ProposeArgs { propose, request, reason }.propose(change, session).await
            }
            Self::Mark { mark, reason, request, subject } => {
                let mark = match mark {
                    MarkName::Placeholder => Mark::Placeholder,
                    MarkName::Shared => Mark::Shared,
                    MarkName::Personal => Mark::Personal,
                };
                let change = Change::Mark(MarkIdentifiers {
                    namespace: String::new(),
                    identifiers: subject.identifiers()?,
                    mark: mark.into(),
                });
                ProposeArgs { propose: true, request, reason }.propose(change, session).await
            }
        }
    }
}

/// Warns about each child with unshared links, if the caller may count them.
async fn warn_of_unshared_links(session: &Session) {
    let unshared = match session.client.unshared_links().await {
        Ok(unshared) => unshared,
        Err(error) if error.code() == Code::PermissionDenied => return,
        Err(error) => {
            return session
                .output
                .note(format_args!("warning: cannot count unshared links: {}", error.message()));
        }
    };
    for child in unshared.children {
        session.output.note(format_args!(
            "warning: {} has unshared links; in its family, links from before feature level 17 \
             also need an unlink in each child, and the preview does not cover them",
            child.namespace
        ));
    }
}
