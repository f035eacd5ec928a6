//! Interprets one row of a list under a resolved mapping.

use std::collections::BTreeMap;

use prost_types::Timestamp;
use refrain_base::limits::{MAX_IDENTIFIERS, MAX_PURPOSES_PER_REQUEST};
use refrain_proto::v1::{Identifier, ImportRow};

use super::{
    DateOrder, Question, Remark, RowError,
    bounces::Bounces,
    cell::{UNCALCULATED, cell, is_comment},
    columns::{ColumnKind, is_placeholder},
    fillers::Filler,
    identifiers::{
        GUESSED_ENCODING, NO_RESULT, by_value, detect_cell_type, detect_type, is_address,
        is_commented_out, may_be_identifier, parse_cell, push_unique,
    },
    layout::Layout,
    mapping::{
        ChannelConflict, Doubt, Resolved, Selection, Verdict, Watch,
        roles::is_vague,
        scope::{is_sent_to, kept_purposes, may_need, specific_topics},
    },
    opt_ins::OptIns,
    phones::{self, Countries, UNKNOWN_COUNTRY},
    question::SeenValues,
    records::Record,
    time::{self, TimeError, Zone},
};

const FILLER: &str = "the value is a placeholder that does not identify a person";

const COMMENTED_OUT: &str =
    "the line starts with `#` and an identifier; remove the `#` to import it, or delete the line";

const EXTRA_FIELD: &str = "the row has more fields than the header, and one of the extra fields \
    contains an identifier; move the identifier to a column that has a header";

const MISPLACED_ADDRESS: &str =
    "the row has an email address only in a column that is not read; move it to the email column";

const OTHER_HEADER: RowError = (
    "ROW_WITHOUT_IDENTIFIER",
    "the line seems to be a different header, so the rows below it may have been misread; import \
     each export separately",
);

const NO_PURPOSE: RowError =
    ("ROW_WITHOUT_PURPOSE", "the line has no purpose, and no default was set with --purpose");

const MISALIGNED: RowError = (
    "ROW_FIELD_COUNT",
    "the line's field count does not match the header, so its status cannot be read; quote any \
     field that contains the separator",
);

pub enum Outcome {
    /// A row, its warnings, and the identifiers to import without linking them to it.
    Row(ImportRow, Vec<Remark>, Vec<Identifier>),
    Skipped(Remark),
    Rejected(RowError),
}

pub struct RowReader {
    header: Vec<String>,
    columns: Vec<(usize, ColumnKind)>,
    /// Whether a column has one identifier type for all of its cells.
    has_typed_column: bool,
    default_purposes: Vec<String>,
    pub selection: Selection,
    pub opt_ins: OptIns,
    bounces: Bounces,
    time_column: Option<usize>,
    /// Columns such as `Complaint Date`, whose times count if they are later.
    other_time_columns: Vec<usize>,
    date_order: Option<DateOrder>,
    time_zone: Option<Zone>,
    country_column: Option<usize>,
    is_country_guessed: bool,
    countries: Countries,
    watches: Vec<Watch>,
    /// The unread columns in which an email address is out of place, in ascending order.
    stray_columns: Vec<usize>,
    /// The values that each rule did not understand, by the index of the rule.
    pub unknown_values: BTreeMap<usize, SeenValues>,
    /// The conflict of the first row with [`Doubt::OtherChannels`].
    pub channel_conflict: Option<ChannelConflict>,
    /// Whether the order or format of the dates is in question.
    pub doubts_dates: bool,
}

impl RowReader {
    pub fn new(resolved: &Resolved, layout: &Layout) -> Self {
        let mapping = &resolved.mapping;
        Self {
            header: layout.names.clone(),
            columns: resolved.columns.clone(),
            has_typed_column: resolved
                .columns
                .iter()
                .any(|column| column.1.identifier_type().is_some()),
            default_purposes: mapping.purposes.clone(),
            selection: Selection::new(mapping, &layout.names),
            opt_ins: OptIns::new(resolved, &layout.names),
            bounces: Bounces::new(mapping, &layout.names),
            time_column: resolved.time_column,
            date_order: mapping.date_format,
            time_zone: mapping.time_zone.clone(),
            country_column: resolved.country_column,
            is_country_guessed: resolved.is_country_guessed,
            countries: Countries::of_list(mapping.region, mapping.is_region_implied),
            watches: resolved.watches(&layout.names),
            stray_columns: resolved.stray_columns(&layout.names),
            other_time_columns: resolved.dated_rules(&layout.names, &resolved.survey),
            unknown_values: BTreeMap::new(),
            channel_conflict: None,
            doubts_dates: resolved.time_question().is_some(),
        }
    }

