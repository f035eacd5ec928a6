//! Suppression files that a scrub applies locally, because the cluster cannot store their entries.

use std::borrow::Cow;

use base64::{Engine as _, prelude::BASE64_STANDARD};
use md5::{Digest as _, Md5};
use refrain_domain::{Region, escaped, is_plain_address, national_suffix};
use refrain_proto::v1::{Identifier, identifier::Form};
use sha2::Sha256;

use super::{
    Input, TableError,
    cell::{is_comment, unwrap_cell},
    identifiers::{is_domain, may_be_identifier, parse_value},
    normalize::{normalized, spellings},
    phones::{self, Countries},
    records::{Record, Records},
    source::{Source, SourceFormat},
};

/// Maximum number of entries in all files, which need 8 bytes each.
const ENTRIES_MAX: usize = 100_000_000;

/// Maximum number of title and header lines.
const HEADER_LINES_MAX: usize = 20;

const HASHED_ROW: &str = "a hashed identifier cannot be compared with the MD5 hashes or domains \
    in the --suppress file";

const NO_ADDRESS: &str =
    "the row has no email address or phone number to compare with the --suppress file";

/// The first 72 bits of a hash. With ten million entries, one in 10^14 lookups is a false match,
/// which only denies a row.
type Digest = (u8, u64);

/// The entries of any number of suppression files.
#[derive(Default)]
pub struct SuppressionList {
    md5: DigestSet,
    /// Also contains the entries that were given as plain text.
    sha256: DigestSet,
    /// `example.com` stands for one domain, and `.example.com` for its subdomains.
    domains: DigestSet,
}

/// Digests by their first byte. A single vector would need twice the memory while it grows.
#[derive(Default)]
struct DigestSet {
    buckets: Vec<Vec<u64>>,
    len: usize,
}

impl DigestSet {
    fn push(&mut self, (first, rest): Digest) {
        self.buckets.resize_with(256, Vec::new);
        self.buckets[usize::from(first)].push(rest);
        self.len += 1;
    }

    fn extend(&mut self, digests: impl IntoIterator<Item = Digest>) {
        for digest in digests {
            self.push(digest);
        }
    }

    fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Prepares the set for [`Self::contains`].
    fn sort(&mut self) {
        for bucket in &mut self.buckets {
            bucket.sort_unstable();
        }
    }

    fn contains(&self, (first, rest): Digest) -> bool {
        let bucket = self.buckets.get(usize::from(first));
        bucket.is_some_and(|bucket| bucket.binary_search(&rest).is_ok())
    }
}

enum Entry {
    Md5(Digest),
    Sha256(Digest),
    /// A normalized email address or phone number.
    Value(String),
    Domain {
        host: String,
        has_subdomains: bool,
    },
}

impl SuppressionList {
    /// Adds the entries of a file, or of every file in an archive, and returns the number of lines
    /// that had any. Fails at a line that is not understood, because it would not be enforced.
    pub fn read(&mut self, input: Input, region: Option<Region>) -> Result<u64, TableError> {
        let mut lines = 0;
        for (member, source) in Source::open_all(input)? {
            lines += self.read_part(source, region).map_err(|error| match member {
                Some(name) => TableError::Invalid(format!("`{}`: {error}", escaped(&name))),
                None => error,
            })?;
        }
        if lines == 0 {
            return Err(TableError::invalid(
                "the file has no email addresses, domains, phone numbers or hashes",
            ));
        }
        for digests in [&mut self.md5, &mut self.sha256, &mut self.domains] {
            digests.sort();
        }
        Ok(lines)
    }

    fn read_part(&mut self, mut source: Source, region: Option<Region>) -> Result<u64, TableError> {
        if source.has_skipped_parts {
            return Err(TableError::invalid(
                "the file has several sheets or members; save each as a file of its own",
            ));
        }
        if source.format == SourceFormat::Json {
            return Err(TableError::invalid(
                "a suppression file cannot be JSON; convert it to one entry per line",
            ));
        }
        let mut records = Records::new(source.reader())?;
        let (mut lines, mut header_lines, mut entries) = (0, 0, Vec::new());
        while let Some(record) = records.next()? {
            if record.fields.first().is_some_and(|first| first.starts_with("# ")) {
                continue;
            }
            let is_valid = parse_line(&record, region, &mut entries);
            if is_valid && !entries.is_empty() {
                lines += 1;
                entries.drain(..).for_each(|entry| self.add(entry));
            } else if is_valid && lines == 0 && header_lines < HEADER_LINES_MAX {
                header_lines += 1;
            } else if !record.fields.first().is_some_and(|first| is_comment(first)) {
                return Err(TableError::Invalid(format!(
                    "line {} is not an email address, a domain, a phone number, or an MD5 or \
                     SHA-256 hash; correct or remove it, or pass --region for national numbers",
                    record.line
                )));
            }
            if self.md5.len + self.sha256.len + self.domains.len > ENTRIES_MAX {
                return Err(TableError::invalid(
                    "the suppression files have more than 100 million entries; scrub in several \
                     steps",
                ));
            }
        }
        Ok(lines)
    }

