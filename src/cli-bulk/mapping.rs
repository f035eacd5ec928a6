//! The flags that define how a list is interpreted. Each command has the groups that concern it.

use std::{
    fs::File,
    io::Read as _,
    path::{Path, PathBuf},
};

use clap::Args;
use refrain_base::{atomic_file, limits::MAX_MAPPING_BYTES};
use refrain_cli_client::{CommandError, PhoneCountry, Session, TableArgs};
use refrain_command::target::{is_pipe, is_same_file};
use refrain_domain::escaped;
use refrain_lists::{Conditions, DateOrder, Mapping, Rule, Zone, parse_condition};

/// The mapping file, and the flags that locate the identifiers.
#[derive(Debug, Args)]
#[command(next_help_heading = "Mapping")]
pub struct MappingArgs {
    #[command(flatten)]
    pub table: TableArgs,

    /// Read the mapping from a TOML file; flags override its entries
    #[arg(long, value_name = "FILE")]
    pub mapping: Option<PathBuf>,

    /// Write the complete mapping to a file, for use with --mapping
    ///
    /// The file is written at the end, unless the command stops at a question. A command that uses
    /// it stops if the list has a new column.
    #[arg(long, value_name = "FILE")]
    pub save_mapping: Option<PathBuf>,
}

impl MappingArgs {
    /// Returns the mapping from the file and the flags.
    pub fn load(&self) -> Result<Mapping, CommandError> {
        let from_file = self.mapping.as_deref().map(read_file).transpose()?;
        Ok(self.table.apply(from_file.unwrap_or_default()))
    }

    /// Returns the mapping of a file whose people are looked up for one purpose.
    pub async fn load_to_check(
        &self,
        purpose: Option<&String>,
        session: &Session,
    ) -> Result<Mapping, CommandError> {
        let mut mapping = self.load()?;
        if let Some(purpose) = purpose {
            mapping.purposes = vec![purpose.clone()];
        }
        let mut mapping = require_one_purpose(mapping)?;
        crate::level::require_level_19(&session.client).await?;
        if mapping.region.is_none() {
            let country = PhoneCountry::read(&session.client, session).await;
            mapping.region = country.require_response()?.announce(&session.output);
            mapping.is_region_implied = true;
        }
        Ok(mapping)
    }

    /// Rejects an output file that would overwrite the list or a mapping.
    pub fn check_outputs(&self, list: &Path, outputs: &[&Path]) -> Result<(), CommandError> {
        let list = if is_pipe(list) { Path::new("/dev/stdin") } else { list };
        if self.save_mapping.as_ref().is_some_and(|path| is_same_file(path, list)) {
            return Err(CommandError::usage("--save-mapping would overwrite the list"));
        }
        let inputs = self.mapping.iter().chain(&self.save_mapping).map(PathBuf::as_path);
        let inputs: Vec<&Path> = inputs.chain([list]).collect();
        for output in outputs.iter().filter(|output| !is_pipe(output)) {
            if inputs.iter().any(|input| is_same_file(output, input)) {
                let message = format!("{} is used more than once", output.display());
                return Err(CommandError::usage(message)
                    .advise("use a different path for the input and for each output"));
            }
        }
        Ok(())
    }

    /// Writes `mapping` to the file given with `--save-mapping`.
    pub fn save(&self, mapping: &Mapping) -> Result<(), CommandError> {
        let Some(path) = &self.save_mapping else {
            return Ok(());
        };
        atomic_file::overwrite(path, mapping.to_string()).map_err(CommandError::file("write", path))
    }
}

/// The flags that select rows.
#[derive(Debug, Args)]
#[command(next_help_heading = "Mapping")]
pub struct RowArgs {
    /// Treat the rows that have one of these values in a column as opt-outs; may be repeated
    ///
    /// For example, `status=unsubscribed,cleaned`. Case and punctuation are ignored. An empty value
    /// matches a blank cell, and `*` matches any other. A value also matches one tag of a list such
    /// as `vip, unsubscribed`. An explicit opt-out in another column still counts, unless that
    /// column is excluded with `--column ignore=NAME`.
    #[arg(long, value_name = "COLUMN=VALUES", value_parser = Rule::opted_out_if)]
    opted_out_if: Vec<Rule>,

    /// Skip the rows that do not have one of these values in a column; may be repeated
    ///
    /// For example, `direction=inbound`. Values are matched as for --opted-out-if.
    #[arg(long, value_name = "COLUMN=VALUES", value_parser = parse_condition)]
    only_if: Vec<(String, Vec<String>)>,

