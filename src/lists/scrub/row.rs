//! Extracts the identifiers of a person from one row of a list.

use refrain_base::limits::MAX_IDENTIFIERS;
use refrain_domain::is_plain_address;
use refrain_proto::v1::Identifier;

use crate::{
    Mapping, ROW_TOO_LONG, RejectedRow, RowError, SuppressionList,
    cell::{cell, is_comment, unwrap_cell},
    column_names::COUNTRY,
    columns::{
        ColumnKind, has_only, has_word, is_phone_name, is_placeholder, name_words, simplified,
    },
    fillers::Filler,
    identifiers::{
        GUESSED_ENCODING, by_value, detect_cell_type, is_address, may_be_identifier, parse_cell,
        parse_value, push_unique, resembles_number,
    },
    mapping::{
        country_column, needs_phone,
        scope::{self, may_need},
    },
    normalize::normalized,
    phones::{self, Countries, NO_COUNTRY, UNKNOWN_COUNTRY},
    records::Record,
};

/// Words in the names of columns whose numbers are not dialed.
const OTHER_NUMBERS: &str = "account at date fax iban id invoice order sku tracking zip";

/// Words in the longer names of country columns, such as `Shipping Country Code`.
const COUNTRY_WORDS: &str = "address billing code contact country customer default home iso \
    location mailing name region shipping";

#[derive(Debug, PartialEq)]
pub enum ScrubRow {
    Person(Person),
    /// A row whose identifiers could not be determined.
    Rejected(RejectedRow, RawRow),
    /// A comment line.
    Comment,
}

#[derive(Debug, PartialEq)]
pub struct Person {
    /// The 1-based line number in the file.
    pub line: u64,
    pub identifiers: Vec<Identifier>,
    /// An error message if the row also contains an invalid identifier. Such a row is never
    /// allowed: the invalid identifier cannot be checked, and the person may have opted out under
    /// it.
    pub identifier_error: Option<&'static str>,
    /// Whether the person is in a suppression file.
    pub is_suppressed: bool,
    /// Whether a phone number is outside the known ranges of its country.
    pub has_new_range: bool,
    /// Whether a phone number could not be read. This is not an error in a list for email.
    pub has_unreadable_phone: bool,
    /// The types of the identifiers from mapped columns, other than email and phone.
    pub custom_types: Vec<String>,
    /// The types of the identifiers that no mapped column accounts for.
    pub found_types: Vec<String>,
    pub raw: RawRow,
}

impl Person {
    /// Compares the person with a suppression list. A row that cannot be compared is never allowed.
    pub fn look_up(&mut self, list: &SuppressionList) {
        match list.contains(&self.identifiers) {
            Ok(is_listed) => self.is_suppressed = is_listed,
            Err(error) => self.identifier_error = self.identifier_error.or(Some(error)),
        }
    }
}

/// A row as it appears in the input.
#[derive(Debug, Default, PartialEq)]
pub struct RawRow {
    pub bytes: Vec<u8>,
    /// Number of fields in the row.
    pub fields: usize,
}

impl RawRow {
    /// Moves the bytes out of `record`.
    pub(super) fn take(record: &mut Record) -> Self {
        Self { fields: record.fields.len(), bytes: std::mem::take(&mut record.raw) }
    }
}

impl ScrubRow {
    pub(super) fn rejected(record: &mut Record, error: RowError) -> Self {
        Self::Rejected(RejectedRow::new(record.line, error), RawRow::take(record))
    }
}

/// The columns in which a row's identifiers are expected.
pub struct RowLayout {
    /// The identifier columns and the ignored columns.
    pub columns: Vec<(usize, ColumnKind)>,
    /// Number of leading `columns` that have their type from a name or the mapping, not by content.
    pub mapped: usize,
    /// The positions and names of the `id` columns.
    pub id_columns: Vec<(usize, String)>,
    /// Number of columns in the header.
    pub width: usize,
    pub country_column: Option<usize>,
    pub countries: Countries,
    /// If the purpose is about calls or texts, the untyped columns that may have phone numbers, and
    /// whether each is named that way. In ascending order.
    pub phone_columns: Vec<(usize, bool)>,
    pub is_for_phones: bool,
    /// Whether every purpose is about email only.
    pub is_for_email: bool,
    pub is_for_marketing: bool,
}

