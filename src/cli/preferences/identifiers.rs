//! `refrain identifiers`: links, unlinks and marks identifiers.

use clap::{Subcommand, ValueEnum};
use refrain_cli_bulk::import::links::{LinkFileArgs, link_failure};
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
    /// Linked accounts and email addresses are one person, whose past and future opt-outs apply to
    /// all of them. Consents, bounces and erasures do not follow links. An opt-out, opt-in or
    /// imported row also links the identifiers that it names.
    ///
    /// By default, phone numbers, devices and custom IDs are only attached to their users, and do
    /// not make them one person. The same applies to a crowd: an account with more than four
    /// addresses, or an address with more than four accounts.
    ///
    /// A person can have up to 16 accounts and addresses.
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
    /// Deletes the links of the named identifiers, which ends the opt-outs that came through them.
    /// This can turn a DENY into an ALLOW, so a second principal must approve the change; see
    /// `refrain changes`. Prints the opt-outs that would end.
    Unlink {
        /// Let all identifiers keep their opt-outs, for an old address or a recycled number
        #[arg(long)]
        keep_opt_outs: bool,

        /// Link the named identifiers to each other, to separate them from another person
        ///
        /// They must belong to one person, or be linked to a common identifier. They keep their
        /// devices. An address that both people's accounts use is marked as shared.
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
    /// Propose marking identifiers as placeholders, shared or personal
    ///
    /// A mark decides whether opt-outs pass through an identifier. Its own opt-outs are still
    /// recorded. A second principal must approve the change; see `refrain changes`.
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
    /// A value that staff or programs enter when they have no real one; it loses its links, and
    /// gets no new ones
    Placeholder,
    /// A number or an address that several people use; it keeps its links, but passes no opt-out
    /// to its users
    Shared,
    /// One person's identifier; ends another mark, and is never a crowd, however many accounts or
    /// addresses it has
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
                let has_type = |name: &str| identifiers.iter().any(|one| one.r#type == name);
                let effect = if has_type("device") || has_type("ctv") {
                    "a device follows its users' opt-outs of the GPC purposes and passes nothing \
                     back, unless its type is in --linked-types"
                } else if has_type("phone") {
                    "the number follows its users' opt-outs, but does not make them one person"
                } else {
                    "the person's past and future opt-outs apply to these identifiers"
                };
                let count = identifiers.len();
                let link = LinkIdentifiersRequest {
                    request_id: request.id(session),
                    namespace: String::new(),
                    identifiers,
                    region: list.region().map_or_default(|region| region.to_string()),
                };
                let response = session.client.link_identifiers(link).await.map_err(link_failure)?;
                let warns = |reason: &str| response.warnings.iter().any(|one| one.reason == reason);
                let is_single = count - usize::from(warns("GROUP_UNCHANGED")) < 2;
                let mut text = if let Some(region) = list.region().filter(|_| is_single) {
                    let outcome = if response.changed { "stored" } else { "nothing changed by" };
                    format!(
                        "{outcome} the region {region}, revision {}",
                        group_digits(response.revision)
                    )
                } else if response.changed {
                    let linked = session.output.paint.text(Good, "linked");
                    let revision = group_digits(response.revision);
                    let effect = if warns("VALUE_SHARED") {
                        "the shared identifier passes no opt-out to its users"
                    } else {
                        effect
                    };
                    let region =
                        list.region().map_or_default(|one| format!(" with the region {one}"));
                    format!(
                        "{linked}{region}, revision {revision}: {effect}\n\
                         consents, bounces and erasures do not follow links"
                    )
                } else if warns("VALUE_PLACEHOLDER") {
                    "nothing changed: a placeholder is never linked".to_owned()
                } else {
                    "nothing changed: the identifiers are already linked, or their types cannot be"
                        .to_owned()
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
