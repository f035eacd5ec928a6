//! Arguments and output of `refrain backup` and `refrain restore`.

use std::{path::PathBuf, time::Duration};

use clap::{Args, Subcommand};
use refrain_backup::{BackupSource, Destination, Follow, Progress, RestoreOptions, RestorePoint};
use refrain_base::clock::{Millis, duration_ms};
use refrain_cli_client::{
    ClientArgs, CommandError, CommandResult, Output, Session, exit, group_digits, pluralize,
    revision, shutdown_signal, time,
};
use serde_json::json;
use tokio::{sync::oneshot, time::sleep};

/// Time limit for the last update of a continuous backup, within Kubernetes' default grace period.
const LAST_UPDATE_TIMEOUT: Duration = Duration::from_secs(20);

const ABOUT: &str = "Back up a running cluster\n\nA backup contains every event and the state at \
    the latest revision. The backup is encrypted with the recipients' public keys and verified as \
    it is written. Later backups to the same location are incremental.\n\nA token key that the \
    node generated is included. One that you supplied is not, so store it separately.\n\nThis \
    command requires the `backup` and `evidence` permissions, and uses as much memory as a node. If \
    a restore would lack a key, the command saves the opt-outs and then fails.";

#[derive(Debug, Subcommand)]
enum BackupCommand {
    /// Verify the integrity of a backup offline
    ///
    /// Decrypts the backup and recomputes the journal's Merkle root and the state hash. Fails if
    /// evidence keys or a generated token key are missing.
    Verify(VerifyArgs),
    /// Generate a backup key and print its recipient (public key)
    Key {
        /// File to write the key to; must not already exist
        ///
        /// Store the key off-site and separately from the backups.
        #[arg(value_name = "FILE")]
        file: PathBuf,
    },
}

#[derive(Debug, Args)]
#[command(about = "Back up a running cluster", long_about = ABOUT, after_help = exit::HELP)]
#[command(args_conflicts_with_subcommands = true, subcommand_negates_reqs = true)]
pub struct BackupArgs {
    #[command(subcommand)]
    command: Option<BackupCommand>,

    /// Backup location: a directory (created if missing), `s3://BUCKET/PATH`, `gs://BUCKET/PATH` or
    /// `az://CONTAINER/PATH`
    #[arg(value_name = "TO", required = true)]
    to: Option<String>,

    /// Public key to encrypt the backup to; may be repeated
    ///
    /// Either an `age1...` recipient, as printed by `refrain backup key` or `age-keygen`, or a file
    /// with one recipient per line.
    #[arg(long, value_name = "RECIPIENT", required = true)]
    recipient: Vec<String>,

    /// Run until interrupted, backing up new events continuously and the full cluster state once a
    /// day
    #[arg(long)]
    follow: bool,

    /// Minimum time between two updates, from 1s to 10m [default: 1s for a directory, 30s for a
    /// bucket]
    #[arg(long, value_name = "DURATION", requires = "follow", value_parser = interval)]
    interval: Option<Duration>,
}

fn interval(text: &str) -> Result<Duration, &'static str> {
    let millis = duration_ms(text, &["s", "m"]).filter(|millis| (1_000..=600_000).contains(millis));
    millis.map(Duration::from_millis).ok_or("expected a duration from 1s to 10m")
}

impl BackupArgs {
    /// Returns whether the command connects to a cluster.
    pub fn needs_cluster(&self) -> bool {
        self.command.is_none()
    }

    pub async fn run(self, client: ClientArgs, output: Output) -> CommandResult {
        match self.command {
            Some(BackupCommand::Verify(args)) => return args.run(&output).await,
            Some(BackupCommand::Key { file }) => {
                let recipient = refrain_backup::generate_key(&file)?;
                return output.show(&recipient, json!({ "recipient": recipient }));
            }
            None => {}
        }
        let destination = Destination::open(&self.to.unwrap_or_default(), &self.recipient)?;
        let interval = self.interval.unwrap_or(destination.default_interval());
        let (stop, stopped) = oneshot::channel();
        let follow = self.follow.then_some(Follow { interval, stopped });
        let signal = self.follow.then(shutdown_signal).transpose()?;
        let give_up = async {
            signal?.await;
            let _ = stop.send(());
            sleep(LAST_UPDATE_TIMEOUT).await;
            Some(CommandError::unavailable("stopped before the latest writes were backed up"))
        };
        let session = Session::new(client, output)?;
        let report = |progress| show_progress(progress, &session.output);
        let result = tokio::select! {
            result = refrain_backup::back_up(&session.client, destination, follow, report) => result,
            Some(failure) = give_up => Err(failure),
        };
        match result {
            Ok(()) => Ok(exit::OK),
            Err(failure) => Err(session.advise(failure).await),
        }
    }
}