    fn add(&mut self, entry: Entry) {
        match entry {
            Entry::Md5(digest) => self.md5.push(digest),
            Entry::Sha256(digest) => self.sha256.push(digest),
            Entry::Value(value) => {
                // Hashed rows may have a phone number without its `+`.
                let other = gmail_mailbox(&value).or_else(|| {
                    let digits = value.strip_prefix('+').filter(|_| !value.contains('@'));
                    digits.map(str::to_owned)
                });
                let other = other.filter(|other| *other != value);
                self.sha256.extend([Some(value), other].iter().flatten().map(|text| sha256(text)));
            }
            Entry::Domain { host, has_subdomains } => {
                self.domains.push(sha256(&host));
                // A website stands for the addresses of its domain.
                self.domains.extend(host.strip_prefix("www.").map(sha256));
                if has_subdomains {
                    self.domains.push(sha256(&format!(".{host}")));
                }
            }
        }
    }

    /// Returns whether any of a row's identifiers is listed. Fails if that cannot be determined.
    pub fn contains(&self, identifiers: &[Identifier]) -> Result<bool, &'static str> {
        let (mut is_compared, mut is_hidden) = (false, false);
        for identifier in identifiers {
            let (kind, is_known) = match &*identifier.r#type {
                kind @ ("email" | "phone") => (kind, true),
                kind => (kind, false),
            };
            let is_listed = match &identifier.form {
                Some(Form::Value(value)) if is_known => self.contains_value(kind, value),
                Some(Form::Sha256(hash)) if is_known => {
                    is_hidden |=
                        !self.md5.is_empty() || (kind == "email" && !self.domains.is_empty());
                    self.sha256.contains(digest(hash))
                }
                _ => continue,
            };
            if is_listed {
                return Ok(true);
            }
            is_compared = true;
        }
        match (is_compared, is_hidden) {
            (false, _) => Err(NO_ADDRESS),
            (_, true) => Err(HASHED_ROW),
            _ => Ok(false),
        }
    }

    fn contains_value(&self, kind: &str, value: &str) -> bool {
        let canonical = canonical(kind, value);
        // Each publisher normalizes in its own way before hashing, or not at all.
        let mut spellings = vec![Cow::from(&*canonical)];
        let others = if kind == "email" {
            let typed = value.trim();
            let mailbox = gmail_mailbox(&canonical).unwrap_or_default();
            let alias = mailbox.replace("@gmail.com", "@googlemail.com");
            let dotless = (!mailbox.is_empty()).then(|| without_dots(&canonical));
            let cases = [typed.to_owned(), typed.to_lowercase(), typed.to_uppercase()];
            [mailbox, alias, dotless.unwrap_or_default()]
                .into_iter()
                .chain(cases)
                .chain(address_spellings(value))
                .collect()
        } else {
            let digits = phones::digits(&canonical);
            vec![digits[digits.len().saturating_sub(10)..].to_owned(), digits]
        };
        for other in others {
            if !other.is_empty() && !spellings.iter().any(|known| *known == other) {
                spellings.push(other.into());
            }
        }
        let has = |digests: &DigestSet, hash: fn(&str) -> Digest, text: &str| {
            !digests.is_empty() && digests.contains(hash(text))
        };
        let host = canonical.rsplit_once('@').map(|(_, host)| host);
        let mut hosts = host.into_iter().flat_map(|host| {
            let parents = host.match_indices('.').map(|(at, _)| &host[at..]);
            parents.chain([host])
        });
        spellings.iter().any(|text| has(&self.md5, md5, text) || has(&self.sha256, sha256, text))
            || hosts.any(|host| has(&self.domains, sha256, host))
    }
}