    /// How to read a date such as 03/04/2026: `day-first` or `month-first` [default: detected from
    /// the whole column, except in a consent load]
    #[arg(long, value_name = "ORDER", value_parser = date_order)]
    date_format: Option<DateOrder>,

    /// Zone of the times that have no UTC offset, such as Europe/Berlin, UTC or +01:00 [default:
    /// the latest zone for an opt-out, and the earliest for a consent]
    #[arg(long, value_name = "ZONE", value_parser = Zone::parse, allow_hyphen_values = true)]
    time_zone: Option<Zone>,

    /// Dotted path of the array of people in a JSON document, such as `data.results` [default:
    /// detected]
    #[arg(long, value_name = "PATH")]
    json_path: Option<String>,
}

impl RowArgs {
    pub fn apply(&self, mapping: &mut Mapping) {
        mapping.all_rows &= self.opted_out_if.is_empty();
        mapping.subscribers &= self.opted_out_if.is_empty();
        mapping.set_rules(self.opted_out_if.clone());
        set_conditions(&mut mapping.only_if, &self.only_if);
        mapping.date_format = self.date_format.or(mapping.date_format);
        mapping.time_zone = self.time_zone.clone().or(mapping.time_zone.take());
        mapping.json_path = self.json_path.clone().or(mapping.json_path.take());
    }
}

/// The flags that describe the opt-outs in a list.
#[derive(Debug, Args)]
#[command(next_help_heading = "Mapping")]
pub struct OptOutArgs {
    /// Treat every row as an opt-out, including rows marked as subscribed
    #[arg(long, conflicts_with = "opted_out_if")]
    pub all_rows: bool,

    /// Treat the selected rows as bounces, which deny only the address itself
    ///
    /// A row that also states an unsubscribe or a complaint remains an opt-out. Without this flag,
    /// a row is a bounce if its status or reason says so.
    #[arg(long)]
    bounces: bool,

    /// Column with the time at which each person unsubscribed [default: detected by name, such as
    /// `unsubscribed_at`]
    #[arg(long, value_name = "NAME")]
    pub time_column: Option<String>,
}

impl OptOutArgs {
    pub fn apply(&self, mapping: &mut Mapping) {
        mapping.all_rows |= self.all_rows;
        mapping.bounces |= self.bounces;
        mapping.time_column = self.time_column.clone().or(mapping.time_column.take());
    }
}

pub fn require_one_purpose(mapping: Mapping) -> Result<Mapping, CommandError> {
    if mapping.purposes.len() != 1 {
        let message = "the mapping does not have exactly one purpose";
        return Err(CommandError::usage(message).advise("pass --purpose"));
    }
    Ok(mapping)
}

/// Replaces the purposes of a mapping, unless it was saved with a filter or a tag that depends on
/// them. A filter on `email_status` would hide the opt-outs of texts.
pub fn set_purposes(mapping: &mut Mapping, purposes: Vec<String>) -> Result<(), CommandError> {
    let mut filters = mapping.only_if.keys().chain(mapping.consent.only_if.keys());
    let filter = filters.next().map(|name| ("filter on", name));
    let tags = || mapping.foreign_tag(&purposes).map(|name| ("rule for", name));
    if let Some((part, name)) = filter.or_else(tags)
        && mapping.is_saved_for_other(&purposes)
    {
        let (name, saved) = (escaped(name), mapping.purposes.join(", "));
        let message = format!("the mapping's {part} `{name}` was saved for {}", escaped(&saved));
        return Err(
            CommandError::usage(message).advise("save a separate mapping for the new purpose")
        );
    }
    mapping.set_purposes(purposes);
    Ok(())
}

/// Replaces the conditions on the columns that `flags` name.
pub fn set_conditions(conditions: &mut Conditions, flags: &[(String, Vec<String>)]) {
    for (column, _) in flags {
        conditions.remove(column);
    }
    for (column, values) in flags.iter().cloned() {
        conditions.entry(column).or_default().extend(values);
    }
}

pub fn date_order(text: &str) -> Result<DateOrder, &'static str> {
    text.to_owned().try_into()
}

pub fn read_file(path: &Path) -> Result<Mapping, CommandError> {
    let mut text = String::new();
    let read = File::open(path)
        .and_then(|file| file.take(MAX_MAPPING_BYTES as u64 + 1).read_to_string(&mut text));
    read.map_err(CommandError::file("read", path))?;
    Mapping::parse(&text).map_err(|error| {
        CommandError::usage(format!("invalid mapping in {}: {error}", path.display()))
            .advise("`refrain import FILE --dry-run` prints an example")
    })
}
