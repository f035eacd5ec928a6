//! Recognizes the many ways in which exports write a date and a time.

use jiff::{
    SignedDuration,
    civil::{Date, Time, date},
};

use super::{
    DateOrder,
    stated::{Instants, TimeOfDay},
};
use crate::{
    columns::{is_in, simplified},
    mapping::words::Word,
};

/// Text in the form of a date and time. The instants are `None` if the date or time does not exist,
/// or is before the year 2000.
#[derive(Debug, PartialEq, Eq)]
pub enum Reading {
    Certain(Option<Instants>),
    /// A numeric date that is valid in only one order.
    Implies(DateOrder, Option<Instants>),
    Either {
        day_first: Option<Instants>,
        month_first: Option<Instants>,
        /// Whether the date is written with periods, which conventionally put the day first.
        has_periods: bool,
    },
}

impl Word {
    /// Like [`Self::classify`], but also recognizes dates, which is slower.
    ///
    /// `9999-12-31` is blank only in a column that `is_time` of an event. Elsewhere, as in
    /// `Suppressed until`, it means "forever".
    pub fn classify_with_dates(text: &str, key: &str, is_time: bool) -> Self {
        match Self::classify(text, key) {
            Self::Unknown if !is_time && is_end_of_time(text) => Self::Date,
            Self::Unknown if is_missing(text) => Self::Blank,
            Self::Unknown if read(text).is_some() => Self::Date,
            word => word,
        }
    }
}

/// Returns whether a cell in a time column stands for a missing value.
pub fn is_missing(text: &str) -> bool {
    text.bytes().all(|byte| b"0-:./ ".contains(&byte))
        || (text.len() < 6 && Word::of(text) == Word::Blank)
        || is_placeholder_date(text)
}

/// Returns whether `text` is the earliest or latest date of a database or a spreadsheet, such as
/// `1900-01-01`, `30.12.1899` or `9999-12-31`.
fn is_placeholder_date(text: &str) -> bool {
    let numbers = text.split(|c: char| !c.is_ascii_digit());
    let mut numbers = numbers.filter(|number| !number.is_empty()).take(3);
    let is_edge = |number: &str| matches!(number, "00" | "01" | "0" | "1" | "12" | "30" | "31");
    let mut has_edge = false;
    let year = numbers.by_ref().find(|number| {
        has_edge |= is_edge(number);
        !is_edge(number)
    });
    let rest: Vec<&str> = match year {
        Some("00010101" | "19000101" | "19700101" | "99991231") => return true,
        Some("0001" | "1753" | "1899" | "1900" | "1969" | "1970" | "4501") => numbers.collect(),
        Some("9999") if text.contains("31") => numbers.collect(),
        _ => return false,
    };
    has_edge || (rest.len() == 2 && rest.into_iter().all(is_edge))
}

pub fn is_end_of_time(text: &str) -> bool {
    (text.contains("9999") || text.contains("4501")) && is_placeholder_date(text)
}

