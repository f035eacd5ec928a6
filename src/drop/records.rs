//! The broker's own records: a table of consumers, and the digests by which the agency's lists would name each.

use std::{fs::File, path::PathBuf};

use refrain_client::identifier;
use refrain_command::Failure;
use refrain_proto::v1::{Identifier, identifier::Form};
use refrain_table::{
    columns::{is_nothing, plain},
    records::{Record, Records},
};
use sha2::{Digest as _, Sha256};

use super::{
    entry::Status,
    facts::{Fact, fact},
    lists::List,
    standard::{DateOrder, ctv, date, device, email, phone, vin, zip},
    unread::Unread,
};

/// How the tables are to be read.
pub struct Asked {
    pub columns: Vec<(Fact, String)>,
    pub dates: DateOrder,
}

pub struct Consumers<'a> {
    path: PathBuf,
    records: Records<'static>,
    names: Vec<String>,
    columns: Vec<(usize, Fact)>,
    asked: &'a Asked,
}

/// What a row says of a consumer.
pub struct Consumer {
    pub line: u64,
    pub digests: Vec<(List, [u8; 32])>,
    pub status: Option<Status>,
    /// Her number, if a column tells it.
    pub number: Option<String>,
}

impl<'a> Consumers<'a> {
    pub fn open(path: &std::path::Path, asked: &'a Asked) -> Result<Self, Failure> {
        let unreadable = Failure::file("read", path);
        let file = File::open(path).map_err(&unreadable)?;
        let mut records = Records::new(file).map_err(&unreadable)?;
        let width = |it: &u8| records.peek(*it, 1).first().map_or(0, Vec::len);
        records.separator = *b"|\t;,".iter().max_by_key(|it| width(it)).unwrap_or(&b',');
        let head = records.next().map_err(&unreadable)?;
        let names = head.map(|it| it.fields).unwrap_or_default();
        let columns = names.iter().enumerate();
        let columns = columns.filter_map(|(at, name)| Some((at, fact(name, &asked.columns)?)));
        Ok(Self {
            path: path.to_owned(),
            columns: columns.collect(),
            names,
            records,
            asked,
        })
    }

    /// Whether its columns tell what a list has of people.
    pub fn can_match(&self, list: List) -> bool {
        let needed: &[Fact] = match list {
            List::Email => &[Fact::Email],
            List::Phone => &[Fact::Phone],
            List::Maid => &[Fact::Device],
            List::CtvId => &[Fact::Ctv],
            List::Ndz => &[Fact::FirstName, Fact::LastName, Fact::BirthDate, Fact::Zip],
            List::NameVin => &[Fact::FirstName, Fact::LastName, Fact::Vin],
        };
        needed.iter().all(|it| self.has(*it))
    }

    pub fn name(&self) -> String {
        self.path.display().to_string()
    }

    pub fn has(&self, fact: Fact) -> bool {
        self.columns.iter().any(|it| it.1 == fact)
    }

    pub fn has_column(&self, name: &str) -> bool {
        self.names.iter().any(|it| plain(it) == plain(name))
    }

    /// Which columns are read, and which aren't.
    pub fn told(&self) -> String {
        let is_read = |at: &usize| {
            let mut columns = self.columns.iter();
            columns.any(|it| it.0 == *at && it.1 != Fact::Ignore)
        };
        let (read, ignored): (Vec<_>, Vec<_>) = (0..self.names.len()).partition(is_read);
        let names = |all: Vec<usize>| {
            let names = all.iter().map(|it| refrain_domain::plain(&self.names[*it]));
            match names.collect::<Vec<_>>().join(", ") {
                none if none.is_empty() => "nothing".to_owned(),
                some => some,
            }
        };
        format!("reads {}; ignores {}", names(read), names(ignored))
    }