/// Returns the column with each row's country. Unlike an import, a scrub uses it even without a
/// default region, because it cannot check a national number otherwise.
pub fn find_country(
    names: &[String],
    columns: &Vec<(usize, ColumnKind)>,
    mapping: &Mapping,
) -> Option<usize> {
    let chosen = country_column(names, columns, mapping);
    if chosen.is_some() || mapping.country_column.is_some() {
        return chosen;
    }
    let ranked = names.iter().enumerate().filter_map(|(index, name)| {
        let key = simplified(name);
        let rank = COUNTRY.iter().position(|known| *known == key);
        let is_country =
            rank.is_some() || (key.contains("country") && has_only(name, &[COUNTRY_WORDS]));
        (is_country && columns.iter().all(|column| column.0 != index)).then_some((rank, index))
    });
    let (_, index) = ranked.max()?;
    // In a list without phone numbers, a country would only turn order numbers into identifiers.
    let has_phones = columns.iter().any(|column| column.1.identifier_type() == Some("phone"))
        || mapping.purposes.iter().any(|purpose| needs_phone(purpose))
        || names.iter().any(|name| is_phone_name(name));
    has_phones.then_some(index)
}

/// Returns whether the purposes name email and no other channel.
pub fn is_email_only(purposes: &[String]) -> bool {
    !may_need("phone", purposes)
        && purposes.iter().all(|purpose| {
            has_word(purpose, "email emails newsletter newsletters")
                && !name_words(purpose).iter().any(|word| needs_phone(word))
        })
}

impl RowLayout {
    pub fn new(
        names: &[String],
        columns: Vec<(usize, ColumnKind)>,
        mapped: usize,
        mapping: &Mapping,
        is_for_email: bool,
    ) -> Self {
        let ids = columns.iter().filter(|column| column.1 == ColumnKind::Id);
        let is_for_phones = mapping.purposes.iter().any(|purpose| needs_phone(purpose));
        let candidates = names.iter().enumerate().take_while(|_| is_for_phones);
        let candidates = candidates.filter(|(index, name)| {
            !has_word(name, OTHER_NUMBERS) && columns.iter().all(|column| column.0 != *index)
        });
        let phone_columns = candidates.map(|(index, name)| (index, is_phone_name(name))).collect();
        Self {
            country_column: find_country(names, &columns, mapping),
            id_columns: ids
                .filter_map(|(index, _)| Some((*index, names.get(*index)?.clone())))
                .collect(),
            columns,
            mapped,
            width: names.len(),
            countries: Countries::of_list(mapping.region, mapping.is_region_implied),
            phone_columns,
            is_for_phones,
            is_for_email,
            is_for_marketing: matches!(&mapping.purposes[..], [one] if scope::is_marketing(one)),
        }
    }

    /// Returns [`Person::custom_types`] and [`Person::found_types`].
    fn classify(&self, identifiers: &[Identifier]) -> (Vec<String>, Vec<String>) {
        let (mut custom, mut found) = (Vec::new(), Vec::new());
        for name in identifiers.iter().take(MAX_IDENTIFIERS).map(|one| &one.r#type) {
            let mut kinds = self.columns[..self.mapped].iter().map(|column| &column.1);
            match kinds.find(|kind| kind.identifier_type() == Some(name.as_str())) {
                Some(kind) if kind.is_custom() && !custom.contains(name) => {
                    custom.push(name.clone());
                }
                Some(_) => {}
                None => found.push(name.clone()),
            }
        }
        (custom, found)
    }
}

