//! `refrain migrate consents`: records each row of an export as a backdated opt-in.

use std::{mem, path::PathBuf, sync::Arc};

use clap::Args;
use refrain_base::atomic_file::parent_dir;
use refrain_cli_client::{CommandError, CommandResult, Session, exit};
use refrain_command::target::is_pipe;
use refrain_lists::{ConsentMapping, Mapping, migration::Consents, parse_condition};
use serde_json::json;

use super::{
    ExportArgs,
    findings::{Findings, Outcome},
    loader::Loader,
    revocations::{RevocationCounts, RevokedFile},
};
use crate::{
    import::{groups, undo::namespace_flag},
    mapping::set_conditions,
};

/// Record the consents in a file as opt-ins, each with its original date and evidence
///
/// A consent revokes only the opt-outs from before its date. A consent that Refrain already has is
/// not sent again, so the command can be repeated or restarted at any time. It requires the
/// `opt_in` and `check` permissions.
///
/// A row is rejected if it lacks a date or evidence, or if another column or row shows that the
/// consent was withdrawn or never confirmed. The exit status is then 65.
///
/// A load cannot be undone, so a flag must explain each unknown column. Before an opt-out is
/// revoked, it is written to a file, and the command that restores it is printed. An identifier of
/// another channel, such as a phone number in a load for email, counts only if --column names it.
#[derive(Debug, Args)]
pub struct ConsentsArgs {
    /// Column with the time at which each person consented [default: detected by name, such as
    /// `consented_at`]
    ///
    /// Against recorded opt-outs, a time without a UTC offset counts from its earliest instant in
    /// any time zone, unless --time-zone is given.
    #[arg(long, value_name = "NAME")]
    time_column: Option<String>,

    /// Accept consents without a date
    ///
    /// Every opt-out outranks such a consent, even one that is imported later. The evidence says
    /// that the date is unknown, and defaults to the row's status.
    #[arg(long, conflicts_with = "valid_for")]
    undated: bool,

    /// Column with the evidence of consent; may be repeated to append optional columns
    #[arg(long, value_name = "NAME")]
    evidence_column: Vec<String>,

    /// Column with the time at which each consent ends [default: detected by name, such as
    /// `expires_at`]
    #[arg(long, value_name = "NAME")]
    expiry_column: Vec<String>,

    /// Load only the rows of one list or brand; may be repeated
    ///
    /// Works like --only-if, except that the other rows never withdraw a consent.
    #[arg(long, value_name = "COLUMN=VALUES", value_parser = parse_condition)]
    scope: Vec<(String, Vec<String>)>,

    /// Number of days after its date at which each consent expires, unless a column such as
    /// `expires_at` has an earlier date
    #[arg(long, value_name = "DAYS", value_parser = clap::value_parser!(u32).range(1..=36_500))]
    valid_for: Option<u32>,

    /// Version of the consent text that all selected people saw; required if the purpose specifies
    /// a version
    #[arg(long, value_name = "VERSION", default_value = "")]
    consent_text: String,

    /// Predict the result of each row from the cluster's current state, and record nothing
    #[arg(long)]
    dry_run: bool,

    /// Load the file even if more than 50 consents with the same time revoke opt-outs
    #[arg(long)]
    allow_revocations: bool,

    /// Directory for the file of revoked opt-outs [default: that of FILE, or else the current one]
    #[arg(long, value_name = "DIR")]
    revoked_dir: Option<PathBuf>,

    #[command(flatten)]
    export: ExportArgs,
}