fn show_progress(progress: Progress, output: &Output) -> Result<(), CommandError> {
    match progress {
        Progress::BackedUp {
            cluster_id,
            revision,
            new_events,
            repaired,
            missing_keys,
            supplied_token_key,
        } => {
            let text = format!(
                "backed up {}, up to revision {}",
                pluralize(new_events, "new event"),
                group_digits(revision)
            );
            let json = json!({
                "revision": revision,
                "new_events": new_events,
                "cluster_id": cluster_id,
                "repaired": repaired,
                "missing_evidence_keys": missing_keys,
                "supplied_token_key": supplied_token_key,
            });
            output.show(text, json)?;
            if !repaired.is_empty() {
                show_progress(Progress::Repaired(repaired), output)?;
            }
            if let Some(source) = supplied_token_key {
                // A node of the previous release does not name its key.
                let source = if source.is_empty() { "the nodes' token key file" } else { &source };
                output.note(format!(
                    "note: a restore also needs the token key, which is not in the backup; keep a \
                     copy of {source}"
                ));
            }
        }
        Progress::Repaired(names) => {
            let count = pluralize(names.len() as u64, "missing or damaged object");
            let example = names.first().map_or("", String::as_str);
            output.note(format!(
                "warning: repaired {count}, such as {example}\n  if a bucket lifecycle rule is \
                 deleting objects, exempt the backup from that rule"
            ));
        }
        Progress::EarliestRestorePoint(revision) => output.note(format!(
            "note: the events of erased people were removed before they were copied, so the \
             earliest restore point of this backup is revision {revision}"
        )),
        Progress::HoldsErasedPeople => output.note(
            "warning: this destination still holds the events of erased people\n  once `refrain \
             cluster status` shows no pending erasure, back up to a new destination and delete \
             this one",
        ),
        Progress::Incomplete(failure) => output.note(failure.text()),
        Progress::Interrupted(failure) => {
            let error = failure.text();
            output.note(format!(
                "{error}\n  the backup is paused and will keep retrying until the error is resolved"
            ));
        }
        Progress::Resumed => output.note("backup resumed"),
        Progress::NotReported(failure) => output.note(format!(
            "warning: the backup was not reported to the cluster: {}",
            failure.text().trim_start_matches("refrain: ")
        )),
    }
    Ok(())
}

fn missing_keys(count: u64) -> String {
    let opt_ins = pluralize(count, "opt-in");
    format!(
        "evidence keys are missing for {opt_ins}, so the affected evidence will be \
         unreadable after a restore"
    )
}

/// Location and decryption key of an existing backup.
#[derive(Debug, Args)]
struct SourceArgs {
    /// Backup location: a directory, `s3://BUCKET/PATH`, `gs://BUCKET/PATH` or
    /// `az://CONTAINER/PATH`
    #[arg(value_name = "FROM")]
    from: String,

    /// File containing the key that decrypts the backup
    #[arg(long, value_name = "FILE")]
    key: PathBuf,
}

impl From<SourceArgs> for BackupSource {
    fn from(args: SourceArgs) -> Self {
        Self { location: args.from, key_file: args.key }
    }
}

#[derive(Debug, Args)]
struct VerifyArgs {
    #[command(flatten)]
    from: SourceArgs,

    /// File of trusted public keys; the journal must be signed with one of these keys
    ///
    /// Use output from `refrain journal keys` that you saved while the nodes were known to be
    /// trustworthy. Without this flag, only the backup's internal consistency is verified.
    #[arg(long, value_name = "FILE")]
    keys: Option<PathBuf>,
}

impl VerifyArgs {
    async fn run(self, output: &Output) -> CommandResult {
        let verified = refrain_backup::verify(&self.from.into(), self.keys.as_deref()).await?;
        let (cluster, revision) = (verified.cluster_id, verified.revision);
        let text = format!(
            "verified the backup of cluster {cluster} up to revision {}",
            group_digits(revision)
        );
        if !verified.has_token_key && !verified.lacks_token_key {
            output.note("note: a restore also needs the token key, which is not in the backup");
        }
        let json = json!({
            "cluster_id": cluster,
            "revision": revision,
            "missing_evidence_keys": verified.missing_keys,
            "has_token_key": verified.has_token_key,
        });
        output.show(text, json)?;
        let advice = "run `refrain backup` again, with the `backup` and `evidence` permissions";
        if verified.lacks_token_key {
            let message = "the backup lacks the token key that the node generated, so it cannot be \
                restored without the node's disk";
            return Err(CommandError::data(message).advise(advice));
        }
        if verified.missing_keys > verified.abandoned_keys {
            return Err(CommandError::data(missing_keys(verified.missing_keys)).advise(advice));
        }
        if verified.missing_keys > 0 {
            output.note(format!("warning: {}", missing_keys(verified.missing_keys)));
        }
        Ok(exit::OK)
    }
}