/// Extracts the identifiers from a record.
pub fn parse_row(layout: &RowLayout, record: &mut Record) -> ScrubRow {
    let (columns, width) = (&layout.columns, layout.width);
    if record.is_too_long {
        return ScrubRow::rejected(record, ROW_TOO_LONG);
    }
    if record.has_unclosed_quote {
        // Reject the row. Another CSV parser might treat the following lines as part of this row,
        // and would then see data that differs from the data that was checked.
        let error = "a quoted field has no closing quotation mark, or has extra text after the \
            closing quotation mark";
        return ScrubRow::rejected(record, ("ROW_QUOTE_OPEN", error));
    }
    let country = layout.country_column.map_or("", |index| cell(&record.fields, index));
    let mut collector = IdentifierCollector {
        countries: layout.countries.for_row(country),
        ..IdentifierCollector::default()
    };
    collector.scan_identifier_columns(columns, record);
    let has_column = columns.iter().any(|column| column.1.is_identifier());
    let mut types = collector.identifiers.iter().map(|one| &one.r#type);
    let is_phone_optional = layout.is_for_email && types.any(|kind| kind == "email");
    if !collector.identifiers.is_empty() || collector.has_error() || !has_column {
        collector.scan_other_columns(columns, width, record);
        collector.scan_national_numbers(layout, record);
    }
    let (custom_types, found_types) = layout.classify(&collector.identifiers);
    let phone_error = collector.phone_error.filter(|_| !is_phone_optional);
    match (collector.identifiers.len(), collector.identifier_error.or(phone_error)) {
        (0, Some(error)) => ScrubRow::rejected(record, ("IDENTIFIER_INVALID", error)),
        (0, None) if record.fields.first().is_some_and(|field| is_comment(field)) => {
            ScrubRow::Comment
        }
        (0, None) => {
            ScrubRow::rejected(record, ("ROW_WITHOUT_IDENTIFIER", "the line has no identifier"))
        }
        (1..=MAX_IDENTIFIERS, identifier_error) => ScrubRow::Person(Person {
            line: record.line,
            identifiers: collector.identifiers,
            identifier_error,
            is_suppressed: false,
            has_new_range: collector.has_new_range,
            has_unreadable_phone: collector.phone_error.is_some(),
            custom_types,
            found_types,
            raw: RawRow::take(record),
        }),
        _ => {
            let error = "the line has more than 16 identifiers";
            ScrubRow::rejected(record, ("TOO_MANY_IDENTIFIERS", error))
        }
    }
}

/// Collects the identifiers found in a row, and the last error encountered.
#[derive(Default)]
struct IdentifierCollector {
    identifiers: Vec<Identifier>,
    identifier_error: Option<&'static str>,
    /// Kept apart from the other errors, because it does not withhold an email.
    phone_error: Option<&'static str>,
    has_new_range: bool,
    countries: Countries,
}

impl IdentifierCollector {
    fn has_error(&self) -> bool {
        self.identifier_error.or(self.phone_error).is_some()
    }

    fn fail(&mut self, is_phone: bool, error: &'static str) {
        if is_phone {
            self.phone_error = Some(error);
        } else {
            self.identifier_error = Some(error);
        }
    }

    fn scan_identifier_columns(&mut self, columns: &[(usize, ColumnKind)], record: &Record) {
        let mut has_comment_marker = false;
        for (index, kind) in columns.iter().filter(|column| column.1.is_identifier()) {
            let text = cell(&record.fields, *index);
            if *index == 0 && is_comment(text) && !is_address(text) {
                has_comment_marker = true;
                continue;
            }
            // An `id` value without a `TYPE:` prefix is usually a row number or a customer number.
            // An identifier without a type cannot have an opt-out.
            if *kind == ColumnKind::Id && !text.contains(':') {
                continue;
            }
            // A valid address is checked even if it looks like a placeholder.
            if matches!(kind, ColumnKind::Value(kind) if kind == "email") && is_plain_address(text)
            {
                push_unique(&mut self.identifiers, by_value("email", text));
                continue;
            }
            for parsed in parse_cell(kind, text, self.countries) {
                let is_phone =
                    kind.identifier_type() == Some("phone") && !parsed.text.contains('@');
                match parsed.result {
                    Ok(identifier) => push_unique(&mut self.identifiers, identifier),
                    Err(_) if parsed.filler == Filler::Yes || is_placeholder(&parsed.text) => {
                        continue;
                    }
                    Err(error) => self.fail(is_phone, error),
                }
                self.has_new_range |= parsed.is_new_range;
                if parsed.has_unknown_country {
                    self.phone_error = Some(UNKNOWN_COUNTRY);
                }
                if record.has_guessed_encoding && !parsed.text.is_ascii() {
                    self.fail(is_phone, GUESSED_ENCODING);
                }
                if is_phone && (self.has_error() || self.countries.iter().count() > 1) {
                    self.add_national_readings(&parsed.text);
                }
            }
            // An account name is often an email address, and the type may be a typo.
            if kind.is_custom() && (text.contains('@') || text.starts_with('+')) {
                let email = ColumnKind::Value("email".to_owned());
                let found = parse_cell(&email, text, self.countries).into_iter();
                for identifier in found.filter_map(|parsed| parsed.result.ok()) {
                    push_unique(&mut self.identifiers, identifier);
                }
            }
        }
        if has_comment_marker && !self.identifiers.is_empty() {
            self.identifier_error = Some("the line starts with `#` and may be a comment");
        }
    }

    /// Adds each number that `text` could be in the row's countries, whether or not it is valid.
    /// Earlier imports and other callers may have stored an opt-out under any of them.
    fn add_national_readings(&mut self, text: &str) {
        let text = match phones::expand_exponent(text) {
            Some(Ok(digits)) => digits,
            Some(Err(_)) => return,
            None => text.to_owned(),
        };
        for country in self.countries.iter() {
            if let Ok(number) = normalized("phone", &text, Some(country)) {
                push_unique(&mut self.identifiers, by_value("phone", number));
            }
        }
    }

    /// Scans the columns that were not recognized as identifier columns. Identifiers found there
    /// must be checked too, because the tool that sends the messages might read any column. An
    /// unquoted separator can also shift an identifier into the wrong column.
    fn scan_other_columns(
        &mut self,
        columns: &[(usize, ColumnKind)],
        width: usize,
        record: &Record,
    ) {
        let has_extra_fields = record.fields.iter().skip(width).any(|field| !field.is_empty());
        // Scan `id` columns too, because a value without a `TYPE:` prefix may be an email address.
        let is_other = |index: usize| {
            columns.iter().all(|column| column.0 != index || column.1 == ColumnKind::Id)
        };
        let others = record.fields.iter().enumerate().filter(|field| is_other(field.0));
        // Most cells are too short for a phone number, or have no digits.
        let others = others.filter(|(_, text)| {
            let digits = || text.bytes().filter(u8::is_ascii_digit).count();
            text.bytes().any(|byte| matches!(byte, b'@' | b'+')) || digits() > 6
        });
        // Split on all separators and line breaks, because the software that uses the list may
        // parse this cell as several cells or rows.
        let parts = others.flat_map(|field| field.1.split([',', ';', '\t', '|', '\r', '\n']));
        let is_candidate = |part: &&str| may_be_identifier(part) || part.contains('+');
        for text in parts.map(unwrap_cell).filter(is_candidate) {
            let expanded = phones::expand_exponent(text).and_then(Result::ok);
            let text = expanded.as_deref().unwrap_or(text);
            let mut countries = self.countries.iter();
            let national = || countries.find_map(|country| detect_cell_type(text, Some(country)));
            match detect_cell_type(text, None).or_else(national) {
                Some("phone") if self.countries.iter().next().is_some() => {
                    self.add_national_readings(text);
                    // The value may be an order number, so a possible length is not enough.
                    if self.countries.is_uncertain_for(text)
                        && phones::parse(text, self.countries).is_ok()
                    {
                        self.phone_error = Some(UNKNOWN_COUNTRY);
                    }
                }
                Some(kind) => push_unique(&mut self.identifiers, by_value(kind, text)),
                _ if has_extra_fields => {
                    self.identifier_error = Some("the line has more fields than the header");
                }
                _ => self.scan_free_text(text),
            }
        }
    }

    /// In a list for calls or texts, reads the national numbers in columns without a type, also if
    /// they have an extension or a label. Without a country, they may be dialed but not checked.
    fn scan_national_numbers(&mut self, layout: &RowLayout, record: &Record) {
        let columns = layout.phone_columns.iter();
        for (index, is_named) in columns.take_while(|column| column.0 < record.fields.len()) {
            let text = cell(&record.fields, *index);
            let is_number =
                (*is_named && resembles_number(text)) || phones::leading_number(text).is_some();
            if !is_number {
                continue;
            }
            for part in phones::split(text) {
                let number = phones::leading_number(&part).unwrap_or(&part).to_owned();
                match parse_value("phone", number, self.countries).result {
                    Ok(identifier) => push_unique(&mut self.identifiers, identifier),
                    Err(error) if error == NO_COUNTRY => self.phone_error = Some(error),
                    // The cell may be an order number, whose possible readings are checked already.
                    Err(_) => {}
                }
            }
        }
    }

    /// Extracts email addresses and international phone numbers from free text, such as
    /// `Mobile: +44 20 7946 0958` or `ada@example.com (work)`.
    fn scan_free_text(&mut self, text: &str) {
        let words = text.split(|c: char| c.is_whitespace() || "()[]<>/".contains(c));
        let addresses = words.filter(|word| {
            let ends = word.split_once('@');
            ends.is_some_and(|(user, host)| !user.is_empty() && !host.is_empty())
        });
        let numbers = text.match_indices('+').map(|(index, _)| &text[index..]);
        let numbers = numbers.map(|tail| {
            let end = tail[1..].find(|c: char| !c.is_ascii_digit() && !" ()-.".contains(c));
            tail[..end.map_or(tail.len(), |end| end + 1)].trim_end_matches([' ', '(', '-', '.'])
        });
        let numbers =
            numbers.filter(|number| number.bytes().filter(u8::is_ascii_digit).count() > 7);
        let candidates = addresses.map(|address| ("email", address));
        for (kind, text) in candidates.chain(numbers.map(|number| ("phone", number))) {
            match parse_value(kind, text.to_owned(), self.countries).result {
                Ok(identifier) => push_unique(&mut self.identifiers, identifier),
                Err(error) => self.fail(kind == "phone", error),
            }
        }
    }
}