/// Parses a date and time. Returns `None` if the format is unknown.
pub fn read(text: &str) -> Option<Reading> {
    let whole = text.find(['.', ',']).map_or(text, |end| &text[..end]);
    if is_number(whole) && (whole == text || is_number(&text[whole.len() + 1..])) {
        return read_number(whole, text.get(whole.len() + 1..).unwrap_or_default());
    }
    // Fast path for ISO 8601 without a zone name.
    let is_iso_byte = |byte: u8| byte.is_ascii_digit() || b"-:.+TZ ".contains(&byte);
    if text.get(..4).is_some_and(is_number) && text.bytes().all(is_iso_byte) {
        return Some(Reading::Certain(read_iso(text)));
    }
    let (date, time) = split_time(text)?;
    let instants = |year: u32, month: u32, day: u32| {
        let year = if year < 70 { year + 2000 } else { year };
        let date = Date::new(year.try_into().ok()?, month.try_into().ok()?, day.try_into().ok()?);
        time?.on(date.ok()?)
    };
    let date = separate_letters(&date);
    let parts = date.split(|c: char| !c.is_alphanumeric());
    let (numbers, words): (Vec<&str>, Vec<&str>) =
        parts.partition(|part| part.starts_with(|c: char| c.is_ascii_digit()));
    let numbers = numbers.iter().map(|part| part.parse().ok());
    // The last match wins, because the Spanish and French for Tuesday also start with `mar`.
    let month = words.into_iter().rev().find_map(month_number);
    let reading = match (&numbers.collect::<Option<Vec<u32>>>()?[..], month) {
        (&[year @ 1000..=9999, day] | &[day, year], Some(month))
        | (&[year @ 1000..=9999, month, day], None) => Reading::Certain(instants(year, month, day)),
        // In `26-03-02`, either end could be the year.
        (&[_, _, 0..100], None) if date.contains('-') => return None,
        (&[day, month, year], None) if day == month => Reading::Certain(instants(year, month, day)),
        (&[day @ 13..=31, month @ 1..=12, year], None) => {
            Reading::Implies(DateOrder::DayFirst, instants(year, month, day))
        }
        (&[month @ 1..=12, day @ 13..=31, year], None) => {
            Reading::Implies(DateOrder::MonthFirst, instants(year, month, day))
        }
        (&[first @ 1..=12, second @ 1..=12, year], None) => Reading::Either {
            day_first: instants(year, second, first),
            month_first: instants(year, first, second),
            has_periods: date.contains('.'),
        },
        _ => return None,
    };
    Some(reading)
}

/// Inserts a space between digits and letters, as in `02MAR2025` and `2nd`.
fn separate_letters(text: &str) -> String {
    let mut spaced = String::new();
    for c in text.chars() {
        if spaced
            .chars()
            .next_back()
            .is_some_and(|last| last.is_ascii_digit() != c.is_ascii_digit())
        {
            spaced.push(' ');
        }
        spaced.push(c);
    }
    spaced
}

fn is_number(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit())
}

/// Parses ISO 8601, also with periods in the date, without leading zeros, or with spaces.
fn read_iso(text: &str) -> Option<Instants> {
    let (date, time) = text.split_once([' ', 'T']).unwrap_or((text, ""));
    let format = if date.len() == 8 && is_number(date) { "%Y%m%d" } else { "%Y-%m-%d" };
    let date = Date::strptime(format, date.replace('.', "-")).ok()?;
    let time = time.replace(' ', "");
    if time.is_empty() {
        return TimeOfDay::WHOLE_DAY.on(date);
    }
    let (clock, offset) = time.split_at(time.find(['Z', '+', '-']).unwrap_or(time.len()));
    TimeOfDay::parse(clock, "")?.with_offset(offset)?.on(date)
}

/// Parses a spreadsheet serial date, a compact date or a Unix time.
fn read_number(whole: &str, fraction: &str) -> Option<Reading> {
    let instants = match whole.len() {
        5 => read_serial(whole, fraction),
        8 => read_iso(whole),
        14 => read_iso(&format!("{}T{}", &whole[..8], &whole[8..])),
        9 | 10 => {
            let nanos = format!("{fraction:0<9.9}").parse().ok()?;
            Instants::exact(SignedDuration::new(whole.parse().ok()?, nanos))
        }
        // Milliseconds, microseconds and nanoseconds.
        13 | 16 | 19 => Instants::exact(SignedDuration::from_millis(whole[..13].parse().ok()?)),
        _ => return None,
    };
    Some(Reading::Certain(instants))
}

/// Parses a serial date. It has no time zone, and a whole number has no time of day.
fn read_serial(whole: &str, fraction: &str) -> Option<Instants> {
    let days: f64 = format!("{whole}.{fraction}").parse().ok()?;
    let elapsed = SignedDuration::try_from_secs_f64((days * 86_400.0).round()).ok()?;
    let at = date(1899, 12, 30).at(0, 0, 0, 0).checked_add(elapsed).ok()?;
    let is_whole = at.time() == Time::midnight();
    if is_whole { TimeOfDay::WHOLE_DAY } else { TimeOfDay::local(at.time()) }.on(at.date())
}

