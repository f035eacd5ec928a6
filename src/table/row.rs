//! Extracts the identifiers of a person from one row of a list.

use refrain_base::limits::IDENTIFIERS;
use refrain_domain::Region;
use refrain_proto::v1::Identifier;

use super::{
    GUESSED, Refused, Why,
    columns::{Holds, add, is_comment, is_nothing, looks_like_in, may_name},
    records::Record,
    unwrapped,
};

#[derive(Debug, PartialEq)]
pub enum Row {
    Person(Person),
    /// It can't be said whom it names.
    Refused(Refused),
    /// A line that is no row.
    Comment,
}

#[derive(Debug, PartialEq)]
pub struct Person {
    /// The line of the file, the first being 1.
    pub line: u64,
    pub identifiers: Vec<Identifier>,
    /// Why one more identifier of the row can't be used: it may be the one that is out.
    pub doubt: Option<&'static str>,
    /// The row as it stands in the file.
    pub raw: Vec<u8>,
    /// How many fields it has.
    pub fields: usize,
}

impl Row {
    pub fn refused(line: u64, (reason, message): Why) -> Self {
        Self::Refused(Refused {
            line,
            reason: reason.to_owned(),
            message: message.to_owned(),
        })
    }
}

/// Whom a record names, by its columns and how many there are.
pub fn person(
    columns: &[(usize, Holds)],
    width: usize,
    record: Record,
    country: Option<Region>,
) -> Row {
    let refused = |why| Row::refused(record.line, why);
    if record.is_too_long {
        return refused(("ROW_TOO_LONG", "the line is longer than 65,536 bytes"));
    }
    if record.is_open {
        // Other programs may take what follows for a part of it.
        let why = "a quotation mark is never closed, or closed within a field";
        return refused(("ROW_QUOTE_OPEN", why));
    }
    let mut named = Named {
        country,
        ..Named::default()
    };
    named.by_columns(columns, &record);
    let has_column = columns.iter().any(|it| it.1.identifies());
    if !named.identifiers.is_empty() || named.doubt.is_some() || !has_column {
        named.by_others(columns, width, &record);
    }
    match (named.identifiers.len(), named.doubt) {
        (0, Some(why)) => refused(("IDENTIFIER_INVALID", why)),
        (0, None) if record.fields.first().is_some_and(|it| is_comment(it)) => Row::Comment,
        (0, None) => refused(("ROW_WITHOUT_IDENTIFIER", "the line has no identifier")),
        (1..=IDENTIFIERS, doubt) => Row::Person(Person {
            line: record.line,
            identifiers: named.identifiers,
            doubt,
            fields: record.fields.len(),
            raw: record.raw,
        }),
        _ => {
            let why = "the line has more than 16 identifiers";
            refused(("TOO_MANY_IDENTIFIERS", why))
        }
    }
}

/// Whatever may name the person of a row.
#[derive(Default)]
struct Named {
    identifiers: Vec<Identifier>,
    doubt: Option<&'static str>,
    country: Option<Region>,
}

impl Named {
    fn by_columns(&mut self, columns: &[(usize, Holds)], record: &Record) {
        let mut is_hashed = false;
        for (at, holds) in columns.iter().filter(|it| it.1.identifies()) {
            let Some(text) = record.fields.get(*at).map(|it| unwrapped(it)) else {
                continue;
            };
            match holds.identifier(text, self.country) {
                _ if *at == 0 && is_comment(text) => is_hashed = true,
                Ok(who) => {
                    add(&mut self.identifiers, who);
                    if record.is_guessed && !text.is_ascii() {
                        self.doubt = Some(GUESSED);
                    }
                }
                Err(_) if is_nothing(text) => {}
                // The number of a row or a customer, as most tables have it: without a type, nobody is recorded by it.
                Err(_) if *holds == Holds::Id && !text.contains(':') => {}
                Err(why) => self.doubt = Some(why),
            }
        }
        if is_hashed && !self.identifiers.is_empty() {
            self.doubt = Some("it begins with `#`, as a comment does");
        }
    }

    /// Nobody knows which column will be used, and a separator within a name moves what comes after it.
    fn by_others(&mut self, columns: &[(usize, Holds)], width: usize, record: &Record) {
        let is_long = record.fields.iter().skip(width).any(|it| !it.is_empty());
        // An `id` without a type may be an address.
        let is_other = |at: usize| (columns.iter()).all(|it| it.0 != at || it.1 == Holds::Id);
        let others = record.fields.iter().enumerate();
        let others = others.filter(|it| is_other(it.0));
        // What is one cell here may be several, or several rows, to the program that uses the list.
        let parts = others.flat_map(|it| it.1.split([',', ';', '\t', '|', '\r', '\n']));
        let may_name = |it: &&str| may_name(it) || it.contains('+');
        for text in parts.map(unwrapped).filter(may_name) {
            let kind = looks_like_in(text, self.country).map(|it| Holds::Value(it.to_owned()));
            match kind.map(|it| it.identifier(text, self.country)) {
                Some(Ok(who)) => add(&mut self.identifiers, who),
                _ if is_long => self.doubt = Some("the line has more fields than the header"),
                _ => self.by_note(text),
            }
        }
    }

    /// Finds addresses and numbers with their country code among other words: `Mobile: +44 20 7946 0958`, `ada@example.com (work)`.
    fn by_note(&mut self, text: &str) {
        let words = text.split(|it: char| it.is_whitespace() || "()[]<>/".contains(it));
        let addresses = words.filter(|it| {
            let ends = it.split_once('@');
            ends.is_some_and(|(user, host)| !user.is_empty() && !host.is_empty())
        });
        let numbers = text.match_indices('+').map(|(at, _)| &text[at..]);
        let numbers = numbers.map(|it| {
            let end = it[1..].find(|it: char| !it.is_ascii_digit() && !" ()-.".contains(it));
            it[..end.map_or(it.len(), |end| end + 1)].trim_end_matches([' ', '(', '-', '.'])
        });
        let numbers = numbers.filter(|it| it.bytes().filter(u8::is_ascii_digit).count() > 7);
        let named = addresses.map(|it| ("email", it));
        for (kind, text) in named.chain(numbers.map(|it| ("phone", it))) {
            match Holds::Value(kind.to_owned()).identifier(text, self.country) {
                Ok(who) => add(&mut self.identifiers, who),
                Err(why) => self.doubt = Some(why),
            }
        }
    }
}