/// Replaces `entries` with those of one line. Returns `false` if the line has a malformed entry.
fn parse_line(record: &Record, region: Option<Region>, entries: &mut Vec<Entry>) -> bool {
    entries.clear();
    let cells = record.fields.iter().flat_map(|field| field.split([';', '\t', '|', '\r', '\n']));
    let (mut bare_domains, mut numbers) = (Vec::new(), Vec::new());
    // The US National Do Not Call Registry separates the area code with a comma.
    if let [area, rest] = &record.fields[..]
        && (area.len(), rest.len()) == (3, 7)
    {
        numbers.extend(national_suffix(&format!("{area},{rest}")));
    }
    let (mut is_malformed, mut has_other_entry) = (false, false);
    for text in cells.map(|cell| unwrap_cell(cell).trim_matches('"')) {
        if let Some(entry) = parse_hash(text) {
            entries.push(entry);
        } else if let Some(entry) = parse_domain(text) {
            let list = if text.contains('@') { &mut *entries } else { &mut bare_domains };
            list.push(entry);
        } else if text.contains('@') {
            let address = is_plain_address(text).then(|| text.to_ascii_lowercase());
            let address = address.or_else(|| normalized("email", text, None).ok());
            let address = address.filter(|address| !address.contains(['*', ' ']));
            is_malformed |= address.is_none();
            if let Some(address) = address {
                // Hashed rows may have another spelling.
                let others = address_spellings(text).filter(|other| *other != address);
                entries.extend(others.map(Entry::Value));
                entries.push(Entry::Value(address));
            }
        } else if may_be_identifier(text) || phones::leading_number(text).is_some() {
            let found = parse_number(text, region);
            let is_number =
                phones::leading_number(text).is_some() || phones::expand_exponent(text).is_some();
            is_malformed |= is_number && found.is_empty();
            has_other_entry |=
                found.is_empty() && numbers.is_empty() && !text.contains(['-', '/', '.']);
            numbers.extend(found);
        } else {
            // A hash of another algorithm, or a domain with other text.
            let digits = text.bytes().filter(u8::is_ascii_digit).count();
            let is_token = text.len() >= 24 && !text.contains([' ', ':', '_']);
            has_other_entry |= (is_token && (digits > 3 || text.ends_with('=')))
                || text.split(|c: char| !c.is_ascii_hexdigit()).any(|run| run.len() >= 24)
                || text.split([' ', '/', '(', ')']).any(is_domain);
        }
    }
    // A bare domain may only describe the address or the hash next to it.
    let describes = |entry: &Entry, host: &str| match entry {
        Entry::Value(address) => address.rsplit('@').next() == Some(host),
        Entry::Domain { .. } => false,
        Entry::Md5(_) | Entry::Sha256(_) => true,
    };
    bare_domains.retain(|domain| match domain {
        Entry::Domain { host, .. } => !entries.iter().any(|entry| describes(entry, host)),
        _ => true,
    });
    entries.append(&mut bare_domains);
    // A number may be a timestamp, so it does not make up for an entry that is not understood.
    is_malformed |= entries.is_empty() && has_other_entry;
    entries.extend(numbers.into_iter().map(Entry::Value));
    !is_malformed && !record.is_too_long && !record.has_unclosed_quote
}

/// Returns each phone number in a cell in E.164 format, and its last ten digits if it has no
/// country code. Returns none unless every number is understood.
fn parse_number(text: &str, region: Option<Region>) -> Vec<String> {
    let mut numbers = Vec::new();
    for text in phones::split(text) {
        let suffix = national_suffix(&text);
        let parsed = parse_value("phone", text, Countries::of_list(region, false));
        match parsed.result.ok().and_then(|identifier| identifier.form) {
            Some(Form::Value(number)) => numbers.push(canonical("phone", &number)),
            _ if suffix.is_none() => return Vec::new(),
            _ => {}
        }
        numbers.extend(suffix);
    }
    numbers
}

fn parse_hash(text: &str) -> Option<Entry> {
    let digits = ["0x", "0X", "\\x"].iter().find_map(|prefix| text.strip_prefix(prefix));
    let bytes = match digits.unwrap_or(text) {
        digits if matches!(digits.len(), 32 | 64) => hex::decode(digits).ok()?,
        _ if matches!(text.len(), 24 | 44) => BASE64_STANDARD.decode(text).ok()?,
        _ => return None,
    };
    match bytes.len() {
        16 => Some(Entry::Md5(digest(&bytes))),
        32 => Some(Entry::Sha256(digest(&bytes))),
        _ => None,
    }
}

fn parse_domain(text: &str) -> Option<Entry> {
    let host = text.rsplit('@').next().filter(|_| is_domain(text))?;
    let name = host.trim_start_matches(['*', '.']);
    let address = normalized("email", &format!("a@{name}"), None).ok()?;
    let name = address.strip_prefix("a@").filter(|name| !name.contains('*'))?;
    Some(Entry::Domain { host: name.to_owned(), has_subdomains: host.starts_with(['*', '.']) })
}

fn canonical(kind: &str, value: &str) -> String {
    if kind == "email" && is_plain_address(value) {
        return value.to_ascii_lowercase();
    }
    normalized(kind, value, None).unwrap_or_else(|_| value.to_owned())
}

/// Returns the spellings of an address that may have several, as one with an apostrophe does.
fn address_spellings(text: &str) -> impl Iterator<Item = String> {
    let all = (!is_plain_address(text)).then(|| spellings("email", text));
    all.into_iter().flatten()
}

/// Returns a Gmail address as Google normalizes it before hashing: without dots and a `+` suffix.
fn gmail_mailbox(address: &str) -> Option<String> {
    let (user, "gmail.com" | "googlemail.com") = address.rsplit_once('@')? else {
        return None;
    };
    let user = user.split('+').next().unwrap_or_default();
    Some(format!("{}@gmail.com", user.replace('.', "")))
}

/// Applies Google's earlier convention, which kept the `+` suffix.
fn without_dots(address: &str) -> String {
    let (user, host) = address.rsplit_once('@').unwrap_or_default();
    format!("{}@{host}", user.replace('.', ""))
}

fn digest(hash: &[u8]) -> Digest {
    let [first, rest @ ..] = hash.first_chunk::<9>().copied().unwrap_or_default();
    (first, u64::from_be_bytes(rest))
}

fn md5(text: &str) -> Digest {
    digest(&Md5::digest(text))
}

fn sha256(text: &str) -> Digest {
    digest(&Sha256::digest(text))
}