/// The morning and afternoon markers that precede the time in Chinese, Japanese and Korean.
const LEADING_MARKERS: [(&str, &str); 6] = [
    ("上午", "AM"),
    ("午前", "AM"),
    ("오전", "AM"),
    ("下午", "PM"),
    ("午後", "PM"),
    ("오후", "PM"),
];

const WEEKDAYS: &str = "monday tuesday wednesday thursday friday saturday sunday montag dienstag \
    mittwoch donnerstag freitag samstag sonntag lundi mardi mercredi jeudi vendredi samedi \
    dimanche lunes martes miercoles jueves viernes sabado domingo";

/// The other words that may occur in a date.
const DATE_WORDS: &str = "a am as at de del den el er la las le nd of om on rd st t th the um \
    年 月 日 년 월 일";

/// The words after a time that do not affect it: zone names without a known offset, and `Uhr`.
const NEUTRAL_WORDS: &str = "ACDT ACST ADT AEDT AEST AKDT AKST ART AST AWST BRT BST CAT CLT COT \
    CT EAT EEST EET ET GST HKT HST ICT IDT IST JST KST MESZ MEZ MSK MT MYT NDT NST NZDT NZST PHT \
    PKT PT SAST SGT TRT WAT WEST WET WIB CENTRAL DAYLIGHT EASTERN EUROPEAN LOCAL MOUNTAIN PACIFIC \
    STANDARD SUMMER TIME H HRS UHR";

/// The first parts of IANA time zone names, such as `Europe/Paris`.
const ZONE_AREAS: &str = "AFRICA AMERICA ASIA ATLANTIC AUSTRALIA CANADA ETC EUROPE INDIAN PACIFIC \
    US";

/// Separates the date from the time of day and its UTC offset, which is `None` if it is invalid.
///
/// Unknown text could mean "in the afternoon". If it accompanies a time before 13:00 without AM or
/// PM, the result is the whole day.
fn split_time(text: &str) -> Option<(String, Option<TimeOfDay>)> {
    let comment = text.find(['(', '[']).unwrap_or(text.len());
    let Some(colon) = text[..comment].find(':') else {
        return Some((text[..comment].to_owned(), Some(TimeOfDay::WHOLE_DAY)));
    };
    let before = text[..colon].trim_end_matches(|c: char| c.is_ascii_digit());
    let (date, mut marker) = LEADING_MARKERS
        .into_iter()
        .find_map(|(word, marker)| Some((before.trim_end().strip_suffix(word)?, marker)))
        .unwrap_or((before, ""));
    let mut date_words = date.split(|c: char| !c.is_alphabetic());
    let mut has_unknown_text = !date_words.all(|word| word.is_empty() || is_date_word(word));
    let (rest, comment) = (&text[before.len()..comment], &text[comment..]);
    let is_clock = |c: char| c.is_ascii_digit() || ":.,".contains(c);
    let (clock, rest) = rest.split_at(rest.find(|c| !is_clock(c)).unwrap_or(rest.len()));
    let mut words = time_words(rest);
    // After an offset, a comment such as `(Central European Time)` names the zone in any language.
    let has_offset = words.iter().any(|word| numeric_offset(word).is_some());
    let is_relevant = |word: &String| !has_offset || word == "AM" || word == "PM";
    words.extend(time_words(comment).into_iter().filter(is_relevant));

    let (mut date, mut zone, mut offset) = (date.to_owned(), "", None);
    for word in &words {
        match (&**word, numeric_offset(word)) {
            ("AM" | "A", _) if marker != "PM" => marker = "AM",
            ("PM" | "P", _) if marker != "AM" => marker = "PM",
            _ if is_number(word) => date = format!("{date} {word}"),
            // Some formats repeat the offset in a shorter form, as in `+0300 +03`.
            (_, Some(found)) if offset.get_or_insert(found).starts_with(found) => {}
            // A second, different offset leaves the zone open.
            (_, Some(_)) => offset = Some("?"),
            _ if is_neutral(word) => {}
            _ => match zone_offset(word) {
                Some(found) => zone = found,
                None => has_unknown_text = true,
            },
        }
    }
    // Without a complete offset, the time is read as the latest possible instant.
    let offset = offset.map_or(zone, |offset| if offset.len() > 2 { offset } else { "" });
    let clock = clock.trim_end_matches([',', '.']);
    let hour: u32 = clock.split(':').next()?.parse().ok()?;
    let time = if has_unknown_text && marker.is_empty() && hour < 13 {
        Some(TimeOfDay::WHOLE_DAY)
    } else {
        TimeOfDay::parse(clock, marker)
    };
    Some((date, time.and_then(|time| time.with_offset(offset))))
}

