//! Flags, input and errors shared by the commands that read a list.

use std::{fs::File, io, path::Path};

use clap::Args;
use indicatif::ProgressBar;
use refrain_command::target::is_pipe;
use refrain_domain::Region;
use refrain_lists::{Input, Mapping, Question, TableError};

use super::{CommandError, progress};

/// Flags that locate the identifiers in a list.
#[derive(Debug, Args)]
pub struct TableArgs {
    /// Set the type of a named column, such as `email=Contact`; may be repeated
    ///
    /// TYPE is an identifier type, `sha256_email`, `sha256_phone`, `id`, `purposes`, or `ignore` to
    /// skip the column. Most column names are recognized automatically.
    #[arg(long, value_name = "TYPE=NAME", value_parser = column)]
    pub column: Vec<(String, String)>,

    /// Country (such as US) to assume for phone numbers that have no country code [default: the
    /// namespace's phone country]
    #[arg(long, value_name = "COUNTRY", value_parser = country)]
    pub region: Option<Region>,

    /// Column with each row's country, for phone numbers that have no country code [default:
    /// detected by name; except in a scrub, only if --region is set or has a default]
    #[arg(long, value_name = "NAME")]
    country_column: Option<String>,

    /// Sheet to read in a workbook [default: the only visible sheet with identifiers]
    #[arg(long, value_name = "NAME")]
    sheet: Option<String>,

    /// File to read in a ZIP archive [default: the only file with identifiers]
    #[arg(long, value_name = "NAME")]
    member: Option<String>,
}

impl TableArgs {
    /// Overrides the entries of `mapping` with the flags that are set.
    pub fn apply(&self, mut mapping: Mapping) -> Mapping {
        for (kind, name) in &self.column {
            mapping.set_column(name, kind);
        }
        Mapping {
            region: self.region.or(mapping.region),
            country_column: self.country_column.clone().or(mapping.country_column),
            sheet: self.sheet.clone().or(mapping.sheet),
            member: self.member.clone().or(mapping.member),
            ..mapping
        }
    }
}

fn country(text: &str) -> Result<Region, String> {
    let region = Region::parse(text).ok().filter(|region| region.is_country());
    region.ok_or_else(|| "expected an ISO 3166-1 country code, such as US".to_owned())
}

/// Parses a `TYPE=NAME` column mapping.
fn column(text: &str) -> Result<(String, String), String> {
    let (kind, name) = text.split_once('=').unwrap_or_default();
    if kind.is_empty() || name.is_empty() {
        return Err("expected TYPE=NAME, such as email=Address".to_owned());
    }
    Ok((kind.to_owned(), name.to_owned()))
}

/// Opens the list at `path`, or standard input for `-`, with a hidden progress bar. The bar has a
/// length only if the list is a regular file.
pub fn open_list(path: &Path, label: &str) -> io::Result<(Input, ProgressBar)> {
    let reader: Box<dyn io::Read + Send> = if is_pipe(path) {
        Box::new(io::stdin())
    } else {
        let file = File::open(path)?;
        let metadata = file.metadata()?;
        if metadata.is_file() {
            let bar = progress(label, Some(metadata.len()));
            let observer = bar.clone();
            return Ok((Input::file(file, move |position| observer.set_position(position))?, bar));
        }
        Box::new(file)
    };
    let bar = progress(label, None);
    Ok((Input::stream(bar.wrap_read(reader)), bar))
}

/// Converts an error from reading the list at `path` for the subcommand `command`.
pub fn list_failure(command: &str, path: &Path, error: &TableError) -> CommandError {
    let name = if is_pipe(path) { "standard input".to_owned() } else { path.display().to_string() };
    match error {
        TableError::Ambiguous(questions) if questions.len() == 1 => {
            let flags = questions.iter().flat_map(Question::flags);
            flags.fold(CommandError::data(format!("{name}: {error}")), CommandError::advise)
        }
        TableError::Ambiguous(questions) => {
            let failure =
                CommandError::data(format!("{name} raises {} questions", questions.len()));
            let describe = |(number, question): (u32, &Question)| {
                let flags = question.flags().join("\n  ");
                format!("{number}. {question}\n  {flags}").replace('\n', "\n   ")
            };
            let described = (1..).zip(questions).map(describe);
            described.fold(failure, CommandError::advise)
        }
        TableError::Invalid(_) => CommandError::data(format!("{name}: {error}"))
            .advise(format!("see `refrain {command} --help`")),
        TableError::Unreadable(_) => CommandError::data(format!("{name}: {error}")),
    }
}
