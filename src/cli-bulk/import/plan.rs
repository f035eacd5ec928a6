//! Decides whether to start a new import or resume an interrupted one.

use std::time::Duration;

use refrain_cli_client::{CommandError, PhoneCountry, Session, group_digits, open_list};
use refrain_domain::Region;
use refrain_lists::{Line, Mapping, Table};

use super::{
    ImportArgs,
    resume::{self, PreviousRun, ResumeFile, ResumeHeader, StepRecord},
};

/// Advice shown when the input file does not match the resume file.
const MISMATCH_ADVICE: &str =
    "restore the original file to finish the interrupted import, or start over with --restart";

/// The import ID to use and, for a resumed import, the progress made by the earlier run.
pub struct ImportPlan {
    pub import_id: String,
    pub resume_file: Option<ResumeFile>,
    pub completed_steps: Vec<StepRecord>,
}

impl ImportArgs {
    /// Returns the region for a mapping that has none, and records it in `resume_header`.
    ///
    /// A new import uses the namespace's phone country. A resumed import must parse the list as the
    /// earlier run did, because the region determines which rows are valid and thus their indexes.
    pub async fn default_region(
        &mut self,
        resume_header: Option<&mut ResumeHeader>,
        session: &Session,
    ) -> Result<Option<Region>, CommandError> {
        let Session { client, output, .. } = session;
        if self.dry_run {
            // A dry run also works without a cluster, so do not wait for one to start.
            let builder = session.flags.builder()?.connect_patience(Duration::ZERO);
            let country = PhoneCountry::read(&builder.build()?, session).await;
            return Ok(country.announce(output));
        }
        let country = PhoneCountry::read(client, session).await;
        let country = country.require_response()?;
        let Some(header) = resume_header.filter(|_| self.import_id.is_none()) else {
            return Ok(country.announce(output));
        };
        let name = |region: Option<Region>| region.map(|region| region.to_string());
        let current = country.0.as_ref().ok();
        header.phone_country = current.map(|region| name(*region).unwrap_or_default());
        if !self.restart
            && let Ok(PreviousRun::Same(earlier, import_id, steps)) =
                ResumeFile::find(&resume::path_for(self.file()), header)
            && earlier.header.phone_country != header.phone_country
        {
            let local_position = steps.last().map_or(0, |record| record.next_row);
            let cluster_position =
                client.import_position(&import_id, "").await.map_err(resume_failure)?;
            if cluster_position >= local_position.max(1) {
                let (earlier, current) =
                    (earlier.header.phone_country, header.phone_country.clone());
                header.phone_country.clone_from(&earlier);
                return resumed_region(earlier.as_deref(), current.as_deref(), session);
            }
            // Nothing was imported, so replace the resume file to record the current country.
            self.restart = local_position == 0;
        }
        Ok(country.announce(output))
    }

    /// Decides whether to start a new import or resume an earlier run.
    ///
    /// `resume_header` is `None` for standard input, which has no resume file.
    pub async fn plan(
        &self,
        resume_header: Option<ResumeHeader>,
        mapping: &Mapping,
        session: &Session,
    ) -> Result<ImportPlan, CommandError> {
        let Session { client, output, .. } = session;
        let new =
            |import_id| ImportPlan { import_id, resume_file: None, completed_steps: Vec::new() };
        if let Some(import_id) = self.import_id.clone() {
            return Ok(new(import_id));
        }
        let Some(mut resume_header) = resume_header else {
            return Ok(new(client.new_request_id()));
        };
        let path = resume::path_for(self.file());
        let previous = if self.restart {
            PreviousRun::None
        } else {
            ResumeFile::find(&path, &resume_header).unwrap_or(PreviousRun::None)
        };
        match previous {
            PreviousRun::None => {}
            PreviousRun::Other => {
                let message = format!(
                    "the progress file {} belongs to an import that used a different input file or \
                     different flags",
                    path.display()
                );
                return Err(CommandError::data(message).advise(MISMATCH_ADVICE));
            }
            PreviousRun::Same(resume_file, import_id, completed_steps) => {
                let local_position = completed_steps.last().map_or(0, |record| record.next_row);
                let cluster_position =
                    client.import_position(&import_id, "").await.map_err(resume_failure)?;
                if cluster_position >= local_position {
                    if let Some(record) = completed_steps.last() {
                        self.verify_prefix(record, mapping)?;
                    }
                    // Only the hash of the whole file covers rows that the earlier run sent but did
                    // not record.
                    let earlier = resume_file.header.sha256.as_ref();
                    if cluster_position > local_position
                        && earlier.is_some_and(|hash| Some(hash) != resume_header.sha256.as_ref())
                    {
                        let message = "the file has changed since the import was interrupted";
                        return Err(CommandError::data(message).advise(MISMATCH_ADVICE));
                    }
                    if cluster_position > 0 {
                        let row = group_digits(cluster_position);
                        output
                            .note(format_args!("resuming the interrupted import after row {row}"));
                    }
                    return Ok(ImportPlan {
                        import_id,
                        resume_file: Some(*resume_file),
                        completed_steps,
                    });
                }
                output.note(
                    "the cluster has no matching record of the interrupted import; starting over",
                );
            }
        }
        resume_header.import_id = client.new_request_id();
        let resume_file = ResumeFile::create(&path, &resume_header);
        let resume_file = resume_file.inspect_err(|error| {
            output.note(format_args!(
                "cannot write {} ({error}); if this import is interrupted, resume it with \
                 --import-id {}",
                path.display(),
                resume_header.import_id
            ));
        });
        Ok(ImportPlan { resume_file: resume_file.ok(), ..new(resume_header.import_id) })
    }

