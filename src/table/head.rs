//! Finds where the rows of a table begin, what separates their fields, and which column holds what.

use std::collections::HashSet;

use refrain_domain::Region;

use super::{
    Asked,
    columns::{Holds, looks_like, may_name, names_in},
    records::Records,
};

/// What separates fields.
const SEPARATORS: [u8; 4] = [b',', b';', b'\t', b'|'];

/// Within how many records the names of the columns are looked for: above them, some programs write a title.
const HEAD: usize = 20;

/// Where the names of the columns stand, and what they hold.
pub struct Head {
    pub separator: u8,
    /// How many records come before the first row.
    pub records: usize,
    /// Whether the last of them has the names.
    pub is_named: bool,
    pub names: Vec<String>,
    pub columns: Vec<(usize, Holds)>,
}

impl Head {
    pub fn find(records: &Records<'_>, asked: &Asked) -> Result<Self, String> {
        // Excel takes the separator from the first line, if it says one.
        let first = records.peek(b'\n', 1).pop().and_then(|mut it| it.pop());
        let Some(first) = first.map(|it| it.to_ascii_lowercase()) else {
            return Err(
                "the file is empty, or its first line is longer than any may be".to_owned(),
            );
        };
        let said = match first.strip_prefix("sep=").map(str::as_bytes) {
            Some([separator]) => Some(*separator),
            _ => None,
        };
        let separators = said.map_or(SEPARATORS.to_vec(), |it| vec![it]);
        let best = |find: fn(u8, &[Vec<String>], &Asked) -> Option<Self>| {
            let heads = separators.iter().filter_map(|separator| {
                let first = records.peek(*separator, HEAD);
                find(*separator, &first, asked)
            });
            // The one that separates most; of several, the first.
            heads
                .rev()
                .max_by_key(|it| (it.columns.len(), it.names.len()))
        };
        let found = best(Self::named)
            .or_else(|| best(Self::unnamed))
            .or_else(|| Self::numbers(records));
        let Some(head) = found else {
            // The message doesn't repeat the line: if the header is missing, it is somebody's row.
            return Err("no column names anybody: give it a first line with names such as `email`, `phone` or `id`, or say which it is \
                        with --column email=NAME"
                .to_owned());
        };
        let missing = |name: &String| !head.names.iter().any(|it| same(it, name));
        let named = asked.columns.iter().map(|(_, name)| name);
        let mut named = named.chain(&asked.time_column);
        match named.find(|it| missing(it)) {
            Some(name) => Err(format!("it has no column `{name}`")),
            None => Ok(head),
        }
    }

    /// Finds the names of columns that are read.
    fn named(separator: u8, records: &[Vec<String>], asked: &Asked) -> Option<Self> {
        // Where somebody is named, it is a row.
        let names = |it: &String| names_in(it, asked.country).is_some();
        let names_nobody = |it: &&Vec<String>| !it.iter().any(names);
        for (at, names) in records.iter().take_while(names_nobody).enumerate() {
            let is_comment = names[0].starts_with('#') && names[0] != "#";
            if is_comment || names.iter().any(|it| may_name(it)) {
                continue;
            }
            let columns = columns(names, asked);
            if columns.iter().any(|(_, holds)| holds.identifies()) {
                let records = &records[at + 1..];
                return Some(Self {
                    separator,
                    records: at + 1,
                    is_named: true,
                    columns: with_addresses(columns, records, asked.country, true),
                    names: names.clone(),
                });
            }
        }
        None
    }

    /// Takes rows of an area code and the seven digits behind it for telephone numbers, each of which is one field then: the National Do Not Call
    /// Registry of the United States comes so.
    fn numbers(records: &Records<'_>) -> Option<Self> {
        let digits = |text: &String, count| {
            text.len() == count && text.bytes().all(|it| it.is_ascii_digit())
        };
        let is_number = |it: &Vec<String>| match &it[..] {
            [area, rest] => digits(area, 3) && digits(rest, 7),
            _ => false,
        };
        let first = records.peek(b',', HEAD);
        (!first.is_empty() && first.iter().all(is_number)).then(|| Self {
            separator: b'|',
            records: 0,
            is_named: false,
            names: vec!["column 1".to_owned()],
            columns: vec![(0, Holds::Value("phone".to_owned()))],
        })
    }

