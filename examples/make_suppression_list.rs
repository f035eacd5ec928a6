//! Generates `examples/suppression-list.csv`. The output is deterministic.
//!
//! Run it with `cargo run --example make_suppression_list`.

use std::{collections::HashSet, fmt::Write as _};

use sha2::{Digest as _, Sha256};

/// Number of data rows.
const ROWS: u64 = 12_000;

/// One row in every `REPEAT_EVERY` repeats an earlier address, to mimic the duplicates in real
/// lists.
const REPEAT_EVERY: u64 = 400;

/// Row number and address of the entry that `refrain demo` looks up.
const KNOWN: (u64, &str) = (7_331, "grace@example.com");

/// Date range of the rows, in days since 1970-01-01.
const DAYS: (u64, u64) = (18_628, 20_453);

const FIRST_NAMES: [&str; 40] = [
    "aiko", "alma", "amir", "anna", "bela", "carlos", "chloe", "daniel", "dina", "elif", "emma",
    "farid", "fiona", "gita", "hugo", "ines", "ivan", "jana", "joao", "kemal", "lea", "liam",
    "lucia", "maja", "marek", "mei", "nadia", "noah", "olga", "omar", "paula", "quinn", "rosa",
    "sami", "sofia", "tariq", "uma", "viktor", "wanda", "yusuf",
];

const LAST_NAMES: [&str; 40] = [
    "almeida", "andersen", "bauer", "becker", "bianchi", "brown", "chen", "costa", "dubois",
    "eriksson", "ferrari", "fischer", "garcia", "haas", "ivanova", "jensen", "kaya", "keller",
    "kowalski", "kumar", "larsen", "lopez", "martin", "meyer", "moreau", "nagy", "nakamura",
    "novak", "okafor", "olsen", "petrov", "popescu", "rossi", "santos", "schmidt", "silva",
    "smith", "tanaka", "virtanen", "weber",
];

/// Domains reserved by RFC 2606, so that no generated address belongs to a real person.
const DOMAINS: [&str; 6] = [
    "example.com",
    "example.net",
    "example.org",
    "mail.example.com",
    "post.example.net",
    "inbox.example.org",
];

/// Values of the `purposes` column, each with the percentage of rows that use it.
const PURPOSES: [(u64, &str); 6] = [
    (68, "marketing.email"),
    (13, "marketing.email;personalization"),
    (8, "marketing.email;advertising.targeted"),
    (5, "sale;sharing"),
    (3, "marketing.email;marketing.sms;marketing.phone"),
    (3, "*"),
];

const SOURCES: [(u64, &str); 5] = [
    (55, "unsubscribe_link"),
    (20, "preference_center"),
    (15, "list_unsubscribe"),
    (7, "complaint"),
    (3, "support_ticket"),
];

const HEADER: &str = "\
# Sample suppression list: hashed email addresses of people who opted out.
# Synthetic data from `cargo run --example make_suppression_list`, with a fixed seed and domains
# reserved by RFC 2606. One of the addresses is grace@example.com. sha256_email is the SHA-256 of
# the trimmed, lowercase address. collected_at and source are not imported.
sha256_email,purposes,collected_at,source
";

/// Returns the contents of the CSV file.
fn suppression_list() -> String {
    let mut random = Random(0x5245_4652_4149_4e00);
    let mut used: HashSet<String> = HashSet::from([KNOWN.1.to_owned()]);
    let mut hashes: Vec<String> = Vec::new();
    let mut text = HEADER.to_owned();
    for row in 0..ROWS {
        let hash = if row % REPEAT_EVERY == REPEAT_EVERY - 1 {
            hashes[usize::try_from(random.below(row)).unwrap_or(0)].clone()
        } else if row == KNOWN.0 {
            sha256(KNOWN.1)
        } else {
            let mut address = random.address();
            while !used.insert(address.clone()) {
                address = random.address();
            }
            sha256(&address)
        };
        let purposes = random.weighted(&PURPOSES);
        // The row that `refrain demo` looks up is always the simplest case: an opt-out from
        // marketing email.
        let purposes = if row == KNOWN.0 { PURPOSES[0].1 } else { purposes };
        let day = DAYS.0 + row * (DAYS.1 - DAYS.0) / ROWS;
        let source = random.weighted(&SOURCES);
        let _ = writeln!(text, "{hash},{purposes},{},{source}", date(day));
        hashes.push(hash);
    }
    text
}

/// `SplitMix64` random number generator. It is small and produces the same sequence on every
/// platform.
struct Random(u64);

impl Random {
    fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut mixed = self.0;
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ (mixed >> 31)
    }

    fn below(&mut self, end: u64) -> u64 {
        self.next() % end
    }

    fn choose<'a>(&mut self, choices: &[&'a str]) -> &'a str {
        choices[usize::try_from(self.below(choices.len() as u64)).unwrap_or(0)]
    }

    fn weighted<'a>(&mut self, choices: &[(u64, &'a str)]) -> &'a str {
        let mut remaining = self.below(100);
        for &(weight, text) in choices {
            if remaining < weight {
                return text;
            }
            remaining -= weight;
        }
        choices[0].1
    }

    fn address(&mut self) -> String {
        let (first, last, domain) =
            (self.choose(&FIRST_NAMES), self.choose(&LAST_NAMES), self.choose(&DOMAINS));
        let number = self.below(90) + 10;
        match self.below(5) {
            0 => format!("{first}.{last}@{domain}"),
            1 => format!("{}{last}@{domain}", &first[..1]),
            2 => format!("{first}_{last}{number}@{domain}"),
            3 => format!("{first}{number}@{domain}"),
            _ => format!("{first}.{last}{number}@{domain}"),
        }
    }
}

fn sha256(text: &str) -> String {
    hex::encode(Sha256::digest(text))
}

/// Formats a number of days since 1970-01-01 as `YYYY-MM-DD`, using Howard Hinnant's
/// `civil_from_days` algorithm.
fn date(day: u64) -> String {
    let z = day + 719_468;
    let (era, of_era) = (z / 146_097, z % 146_097);
    let year_of_era = (of_era - of_era / 1_460 + of_era / 36_524 - of_era / 146_096) / 365;
    let of_year = of_era - (365 * year_of_era + year_of_era / 4 - year_of_era / 100);
    let month_from_march = (5 * of_year + 2) / 153;
    let day = of_year - (153 * month_from_march + 2) / 5 + 1;
    let month = if month_from_march < 10 { month_from_march + 3 } else { month_from_march - 9 };
    let year = year_of_era + era * 400 + u64::from(month <= 2);
    format!("{year:04}-{month:02}-{day:02}")
}

fn main() -> std::io::Result<()> {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/examples/suppression-list.csv");
    std::fs::write(path, suppression_list())
}

#[test]
fn example_list_matches_generator_output() {
    const SHIPPED: &str = include_str!("suppression-list.csv");
    // Avoid `assert_eq!`, which would print both megabyte-sized strings on failure.
    assert!(suppression_list() == SHIPPED, "run `cargo run --example make_suppression_list`");
    assert!(SHIPPED.len() < 2 << 20);
    let rows = SHIPPED.lines().filter(|line| !line.starts_with('#'));
    assert!(rows.count() > 10_000);
    let hash = sha256("grace@example.com");
    let row = SHIPPED.lines().find(|line| line.starts_with(&hash));
    assert!(row.is_some_and(|row| row.contains(",marketing.email,")));
}