    /// Fails unless the file still starts with the rows that the earlier run imported.
    fn verify_prefix(&self, record: &StepRecord, mapping: &Mapping) -> Result<(), CommandError> {
        let read_failure = |error| self.list_failure(&error);
        let (input, _) =
            open_list(self.file(), "verifying").map_err(|error| self.read_failure(&error))?;
        let mut table = Table::open(input, mapping).map_err(read_failure)?;
        let mut rows = 0;
        while rows < record.next_row
            && let Some(line) = table.next().map_err(read_failure)?
        {
            rows += u64::from(matches!(line, Line::Row(..)));
        }
        if rows == record.next_row && hex::encode(table.sha256()) == record.sha256 {
            return Ok(());
        }
        let message = format!(
            "the first {} rows do not match the rows already imported; either the file has changed \
             since the import was interrupted, or an earlier version of Refrain parsed the file \
             differently",
            group_digits(record.next_row)
        );
        Err(CommandError::data(message).advise(MISMATCH_ADVICE))
    }
}

/// Returns the region for a resumed import whose two runs have different values of
/// [`ResumeHeader::phone_country`].
fn resumed_region(
    earlier: Option<&str>,
    current: Option<&str>,
    session: &Session,
) -> Result<Option<Region>, CommandError> {
    match (earlier, current) {
        (Some(earlier), Some(current)) => {
            let [earlier, current] =
                [earlier, current].map(|country| if country.is_empty() { "none" } else { country });
            let message = format!(
                "the namespace's phone country has changed from {earlier} to {current} since the \
                 import was interrupted"
            );
            Err(CommandError::data(message)
                .advise("start over with --restart, and set the list's country with --region"))
        }
        (Some(earlier), None) => {
            session.output.note(
                "cannot read the namespace's phone country; keeping the setting of the \
                 interrupted import",
            );
            Ok(Region::parse(earlier).ok())
        }
        (None, Some("") | None) => Ok(None),
        (None, Some(current)) => {
            session.output.note(format_args!(
                "the import was started without the namespace's phone country, so phone numbers \
                 are not validated for {current}; to validate them, start over with --restart"
            ));
            Ok(None)
        }
    }
}

/// Converts the error of an attempt to resume, with advice if the import was undone.
pub fn resume_failure(error: refrain_client::Error) -> CommandError {
    if error.reason() != "IMPORT_UNKNOWN" {
        return error.into();
    }
    CommandError::from(error).advise(
        "an import that was undone cannot be resumed: to import the rows again, omit --import-id, \
         and pass --restart if the input is a file",
    )
}

impl ImportPlan {
    /// Returns the first row whose result the resume file lacks. The cluster may have rejected
    /// later rows without the earlier run learning of it.
    pub fn first_unreported_row(&self) -> u64 {
        let recorded = self.completed_steps.last().map_or(0, |step| step.next_row);
        self.resume_file.as_ref().map_or(u64::MAX, |_| recorded)
    }
}
