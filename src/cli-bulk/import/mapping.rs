//! The flags that define how a list is interpreted.

use std::{
    fs::File,
    io::Read as _,
    path::{Path, PathBuf},
};

use clap::Args;
use refrain_base::{atomic_file, limits::MAX_MAPPING_BYTES};
use refrain_cli_shared::{CommandError, TableArgs};
use refrain_lists::{DateOrder, Mapping, Rule, parse_condition};
use sha2::{Digest as _, Sha256};

#[derive(Debug, Args)]
#[command(next_help_heading = "Mapping")]
pub struct MappingArgs {
    /// Purpose for rows that do not specify one; may be repeated
    #[arg(long, value_name = "PURPOSE")]
    purpose: Vec<String>,

    /// Import the rows that have one of these values in a column; may be repeated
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

    /// Import every row as an opt-out, including rows marked as subscribed
    #[arg(long, conflicts_with = "opted_out_if")]
    all_rows: bool,

    /// Import the selected rows as bounces, which deny only the address itself
    ///
    /// A row that also states an unsubscribe or a complaint remains an opt-out. Without this flag,
    /// a row is a bounce if its status or reason says so.
    #[arg(long)]
    bounces: bool,

    /// Column with the time at which each person unsubscribed [default: detected by name, such as
    /// `unsubscribed_at`]
    #[arg(long, value_name = "NAME")]
    time_column: Option<String>,

    /// How to read a date such as 03/04/2026: `day-first` or `month-first` [default: detected from
    /// the whole column]
    #[arg(long, value_name = "ORDER", value_parser = date_order)]
    date_format: Option<DateOrder>,

    /// Dotted path of the array of people in a JSON document, such as `data.results` [default:
    /// detected]
    #[arg(long, value_name = "PATH")]
    json_path: Option<String>,

    #[command(flatten)]
    table: TableArgs,

    /// Read the mapping from a TOML file; flags override its entries
    #[arg(long, value_name = "FILE")]
    mapping: Option<PathBuf>,

    /// Write the complete mapping to a file, for use with --mapping
    ///
    /// The file is written at the end, and only if the list raised no question.
    #[arg(long, value_name = "FILE")]
    pub save_mapping: Option<PathBuf>,
}

impl MappingArgs {
    /// Returns the mapping from the file and the flags.
    pub fn load(&self) -> Result<Mapping, CommandError> {
        let from_file = self.mapping.as_deref().map(read_file).transpose()?;
        let mut mapping = self.table.apply(from_file.unwrap_or_default());
        if !self.purpose.is_empty() {
            mapping.purposes.clone_from(&self.purpose);
        }
        mapping.all_rows = self.all_rows || (mapping.all_rows && self.opted_out_if.is_empty());
        mapping.bounces |= self.bounces;
        mapping.set_rules(self.opted_out_if.clone());
        for (column, _) in &self.only_if {
            mapping.only_if.remove(column);
        }
        for (column, values) in self.only_if.clone() {
            mapping.only_if.entry(column).or_default().extend(values);
        }
        mapping.time_column = self.time_column.clone().or(mapping.time_column);
        mapping.date_format = self.date_format.or(mapping.date_format);
        mapping.json_path = self.json_path.clone().or(mapping.json_path);
        Ok(mapping)
    }

    /// Returns the mapping files that are read or written.
    pub fn paths(&self) -> impl Iterator<Item = &Path> {
        let paths = self.mapping.iter().chain(&self.save_mapping);
        paths.map(PathBuf::as_path)
    }

    /// Writes `mapping` to the file given with `--save-mapping`.
    pub fn save(&self, mapping: &Mapping) -> Result<(), CommandError> {
        let Some(path) = &self.save_mapping else {
            return Ok(());
        };
        atomic_file::overwrite(path, mapping.to_string()).map_err(CommandError::file("write", path))
    }

    /// Describes the settings in `mapping` for the resume file. An import can be resumed only if
    /// the description is unchanged, so the entries that earlier versions wrote keep their form.
    pub fn fingerprint(&self, mapping: &Mapping) -> Vec<String> {
        let columns = self.table.column.iter().map(|(kind, name)| format!("{kind}={name}"));
        let time = self.time_column.iter().map(|name| format!("time={name}"));
        let all = self.all_rows.then(|| "all rows".to_owned());
        let region = self.table.region.map(|region| format!("numbers of {region}"));
        let rest = match self.mapping {
            Some(_) => mapping.clone(),
            None => Mapping {
                purposes: Vec::new(),
                columns: [].into(),
                time_column: None,
                all_rows: false,
                region: None,
                ..mapping.clone()
            },
        };
        let rest =
            (rest != Mapping::default()).then(|| hex::encode(Sha256::digest(rest.to_string())));
        columns.chain(time).chain(all).chain(region).chain(rest).collect()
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