    /// Finds a column of addresses or numbers, where no name tells it.
    fn unnamed(separator: u8, records: &[Vec<String>], asked: &Asked) -> Option<Self> {
        let is_row = |it: &Vec<String>| it.iter().any(|it| names_in(it, asked.country).is_some());
        let first = records.iter().position(is_row)?;
        let width = records[first].len();
        let before = first.checked_sub(1).map(|at| &records[at]);
        let is_header = |it: &&Vec<String>| {
            it.len() == width && !it[0].starts_with('#') && !it.iter().any(|it| may_name(it))
        };
        let names = before.filter(is_header).cloned();
        let is_named = names.is_some();
        let names = names.unwrap_or_else(|| (1..=width).map(|it| format!("column {it}")).collect());
        let columns = with_addresses(
            columns(&names, asked),
            &records[first..],
            asked.country,
            is_named,
        );
        let is_known = columns.iter().any(|(_, holds)| holds.identifies());
        is_known.then_some(Self {
            separator,
            records: first,
            is_named,
            names,
            columns,
        })
    }
}

/// What the columns of these names hold.
pub fn columns(names: &[String], asked: &Asked) -> Vec<(usize, Holds)> {
    let mut columns = Vec::new();
    let mut times = Vec::new();
    for (at, name) in names.iter().enumerate() {
        let said = asked.columns.iter().find(|(_, it)| same(it, name));
        let is_time = asked.time_column.as_ref().map(|it| same(it, name));
        let holds = match said {
            Some((word, _)) => Some(Holds::by_word(word)),
            None if is_time == Some(true) => Some(Holds::Time),
            None => Holds::by_name(name),
        };
        match holds {
            Some(Holds::Time) if is_time != Some(false) => times.push((at, Holds::Time)),
            Some(Holds::Time) | None => {}
            Some(holds) => columns.push((at, holds)),
        }
    }
    // Of several, nobody has said which.
    columns.extend(times.pop().filter(|_| times.is_empty()));
    columns
}

/// Adds the column that holds the addresses or, if none does, the numbers of most rows, where none of the known ones is for them. Of several with
/// names, those count in which nothing comes twice: the address of whoever serves the person does.
pub fn with_addresses(
    mut columns: Vec<(usize, Holds)>,
    rows: &[Vec<String>],
    country: Option<Region>,
    is_named: bool,
) -> Vec<(usize, Holds)> {
    for kind in ["email", "phone"] {
        // Beside an address, a number without its country may be that of an order.
        let country = country.filter(|_| !columns.iter().any(|it| it.1.identifies()));
        let is_it = |(_, holds): &(usize, Holds)| match holds {
            Holds::Value(it) | Holds::Sha256(it) => it == kind || kind == "phone",
            _ => false,
        };
        if columns.iter().any(is_it) {
            continue;
        }
        let width = rows.iter().map(Vec::len).max().unwrap_or_default();
        let holds_it = |at: &usize| {
            let cells = rows.iter().filter_map(|it| it.get(*at));
            let filled = cells.filter(|it| !it.is_empty());
            let (those, all) = filled.fold((0, 0), |(those, all), it| {
                (
                    those + usize::from(names_in(it, country) == Some(kind)),
                    all + 1,
                )
            });
            those > 0 && those * 2 >= all && !columns.iter().any(|it| it.0 == *at)
        };
        let mut found: Vec<usize> = (0..width).filter(holds_it).collect();
        if found.len() > 1 {
            let mut seen = HashSet::new();
            let cells = |at: usize| rows.iter().filter_map(move |it| it.get(at));
            let is_own = |at: &usize| {
                seen.clear();
                cells(*at).all(|it| it.is_empty() || seen.insert(it))
            };
            found.retain(is_own);
            // One may hold the numbers of customers: only a country code tells them apart.
            let is_sure = |at: &usize| cells(*at).any(|it| looks_like(it).is_some());
            found.retain(is_sure);
            if !is_named {
                found.clear();
            }
        }
        let found = found.into_iter();
        columns.extend(found.map(|at| (at, Holds::Value(kind.to_owned()))));
    }
    columns
}

pub fn same(one: &str, other: &str) -> bool {
    one.trim().to_lowercase() == other.trim().to_lowercase()
}