/// Restore a backup into a new data directory
///
/// Works offline. Afterward, run `refrain serve` on the directory to start a new single-node
/// cluster. The new cluster has its own identity, journal name and signing keys. The old cluster's
/// stamps, overrides and proposed changes are no longer valid.
///
/// Never restart the old nodes. Their data directories may contain opt-outs that the backup
/// lacks. Keep the directories until you have replayed those opt-outs with
/// `refrain cluster bring-in`.
#[derive(Debug, Args)]
#[command(after_help = exit::HELP)]
pub struct RestoreArgs {
    #[command(flatten)]
    from: SourceArgs,

    /// Data directory to create; existing data is never overwritten
    #[arg(long, value_name = "DIR")]
    data: PathBuf,

    /// File containing the original cluster's token key; required unless the node generated it
    #[arg(long, value_name = "FILE")]
    token_key_file: Option<PathBuf>,

    /// Restore to this revision or point in time
    ///
    /// A time can be a timestamp (2026-01-31T12:00:00Z), a date (2026-01-31) or a duration before
    /// now (90m). Changes after the restore point are still applied if they restrict processing
    /// (such as opt-outs), but are discarded if they allow processing (such as opt-ins).
    #[arg(long, value_name = "TIME|REVISION", value_parser = parse_restore_point)]
    until: Option<RestorePoint>,

    /// Discard all changes after --until, including opt-outs; if a person opted out after that
    /// point, their data will be processed again
    #[arg(long, requires = "until")]
    forget_later: bool,
}

fn parse_restore_point(text: &str) -> Result<RestorePoint, String> {
    if let Ok(at) = revision(text) {
        return Ok(RestorePoint::Revision(at));
    }
    let at = time::parse_since(text)?;
    let seconds =
        u64::try_from(at.seconds).map_err(|_| "the time must not be before 1970".to_owned())?;
    let millis = u64::try_from(at.nanos / 1_000_000).unwrap_or(0);
    Ok(RestorePoint::Time(Millis(seconds.saturating_mul(1_000) + millis)))
}

impl RestoreArgs {
    pub async fn run(self, output: &Output) -> CommandResult {
        let options = RestoreOptions {
            source: self.from.into(),
            data: self.data,
            token_key_file: self.token_key_file,
            until: self.until,
            forget_later: self.forget_later,
        };
        let restored = refrain_backup::restore(&options).await?;
        for failure in &restored.damaged_keys {
            output.note(failure.text());
        }
        if restored.missing_keys > 0 {
            output.note(format!("warning: {}", missing_keys(restored.missing_keys)));
        }
        let (opt_outs, erasures) = (restored.replayed_opt_outs, restored.replayed_erasures);
        let data = options.data.display();
        let key = (options.token_key_file.as_ref())
            .map_or_default(|path| format!(" --token-key-file {}", path.display()));
        let retained = match options.until {
            Some(_) => format!(
                "preserved {} and {} that were recorded after the restore point\n",
                pluralize(opt_outs, "opt-out"),
                pluralize(erasures, "erasure")
            ),
            None => String::new(),
        };
        let caveat = if options.forget_later {
            " (this also recovers those that --forget-later discarded)"
        } else {
            ""
        };
        let text = format!(
            "restored up to revision {}; the new cluster ID is {}\n{retained}start the node: \
             refrain serve --data {data}{key}\nif the old cluster had a link key \
             or a peer key, add --link-key-file and --peer-key-file, or the links in sent emails \
             will fail\nan old node's data directory may contain opt-outs and erasures that the backup lacks; \
             before you delete the directory, copy them to the new cluster: refrain \
             cluster bring-in OLD_DATA_DIRECTORY{caveat}\nthen add more nodes and back up \
             the new cluster",
            group_digits(restored.until_revision),
            restored.cluster_id
        );
        let json = json!({
            "until_revision": restored.until_revision,
            "revision": restored.revision,
            "cluster_id": restored.cluster_id,
            "node_id": restored.node_id,
            "kept_opt_outs": opt_outs,
            "kept_erasures": erasures,
            "missing_evidence_keys": restored.missing_keys,
        });
        output.show(text, json)
    }
}