    /// Returns the questions about the unread cells that suggest an opt-out.
    pub fn conflicts(&self) -> impl Iterator<Item = Question> {
        self.watches.iter().filter_map(Watch::question)
    }

    /// Returns the columns that suggest an opt-out in a row, although no rule selects it.
    pub fn hints(&self, fields: &[String], purposes: &[String]) -> impl Iterator<Item = usize> {
        let watches = self.watches.iter().take_while(|watch| watch.index < fields.len());
        watches.filter(|watch| watch.find(fields, purposes).is_some()).map(|watch| watch.index)
    }

    /// Returns whether a multiline field seems to consist of rows between two stray quotation
    /// marks. One of its lines then has an identifier at the position of an identifier column.
    pub fn has_enclosed_rows(&self, record: &Record, separator: u8) -> bool {
        let is_read = |index: usize| {
            self.columns.iter().any(|column| column.0 == index && column.1.is_identifier())
        };
        let separator = char::from(separator);
        let is_row = |first_column: usize, line: &str| {
            let mut cells = (first_column..).zip(line.split(separator));
            line.contains(separator)
                && cells.any(|(index, text)| {
                    detect_cell_type(text.trim(), self.countries.default).is_some()
                        && is_read(index)
                })
        };
        record.fields.iter().enumerate().any(|(index, field)| {
            field.split_once(['\r', '\n']).is_some_and(|(first, rest)| {
                let mut lines = rest.split(['\r', '\n']);
                !is_read(index) && (is_row(index, first) || lines.any(|line| is_row(0, line)))
            })
        })
    }

    pub fn read(&mut self, record: &Record) -> Outcome {
        let fields = &record.fields;
        // Concatenated exports repeat the header.
        if *fields == self.header {
            return Outcome::Skipped(Remark::Comment);
        }
        if self.is_other_header(fields) {
            return Outcome::Rejected(OTHER_HEADER);
        }
        let purposes = self.purposes(fields);
        let has_purposes = (1..=MAX_PURPOSES_PER_REQUEST).contains(&purposes.len());
        let verdict = has_purposes.then(|| self.selection.decide(fields, purposes.clone()));
        // Most rows of a full export are not opt-outs, so their identifiers are not parsed.
        let is_skipped = fields.len() == self.header.len() && verdict == Some(Verdict::default());
        if is_skipped && !is_comment(&fields[0]) {
            return self.skip(fields, &purposes, Remark::NotOptedOut);
        }
        let mut remarks = Vec::new();
        let (mut identifiers, mut unlinked) = self.identifiers(record, &purposes, &mut remarks);
        if identifiers.is_empty() {
            identifiers.extend(unlinked.pop());
        }
        let mut is_misaligned = self.check_unread_fields(fields, &identifiers, &mut remarks);
        let is_shifted = identifiers.is_empty() && fields.len() != self.header.len();
        if is_shifted && (fields.len() > self.header.len() || fields.len() == 1) {
            // An unquoted separator in a name has probably shifted the fields. If the row contains
            // exactly one email address, use that.
            let mut found = fields.iter().filter(|field| detect_type(field) == Some("email"));
            if let (Some(address), None) = (found.next(), found.next()) {
                identifiers.push(by_value("email", address));
                is_misaligned = true;
            }
        }
        if identifiers.is_empty() {
            return Self::without_identifier(record, &remarks, is_shifted, is_skipped);
        }
        let purposes = if is_shifted { self.default_purposes.clone() } else { purposes };
        if purposes.is_empty() {
            return Outcome::Rejected(NO_PURPOSE);
        }
        if purposes.len() > MAX_PURPOSES_PER_REQUEST {
            return Outcome::Rejected(("TOO_MANY_PURPOSES", "the line has more than 64 purposes"));
        }
        let mut verdict = verdict.filter(|_| !is_shifted).unwrap_or_default();
        if !is_misaligned && let Some(Doubt::UnknownValue(rule)) = verdict.doubt {
            let (column, all) = (self.selection.column(rule), identifiers.iter().chain(&unlinked));
            let value = cell(fields, column);
            if value.is_empty() && remarks.is_empty() && self.lacks_channel(column, all, &purposes)
            {
                verdict.doubt = None;
            } else {
                self.unknown_values.entry(rule).or_default().add(value);
            }
        }
        if let Some(Doubt::OtherChannels(conflict)) = verdict.doubt {
            self.channel_conflict.get_or_insert(conflict);
        }
        let is_unknown = matches!(verdict.doubt, Some(Doubt::UnknownValue(_)));
        let purposes = match (verdict.purposes.is_empty(), is_misaligned) {
            (_, true) if self.selection.accepts_misaligned(fields) => purposes,
            // No question covers the value, which may hide an opt-out of another channel.
            (false, true) if is_unknown => return Outcome::Rejected(MISALIGNED),
            (false, _) => {
                let kept = kept_purposes(&purposes, &verdict.purposes);
                if !kept.is_empty() {
                    self.watch(fields, &kept, |watch| watch.concerns(fields, &kept));
                }
                verdict.purposes
            }
            (true, true) => return Outcome::Rejected(MISALIGNED),
            // The row is an opt-out both if the hint counts and if every row does.
            (true, false)
                if verdict.doubt == Some(Doubt::Unmarked)
                    && purposes.len() == 1
                    && self.hints(fields, &purposes).any(|at| !is_vague(&self.header[at])) =>
            {
                purposes
            }
            (true, false) if verdict.doubt.is_some() => return Outcome::Skipped(Remark::Held),
            (true, false) => return self.skip(fields, &purposes, Remark::NotOptedOut),
        };
        let expressed_at =
            (!is_shifted).then(|| self.expressed_at(fields, is_misaligned, &mut remarks));
        let expressed_at = expressed_at.flatten();
        let is_dated = expressed_at.is_some() && !self.doubts_dates && !is_misaligned;
        if is_dated
            && self.selection.is_marked(fields)
            && self.opt_ins.is_resubscribed(fields, &self.selection)
        {
            return self.skip(fields, &purposes, Remark::Superseded);
        }
        match self.opt_ins.check(fields, is_dated, &self.selection) {
            Some(Remark::Superseded) => return Outcome::Skipped(Remark::Superseded),
            remark => remarks.extend(remark),
        }
        let row = ImportRow { identifiers, purposes, expressed_at };
        if !is_misaligned && self.bounces.is_bounce(&row, fields, &self.selection) {
            remarks.push(Remark::Bounce);
        }
        Outcome::Row(row, remarks, unlinked)
    }