    /// The next row. What can't be read in it is added to `unread`: the person might be on a list.
    pub fn next(&mut self, unread: &Unread) -> Result<Option<Consumer>, Failure> {
        let record = self.records.next();
        let record = record.map_err(Failure::file("read", &self.path))?;
        Ok(record.map(|it| {
            let bad = |why: &str| unread.add_at(self.path.display(), it.line, why);
            self.read(&it, &bad)
        }))
    }

    fn read(&self, record: &Record, bad: &dyn Fn(&str)) -> Consumer {
        let mut consumer = Consumer {
            line: record.line,
            digests: Vec::new(),
            status: None,
            number: None,
        };
        if record.is_too_long || record.is_open {
            bad("it is too long, or a quotation mark is never closed");
            return consumer;
        }
        if record.fields.len() != self.names.len() {
            bad("it has more or fewer fields than the header");
            return consumer;
        }
        // Somebody is called Null.
        let is_word = |fact| {
            use Fact::{Consumer, FirstName, LastName, Status};
            matches!(fact, FirstName | LastName | Status | Consumer)
        };
        let cells = |fact| {
            let all = self.columns.iter().filter(move |it| it.1 == fact);
            all.map(|it| record.fields[it.0].as_str())
                .filter(move |it| !it.is_empty() && (is_word(fact) || !is_nothing(it)))
        };
        let mut single = |list, fact, standard: fn(&str) -> Option<String>, what: &str| {
            for cell in cells(fact) {
                match standard(cell) {
                    None => bad(&format!("it has no single {what} where one should be")),
                    // It can't be on a list.
                    Some(none) if none.is_empty() => {}
                    Some(one) => consumer.digests.push((list, Sha256::digest(one).into())),
                }
            }
        };
        single(List::Email, Fact::Email, email, "e-mail address");
        single(List::Phone, Fact::Phone, phone, "telephone number");
        single(List::Maid, Fact::Device, device, "device id");
        single(List::CtvId, Fact::Ctv, ctv, "television id");
        let vins: Vec<&str> = cells(Fact::Vin)
            .filter_map(|it| {
                let why = "its vehicle's number hasn't 17 letters and digits";
                told(vin(it), bad, why)
            })
            .collect();
        let zips: Vec<&str> = cells(Fact::Zip)
            .filter_map(|it| told(zip(it), bad, "its ZIP code can't be read"))
            .collect();
        let dates: Vec<String> = cells(Fact::BirthDate)
            .filter_map(|it| {
                let why =
                    "its birth date can't be read: --birth-dates tells the order of day and month";
                told(date(it, self.asked.dates), bad, why)
            })
            .collect();
        for first in cells(Fact::FirstName) {
            for last in cells(Fact::LastName) {
                for vin in &vins {
                    let who = identifier::name_vin(first, last, vin);
                    consumer.digests.extend(digest(List::NameVin, who));
                }
                for date in &dates {
                    for zip in &zips {
                        let who = identifier::name_birth_zip(first, last, date, zip);
                        consumer.digests.extend(digest(List::Ndz, who));
                    }
                }
            }
        }
        // The same number in two columns is that of one consumer.
        consumer.digests.sort_unstable();
        consumer.digests.dedup();
        consumer.status = cells(Fact::Status).next().and_then(|it| {
            let status = Status::read(it);
            let status = status.map_err(|why| bad(&format!("its status can't be read: {why}")));
            status.ok()
        });
        consumer.number = cells(Fact::Consumer).next().map(str::to_owned);
        consumer
    }
}

/// What a cell holds; tells why if it can't be read.
fn told<T>(read: Option<T>, bad: &dyn Fn(&str), why: &str) -> Option<T> {
    if read.is_none() {
        bad(why);
    }
    read
}

fn digest(list: List, who: Option<Identifier>) -> Option<(List, [u8; 32])> {
    match who?.form? {
        Form::Sha256(hash) => Some((list, hash.try_into().ok()?)),
        _ => None,
    }
}