impl ConsentsArgs {
    pub async fn run(self, session: &Session) -> CommandResult {
        let (args, output) = (&self.export, &session.output);
        let mut mapping = self.mapping()?;
        let (input, job) = args.open(&mut mapping, "", session).await?;
        let purpose = &job.lookup.template.purpose;
        self.check_purpose(purpose, session).await?;
        let types = groups::type_rules(&mapping, session).await?;
        if let Some(kind) = mapping.columns.values().find(|kind| types.is_group(kind)) {
            let message = format!("`{kind}` is a group type, and a group gives no consent");
            return Err(CommandError::usage(message).advise("pass --column ignore=NAME instead"));
        }
        let mut consents = Consents::open(input, mapping).map_err(|error| args.failure(&error))?;
        for note in consents.notes() {
            output.note(note);
        }
        let (report, header) = (args.report.as_deref(), consents.export.header());
        let mut findings = Findings::create(report, header, !self.dry_run, output.format)?;
        let loader = Arc::new(Loader {
            lookup: job.lookup.clone(),
            valid_for_days: self.valid_for,
            consent_text: self.consent_text.clone(),
            is_dry_run: self.dry_run,
            counts: RevocationCounts::default(),
            revoked: self.revoked_file(purpose, session),
        });
        if !self.allow_revocations {
            let loader = Arc::clone(&loader);
            let count = move |rows| Arc::clone(&loader).count(rows);
            consents = job.process(consents, None, count).await?;
            consents.rewind().map_err(|error| args.failure(&error))?;
        }
        if !self.dry_run {
            loader.counts.check()?;
        }
        let shared = Arc::clone(&loader);
        let load = move |rows| Arc::clone(&shared).load(rows);
        let consents = match job.process(consents, Some(&mut findings), load).await {
            Ok(consents) => consents,
            Err(failure) => return Err(findings.abandon(failure).await),
        };
        let title = if self.dry_run {
            "dry run, nothing was changed; expected results for"
        } else {
            "read"
        };
        let outcomes =
            [Outcome::Recorded, Outcome::Resubscribed, Outcome::Unchanged, Outcome::Superseded];
        let json = json!({ "dry_run": self.dry_run, "restore_command": loader.revoked.command() });
        findings.finish((title, json), &outcomes, output).await?;
        loader.counts.check()?;
        args.mapping.save(&consents.mapping)?;
        Ok(match findings.count(Outcome::Rejected) {
            0 => exit::OK,
            _ => exit::DATA,
        })
    }

    /// Returns the mapping from the file and the flags.
    fn mapping(&self) -> Result<Mapping, CommandError> {
        let mut mapping = self.export.load_mapping()?;
        // A mapping for an import may select the opt-outs by something other than a status.
        let selects_rows = mapping.all_rows || !mapping.only_if.is_empty();
        mapping.subscribers |= !selects_rows || mapping.consent != ConsentMapping::default();

        // The file's common conditions are scopes. Those from --only-if may be about a status.
        let scopes: Vec<String> = mapping.only_if.keys().cloned().collect();
        self.export.rows.apply(&mut mapping);
        let Mapping { consent, only_if, .. } = &mut mapping;
        for (name, values) in mem::take(only_if) {
            let all = if scopes.contains(&name) { &mut *only_if } else { &mut consent.only_if };
            all.insert(name, values);
        }
        set_conditions(only_if, &self.scope);

        // The `columns` of a mapping file may have been detected, so they do not count as named.
        let named = self.export.mapping.table.column.iter();
        consent.named_columns.extend(named.map(|(_, name)| name.clone()));
        consent.named_columns.sort_unstable();
        consent.named_columns.dedup();

        consent.time_column = self.time_column.clone().or(consent.time_column.take());
        consent.undated |= self.undated;
        if !self.evidence_column.is_empty() {
            consent.evidence_columns.clone_from(&self.evidence_column);
        }
        if !self.expiry_column.is_empty() {
            consent.expiry_columns.clone_from(&self.expiry_column);
        }
        if consent.undated && self.valid_for.is_some() {
            return Err(CommandError::usage("--valid-for needs the date of every consent")
                .advise("remove `undated` from the mapping"));
        }
        Ok(mapping)
    }

    fn revoked_file(&self, purpose: &str, session: &Session) -> RevokedFile {
        let (input, current) = (&self.export.file, PathBuf::from("."));
        let dirs = match &self.revoked_dir {
            Some(dir) => vec![dir.clone()],
            None if is_pipe(input) => vec![current],
            None => vec![parent_dir(input).to_owned(), current],
        };
        RevokedFile::new(dirs, purpose.to_owned(), namespace_flag(session), session.output.format)
    }

    /// Requires the purpose's current name, under which the cluster lists existing consents.
    async fn check_purpose(&self, name: &str, session: &Session) -> Result<(), CommandError> {
        let all = session.client.purposes().await?;
        let mut purposes = all.purposes.iter();
        let Some(purpose) = purposes.find(|one| one.name == name && !one.essential) else {
            let message = format!("`{name}` is not the current name of a nonessential purpose");
            return Err(CommandError::data(message).advise("see `refrain purpose list`"));
        };
        let version = &purpose.consent_text;
        if !version.is_empty() && *version != self.consent_text {
            let message = format!("`{name}` requires version {version} of the consent text");
            return Err(CommandError::data(message).advise(format!(
                "select only the consents to that text, and pass --consent-text {version}"
            )));
        }
        Ok(())
    }
}
