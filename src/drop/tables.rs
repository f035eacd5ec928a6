//! The tables of consumers that the broker gives, and whether they tell what the lists ask for.

use std::{collections::HashSet, path::PathBuf};

use clap::{Args, ValueEnum as _};

use super::{
    super::program::{Failure, Output},
    facts::Fact,
    lists::List,
    records::{Asked, Consumers},
    standard::DateOrder,
};

#[derive(Debug, Args)]
pub struct TablesArgs {
    /// A table of your consumers, as CSV; may be repeated, and all together must be complete
    #[arg(long, required = true, value_name = "FILE.csv")]
    pub records: Vec<PathBuf>,

    /// A column by its name, with what it holds, such as `birth-date=Geboren`; may be repeated
    #[arg(long, value_name = "FACT=NAME", value_parser = column)]
    column: Vec<(Fact, String)>,

    /// In which order birth dates have day, month and year
    #[arg(long, value_enum, default_value = "year-first", value_name = "ORDER")]
    birth_dates: DateOrder,

    /// The column that tells consumers apart, if one has several rows, or several share an identifier
    #[arg(long, value_name = "NAME")]
    consumer_column: Option<String>,

    /// The column that says of each record what became of it; where it is empty, --matched holds
    #[arg(long, value_name = "NAME")]
    status_column: Option<String>,

    /// A list, such as `NameVIN`, of whose identifiers you hold none; may be repeated
    #[arg(long, value_name = "LIST")]
    not_held: Vec<List>,
}

fn column(text: &str) -> Result<(Fact, String), String> {
    let (fact, name) = text
        .split_once('=')
        .ok_or("give FACT=NAME, such as zip=PLZ")?;
    let fact = Fact::from_str(fact, true).map_err(|_| {
        let known = Fact::value_variants().iter();
        let known = known.filter_map(|it| Some(it.to_possible_value()?.get_name().to_owned()));
        format!("FACT is one of {}", known.collect::<Vec<_>>().join(", "))
    })?;
    Ok((fact, name.to_owned()))
}

impl TablesArgs {
    /// How the tables are to be read.
    pub fn asked(&self) -> Asked {
        let status = self
            .status_column
            .iter()
            .map(|it| (Fact::Status, it.clone()));
        let consumer = self
            .consumer_column
            .iter()
            .map(|it| (Fact::Consumer, it.clone()));
        let columns = self.column.iter().cloned().chain(status).chain(consumer);
        Asked {
            columns: columns.collect(),
            dates: self.birth_dates,
        }
    }

    pub fn open<'a>(&self, asked: &'a Asked) -> Result<Vec<Consumers<'a>>, Failure> {
        let tables = self.records.iter().map(|it| Consumers::open(it, asked));
        tables.collect()
    }

    /// Refuses to call people not found whom the records can't tell. Of the `known` lists, these are to be answered.
    pub fn can_match(
        &self,
        asked: &Asked,
        lists: &[List],
        known: &HashSet<List>,
        output: &Output,
    ) -> Result<(), Failure> {
        let tables = self.open(asked)?;
        for table in &tables {
            output.note(format_args!("{}: {}", table.name(), table.told()));
        }
        for (_, name) in &asked.columns {
            if !tables.iter().any(|it| it.has_column(name)) {
                let message = format!("no table of records has a column `{name}`");
                return Err(Failure::usage(message));
            }
        }
        let lists = lists.iter().filter(|it| !self.not_held.contains(it));
        let lists: Vec<List> = lists.copied().collect();
        for list in &lists {
            if !tables.iter().any(|it| it.can_match(*list)) {
                let name = list.name();
                let message = format!("the records have no columns for the list {name}");
                return Err(Failure::data(message).advise(format!(
                    "name them with --column, or say that you hold no such identifiers: --not-held {name}"
                )));
            }
        }
        // Its people would be called not found, though another table has the columns.
        let is_useless = |it: &&Consumers| !known.iter().any(|list| it.can_match(*list));
        match tables.iter().find(is_useless) {
            Some(table) if !lists.is_empty() => {
                let message = format!("{} has no columns for any list", table.name());
                Err(Failure::data(message).advise(
                    "name them with --column, or leave the table out if it has no such identifiers",
                ))
            }
            _ => Ok(()),
        }
    }
}