fn is_neutral(word: &str) -> bool {
    match word.split_once('/') {
        Some((area, _)) => is_in(ZONE_AREAS, area),
        None => is_in(NEUTRAL_WORDS, word),
    }
}

fn is_date_word(word: &str) -> bool {
    let key = simplified(word);
    is_in(DATE_WORDS, word)
        || is_in(DATE_WORDS, &key)
        || month_number(word).is_some()
        || (key.len() > 1 && WEEKDAYS.split(' ').any(|day| day.starts_with(&key)))
}

/// Splits the text after a time into uppercase words without periods. `p. m.` is one word.
fn time_words(text: &str) -> Vec<String> {
    let text = text.to_ascii_uppercase().replace('.', "");
    let parts = text.split(|c: char| c.is_whitespace() || "()[],".contains(c));
    // Separate an offset from the word before it, as in `GMT+0100`. The sign in a zone name such
    // as `Etc/GMT+6` has the opposite meaning.
    let parts = parts.flat_map(|part| {
        let sign = part.find(['+', '-']).filter(|_| !part.contains('/'));
        <[&str; 2]>::from(part.split_at(sign.unwrap_or_default()))
    });
    let mut words: Vec<String> = Vec::new();
    for part in parts.filter(|part| !part.is_empty()) {
        match words.last_mut() {
            Some(last) if part == "M" && (last == "A" || last == "P") => last.push('M'),
            _ => words.push(part.to_owned()),
        }
    }
    words
}

/// Returns `word` if it is a signed offset, such as `+01:00` or `-0600`.
fn numeric_offset(word: &str) -> Option<&str> {
    let digits = word.strip_prefix(['+', '-'])?;
    digits.split(':').all(is_number).then_some(word)
}

/// Returns the offset of a zone name from RFC 2822, or of Central European Time.
fn zone_offset(name: &str) -> Option<&'static str> {
    Some(match name {
        "UTC" | "GMT" | "UT" | "Z" => "Z",
        "EDT" => "-04:00",
        "EST" | "CDT" => "-05:00",
        "CST" | "MDT" => "-06:00",
        "MST" | "PDT" => "-07:00",
        "PST" => "-08:00",
        "CET" => "+01:00",
        "CEST" => "+02:00",
        _ => return None,
    })
}

/// Parses an English, German, French or Spanish month name or its abbreviation.
fn month_number(word: &str) -> Option<u32> {
    const PREFIXES: [&[&str]; 12] = [
        &["jan", "ene"],
        &["feb", "fev"],
        &["mar", "mrz"],
        &["apr", "avr", "abr"],
        &["may", "mai"],
        &["jun", "juin"],
        &["jul", "juil"],
        &["aug", "aou", "ago"],
        &["sep"],
        &["oct", "okt"],
        &["nov"],
        &["dec", "dez", "dic"],
    ];
    let word = simplified(word);
    let matches = |prefixes: &&[&str]| prefixes.iter().any(|prefix| word.starts_with(prefix));
    (1..).zip(PREFIXES).find(|month| matches(&month.1)).map(|month| month.0)
}

/// Returns whether a time has a word that is or could be the name of a zone.
pub(super) fn may_name_zone(text: &str) -> bool {
    let is_plain = |word: &String| is_number(word) || is_in("A AM H HRS LOCAL P PM TIME UHR", word);
    let clock = text.find([':', '(', '[']).map_or("", |start| &text[start..]);
    let after = clock.trim_start_matches(|c: char| c.is_ascii_digit() || ":.,".contains(c));
    !time_words(after).iter().all(is_plain)
        || time_words(text).iter().any(|word| is_neutral(word) && !is_plain(word))
}
