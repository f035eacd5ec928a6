//! Flags that describe the data broker's consumer records.

use std::path::PathBuf;

use clap::{Args, ValueEnum};
use refrain_drop::{ConsumerField, ConsumerTables, List};

/// Field names accepted by `--column`.
const FIELDS: [(&str, ConsumerField); 10] = [
    ("email", ConsumerField::Email),
    ("phone", ConsumerField::Phone),
    ("device", ConsumerField::Device),
    ("ctv", ConsumerField::Ctv),
    ("first-name", ConsumerField::FirstName),
    ("last-name", ConsumerField::LastName),
    ("birth-date", ConsumerField::BirthDate),
    ("zip", ConsumerField::Zip),
    ("vin", ConsumerField::Vin),
    ("ignore", ConsumerField::Ignore),
];

/// Order of the year, month and day in birth dates.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum DateOrder {
    /// For example, 1985-07-04
    #[value(name = "year-first")]
    Year,
    /// For example, 07/04/1985
    #[value(name = "month-first")]
    Month,
    /// For example, 04.07.1985
    #[value(name = "day-first")]
    Day,
}

#[derive(Debug, Args)]
pub struct TablesArgs {
    /// CSV file of consumer records; repeat the flag for multiple files, which together must
    /// include all of your consumers
    #[arg(long, required = true, value_name = "FILE.csv")]
    records: Vec<PathBuf>,

    /// Map a field to a column name, such as `birth-date=Born`; may be repeated
    #[arg(long, value_name = "FIELD=NAME", value_parser = column)]
    column: Vec<(ConsumerField, String)>,

    /// Order of the year, month and day in birth dates
    #[arg(long, value_enum, default_value = "year-first", value_name = "ORDER")]
    birth_dates: DateOrder,

    /// Column that uniquely identifies a consumer
    ///
    /// Required if one consumer appears in several rows, or if several consumers share an
    /// identifier such as an email address.
    #[arg(long, value_name = "NAME")]
    consumer_column: Option<String>,

    /// Column with each record's status (`deleted` or `exempted`); if a cell is empty, the value of
    /// --matched is used
    #[arg(long, value_name = "NAME")]
    status_column: Option<String>,

    /// Name of a DROP deletion list, such as `NameVIN`, that cannot be matched because you do not
    /// store the required fields; may be repeated
    #[arg(long, value_name = "LIST")]
    not_held: Vec<List>,
}

fn column(text: &str) -> Result<(ConsumerField, String), String> {
    let (field, name) = text.split_once('=').ok_or("expected FIELD=NAME, such as zip=Postcode")?;
    let found = FIELDS.iter().find(|(known, _)| known.eq_ignore_ascii_case(field));
    let unknown = || format!("FIELD must be one of {}", FIELDS.map(|(known, _)| known).join(", "));
    Ok((found.ok_or_else(unknown)?.1, name.to_owned()))
}

impl From<TablesArgs> for ConsumerTables {
    fn from(args: TablesArgs) -> Self {
        Self {
            records: args.records,
            columns: args.column,
            birth_dates: match args.birth_dates {
                DateOrder::Year => refrain_drop::DateOrder::Year,
                DateOrder::Month => refrain_drop::DateOrder::Month,
                DateOrder::Day => refrain_drop::DateOrder::Day,
            },
            consumer_column: args.consumer_column,
            status_column: args.status_column,
            not_held: args.not_held,
        }
    }
}