    /// Adds a remark if a field that is not read has an identifier. Returns whether the row has
    /// unread values beyond the header.
    fn check_unread_fields(
        &self,
        fields: &[String],
        identifiers: &[Identifier],
        remarks: &mut Vec<Remark>,
    ) -> bool {
        let is_read = |index: usize| self.columns.iter().any(|column| column.0 == index);
        let extra = fields.iter().enumerate().skip(self.header.len());
        let mut extra =
            extra.filter(|(index, text)| !text.is_empty() && !is_read(*index)).peekable();
        let is_misaligned = extra.peek().is_some();
        let is_lacking = |kind: &str| identifiers.iter().all(|read| read.r#type != kind);
        let found = extra.find_map(|(_, text)| detect_cell_type(text, self.countries.default));
        let mut strays = self.stray_columns.iter().take_while(|index| **index < fields.len());
        match found {
            _ if identifiers.is_empty() => {}
            Some(kind) if is_lacking(kind) => remarks.push(Remark::MissedIdentifier(EXTRA_FIELD)),
            Some(_) => remarks.push(Remark::UnusableIdentifier(EXTRA_FIELD)),
            None if is_lacking("email") && strays.any(|index| is_address(cell(fields, *index))) => {
                remarks.push(Remark::MissedIdentifier(MISPLACED_ADDRESS));
            }
            None => {}
        }
        is_misaligned
    }

    /// Returns whether `column` is about a channel, and `purposes` use none of a row's identifiers.
    /// A contact with only a phone number has no email status.
    fn lacks_channel<'a>(
        &self,
        column: usize,
        mut identifiers: impl Iterator<Item = &'a Identifier>,
        purposes: &[String],
    ) -> bool {
        let is_unused = |kind| matches!(kind, "email" | "phone") && !may_need(kind, purposes);
        identifiers.all(|one| is_unused(one.r#type.as_str()))
            && !specific_topics(&self.header[column]).is_empty()
    }

    /// Returns the latest time in a row, or `None` if its main time column has no usable value.
    fn expressed_at(
        &mut self,
        fields: &[String],
        is_misaligned: bool,
        remarks: &mut Vec<Remark>,
    ) -> Option<Timestamp> {
        let time = self.time_column.map(|index| cell(fields, index));
        let time = time.filter(|text| !time::is_missing(text));
        let expressed_at = time.and_then(|text| self.time(text, is_misaligned, remarks));
        let others = self.other_time_columns.iter().take_while(|index| **index < fields.len());
        let others =
            others.map(|index| cell(fields, *index)).filter(|text| !time::is_missing(text));
        let others = others.filter_map(|text| self.parse_time(text).ok());
        expressed_at.and_then(|at| others.chain([at]).max_by_key(|at| at.seconds))
    }

    fn parse_time(&self, text: &str) -> Result<Timestamp, TimeError> {
        time::parse(text, self.date_order, self.time_zone.as_ref())
    }

    /// Returns whether a row is the header of an export with other columns.
    fn is_other_header(&self, fields: &[String]) -> bool {
        let mut columns = self.columns.iter().filter(|column| column.1.is_identifier());
        columns.next().is_some_and(|(index, kind)| {
            let text = cell(fields, *index);
            text.starts_with(char::is_alphabetic)
                && !text.contains('@')
                && ColumnKind::by_name(text).as_ref() == Some(kind)
                && fields.len() > 1
                && !fields.iter().any(|field| may_be_identifier(field))
        })
    }

    /// Skips a row that is not an opt-out, or holds it back if another cell disagrees.
    fn skip(&mut self, fields: &[String], purposes: &[String], reason: Remark) -> Outcome {
        let is_held = self.watch(fields, purposes, |_| true);
        Outcome::Skipped(if is_held { Remark::Held } else { reason })
    }

    /// Raises a question and returns true if an unread cell suggests an opt-out of `purposes`.
    fn watch(
        &mut self,
        fields: &[String],
        purposes: &[String],
        is_relevant: impl Fn(&Watch) -> bool,
    ) -> bool {
        let mut is_found = false;
        if !self.watches.is_empty() && self.selection.meets_conditions(fields) {
            let watches = self.watches.iter_mut();
            for watch in watches.take_while(|watch| watch.index < fields.len()) {
                let is_revoked = Some(watch.index) == self.time_column
                    && self.opt_ins.is_resubscribed(fields, &self.selection);
                is_found |= !is_revoked && is_relevant(watch) && watch.check(fields, purposes);
            }
        }
        is_found
    }

    /// Parses the time of an opt-out.
    ///
    /// While the dates are in question, the earlier reading applies, because a later import can
    /// move the time of an entry only forward.
    fn time(
        &mut self,
        text: &str,
        is_misaligned: bool,
        remarks: &mut Vec<Remark>,
    ) -> Option<Timestamp> {
        let parsed = self.parse_time(text);
        self.doubts_dates |= parsed == Err(TimeError::Order) && !is_misaligned;
        if self.doubts_dates {
            return time::parse_earliest(text, self.time_zone.as_ref()).ok();
        }
        // Without a time, the cluster would backdate the opt-out to the person's first appearance
        // on this list.
        Some(parsed.unwrap_or_else(|error| {
            remarks.push(Remark::UnusableTime(error.message()));
            time::unknown()
        }))
    }

    /// Returns the row's valid identifiers, and separately those that other people may share.
    /// Adds a remark for each other value.
    fn identifiers(
        &self,
        record: &Record,
        purposes: &[String],
        remarks: &mut Vec<Remark>,
    ) -> (Vec<Identifier>, Vec<Identifier>) {
        let country = self.country_column.map_or("", |index| cell(&record.fields, index));
        let countries = self.countries.for_row(country);
        let has_country = countries.iter().next().is_some();
        let (mut identifiers, mut unlinked) = (Vec::new(), Vec::new());
        let mut invalid = Vec::new();
        for (index, kind) in &self.columns {
            let text = cell(&record.fields, *index);
            let is_foreign_id =
                *kind == ColumnKind::Id && !text.contains(':') && self.has_typed_column;
            if text == UNCALCULATED && kind.is_identifier() {
                remarks.push(Remark::MissedIdentifier(NO_RESULT));
                continue;
            }
            let is_marked = *index == 0 && text.starts_with('#') && !is_address(text);
            if is_marked && is_commented_out(text) {
                remarks.push(Remark::MissedIdentifier(COMMENTED_OUT));
            }
            if is_foreign_id || is_marked {
                continue;
            }
            for parsed in parse_cell(kind, text, countries) {
                let national = |reason| {
                    let is_national = !has_country && kind.identifier_type() == Some("phone");
                    let number = is_national.then(|| phones::parse_without_country(&parsed.text));
                    number.flatten().map(|number| by_value("phone", number)).ok_or(reason)
                };
                match parsed.result.or_else(national) {
                    _ if parsed.filler == Filler::Yes => {
                        remarks.push(Remark::UnusableIdentifier(FILLER));
                    }
                    // The number may belong to someone else, so it must not be linked to the row.
                    result if parsed.has_unknown_country => {
                        remarks.push(Remark::MissedIdentifier(UNKNOWN_COUNTRY));
                        if let Ok(identifier) = result {
                            push_unique(&mut unlinked, identifier);
                        }
                    }
                    Ok(identifier) if parsed.filler == Filler::Possibly => {
                        push_unique(&mut unlinked, identifier);
                    }
                    Ok(identifier) => {
                        if let Some(other) =
                            self.other_reading(&identifier, &parsed.text, countries)
                        {
                            push_unique(&mut unlinked, other);
                        }
                        push_unique(&mut identifiers, identifier);
                        if parsed.is_new_range {
                            remarks.push(Remark::NewRange);
                        }
                        if record.has_guessed_encoding && !parsed.text.is_ascii() {
                            remarks.push(Remark::UnusableIdentifier(GUESSED_ENCODING));
                        }
                    }
                    Err(reason) if is_placeholder(&parsed.text) => {
                        remarks.push(Remark::UnusableIdentifier(reason));
                    }
                    Err(reason) => invalid.push((kind.identifier_type(), reason)),
                }
            }
        }
        for (kind, reason) in invalid {
            // Senders check the address or number, which an opt-out of the account does not cover.
            let is_lost = kind.is_some_and(|kind| {
                purposes.iter().any(|purpose| is_sent_to(kind, purpose))
                    && identifiers.iter().all(|read| read.r#type != kind)
            });
            remarks.push(if is_lost {
                Remark::MissedIdentifier(reason)
            } else {
                Remark::UnusableIdentifier(reason)
            });
        }
        // One identifier over the limit is enough for the cluster to reject the row.
        identifiers.truncate(MAX_IDENTIFIERS + 1);
        (identifiers, unlinked)
    }

    /// Returns the number that `text` is in the namespace's country, if a guessed column assigned
    /// it to another country. Such a column may describe an address instead of the phone.
    fn other_reading(
        &self,
        chosen: &Identifier,
        text: &str,
        countries: Countries,
    ) -> Option<Identifier> {
        let is_doubtful = self.is_country_guessed && countries.iter().count() > 1;
        let number = (is_doubtful && chosen.r#type == "phone")
            .then(|| phones::parse(text, self.countries))?;
        Some(by_value("phone", number.ok()?)).filter(|other| other != chosen)
    }

    fn without_identifier(
        record: &Record,
        remarks: &[Remark],
        is_shifted: bool,
        is_skipped: bool,
    ) -> Outcome {
        let fields = &record.fields;
        let is_commented_out = is_commented_out(&fields[0]);
        if is_comment(&fields[0])
            && !is_commented_out
            && !fields[1..].iter().any(|field| may_be_identifier(field))
        {
            return Outcome::Skipped(Remark::Comment);
        }
        // A full export often has contacts without an address, and they need no attention.
        if is_skipped {
            return Outcome::Skipped(Remark::NotOptedOut);
        }
        Outcome::Rejected(match remarks.last() {
            Some(Remark::UnusableIdentifier(reason) | Remark::MissedIdentifier(reason)) => {
                ("IDENTIFIER_INVALID", reason)
            }
            _ if is_commented_out => ("IDENTIFIER_INVALID", COMMENTED_OUT),
            _ if record.has_unclosed_quote => {
                ("ROW_QUOTE_OPEN", "the line has an unclosed quotation mark")
            }
            _ if is_shifted => (
                "ROW_FIELD_COUNT",
                "the line has no identifier, and its field count does not match the header",
            ),
            _ => ("ROW_WITHOUT_IDENTIFIER", "the line has no identifier"),
        })
    }

    /// Returns the row's own purposes, which are separated by semicolons or whitespace, or else the
    /// default ones. Stops at the first purpose over the limit.
    fn purposes(&self, fields: &[String]) -> Vec<String> {
        let columns = self.columns.iter().filter(|column| column.1 == ColumnKind::Purposes);
        let names = columns.flat_map(|column| {
            cell(fields, column.0).split(|c: char| c == ';' || c.is_whitespace())
        });
        let mut purposes: Vec<String> = Vec::new();
        for name in names {
            if purposes.len() > MAX_PURPOSES_PER_REQUEST {
                break;
            }
            if !name.is_empty() && !purposes.iter().any(|known| known == name) {
                purposes.push(name.to_owned());
            }
        }
        if purposes.is_empty() { self.default_purposes.clone() } else { purposes }
    }
}
