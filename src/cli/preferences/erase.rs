//! `refrain erase`: erases a person.

use std::{io::Write as _, path::PathBuf};

use clap::Args;
use refrain_cli_client::{
    CommandError, CommandResult, Good, RequestArgs, Session, SubjectArgs, group_digits, json,
};
use refrain_command::target::{self, Target};
use refrain_formats::labels;
use refrain_proto::v1::{ErasePersonRequest, ErasePersonResponse};

/// Permanently erase a person, and keep only an opt-out of all purposes
///
/// Covers the linked identifiers and devices that nobody else uses, in all related namespaces.
/// Removes the person's opt-ins, links, region, evidence, list memberships and processing reports.
/// Their earlier events disappear from their history at once, and are deleted from every node
/// within the erasure period. The command shows what the erasure covers, and asks for confirmation.
#[derive(Debug, Args)]
#[allow(clippy::struct_excessive_bools, reason = "independent flags")]
pub struct EraseArgs {
    /// Erase only the named identifiers, and only in this namespace
    #[arg(long)]
    only_named: bool,

    /// Erase all linked identifiers, even those that another account or address uses
    #[arg(long)]
    linked: bool,

    /// With --only-named, also erase them in the namespace's parent, siblings and children
    #[arg(long)]
    related_namespaces: bool,

    /// Confirm that all accounts and addresses that share the identifiers are meant
    ///
    /// Without this flag, other accounts keep their consents and evidence.
    #[arg(long)]
    several_accounts: bool,

    /// Only show what the erasure would cover
    #[arg(long, conflicts_with_all = ["yes", "confirmation"])]
    dry_run: bool,

    /// Do not ask for confirmation; required in scripts
    #[arg(long)]
    yes: bool,

    /// Write the signed confirmation, an HTML document, to this new file
    #[arg(long, value_name = "FILE")]
    confirmation: Option<PathBuf>,

    #[command(flatten)]
    request: RequestArgs,

    #[command(flatten)]
    subject: SubjectArgs,
}

const SEVERAL_ACCOUNTS: &str = "pass --several-accounts if all of these are meant, as after a \
    merge or a change of address; otherwise name the person's account and own identifiers, without \
    --linked, or pass --only-named";

fn describe(erasure: &ErasePersonResponse, named: usize, is_preview: bool) -> String {
    let fields = labels::erasure(erasure).into_iter();
    let mut lines: Vec<_> =
        fields.map(|(name, value)| format!("  {:<17} {value}", name.to_lowercase())).collect();
    if erasure.other_identifiers > 0 {
        let advice = if is_preview {
            "the other linked identifiers may be another customer's; name those that are this \
             person's, because an erasure deletes the links"
        } else {
            "the linked identifiers were not erased; they may be another customer's, so erase them \
             only if they are this person's"
        };
        lines.push(advice.to_owned());
    }
    if erasure.needs_several_accounts {
        lines.push(SEVERAL_ACCOUNTS.to_owned());
    }
    if erasure.other_namespaces > 0 {
        let advice = if is_preview {
            "without --only-named, the erasure also covers the related namespaces"
        } else {
            "the links are gone, so to cover the related namespaces, name every identifier of the \
             person, without --only-named"
        };
        lines.push(advice.to_owned());
    }
    if !erasure.incomplete_namespaces.is_empty() {
        lines.push(
            "warning: name all of the person's identifiers to erase them in every namespace"
                .to_owned(),
        );
    }
    if erasure.identifier_types.len() <= named
        && erasure.events.is_some_and(|counts| counts.removed + counts.kept == 0)
    {
        lines.push(
            "warning: no earlier events were found; check the spelling and the namespace"
                .to_owned(),
        );
    }
    lines.join("\n")
}

async fn erase(
    session: &Session,
    request: ErasePersonRequest,
) -> Result<ErasePersonResponse, CommandError> {
    let whole_person = request.whole_person;
    session.client.erase_person(request).await.map_err(|error| {
        let is_too_wide = matches!(error.reason(), "PERMISSION_DENIED" | "FEATURE_LEVEL_NEEDED");
        let failure = CommandError::from(error);
        if !whole_person || !is_too_wide {
            return failure;
        }
        failure.advise(
            "nothing was erased; --only-named leaves out the linked identifiers and the related \
             namespaces",
        )
    })
}

impl EraseArgs {
    pub async fn run(self, session: &Session) -> CommandResult {
        let output = &session.output;
        let mut request = ErasePersonRequest {
            identifiers: self.subject.identifiers()?,
            linked: self.linked,
            related_namespaces: self.related_namespaces,
            several_accounts: self.several_accounts,
            whole_person: !self.only_named,
            ..Default::default()
        };
        let (path, named) = (self.confirmation.as_deref(), request.identifiers.len());
        if path.is_some_and(std::path::Path::is_file) {
            return Err(CommandError::usage("the --confirmation file already exists")
                .advise("choose another path"));
        }
        let file = path.map(|path| Target::create(path, false, 0o600)).transpose()?;
        let preview =
            erase(session, ErasePersonRequest { preview: true, ..request.clone() }).await?;
        if preview.whole_person != request.whole_person {
            return Err(CommandError::rejected(
                "nothing was erased: the node is too old to erase the whole person",
            )
            .advise("upgrade the cluster, or pass --only-named"));
        }
        if !self.yes {
            let text = format!("the erasure would cover:\n{}", describe(&preview, named, true));
            if self.dry_run {
                return output.show(text, json(&preview));
            }
            if preview.needs_several_accounts {
                return Err(CommandError::rejected(format!("nothing was erased; {text}")));
            }
            if !output.is_interactive() {
                return Err(CommandError::usage(
                    "nothing was erased: an erasure cannot be undone, and needs confirmation",
                )
                .advise("preview it with --dry-run, and then pass --yes"));
            }
            if !output.confirm(&format!("{text}\nErase this person? This cannot be undone.")) {
                return Err(CommandError::other("nothing was erased"));
            }
            request.scope = preview.scope;
        }
        request.request_id = self.request.id(session);
        let erased = erase(session, request).await?;
        let again = format!("--request-id {} --confirmation FILE", erased.request_id);
        let mut text = format!(
            "{}, revision {}: only an opt-out of all purposes remains\n{}",
            output.paint.text(Good, "erased"),
            group_digits(erased.revision),
            describe(&erased, named, false),
        );
        match file.zip(path) {
            Some((file, path)) => {
                let written = (&*file.file).write_all(erased.confirmation.as_bytes());
                written
                    .map_err(CommandError::from)
                    .and_then(|()| target::finish(vec![file]))
                    .map_err(|failure| {
                        failure.advise(format!(
                            "the person was erased; repeat the command with {again}"
                        ))
                    })?;
                if !target::is_pipe(path) {
                    text = format!("{text}\nwrote the confirmation to {}", path.display());
                }
            }
            None => {
                text = format!(
                    "{text}\nto save the signed confirmation, repeat the command now with {again}"
                );
            }
        }
        if path.is_some_and(target::is_pipe) {
            output.note(text);
            return Ok(refrain_command::exit::OK);
        }
        output.show(text, json(&erased))
    }
}
