//! DROP list types and their file names.

use std::{fmt, str::FromStr};

use serde::{Deserialize, Serialize};

/// A DROP list type. Each list identifies people by a different kind of identifier.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum List {
    /// First and last name, birth date and ZIP code.
    Ndz,
    Email,
    Phone,
    /// Mobile advertising ID.
    Maid,
    /// First and last name, and vehicle identification number (VIN).
    NameVin,
    /// Connected TV ID.
    CtvId,
}

impl List {
    /// Every list type, with its DROP name and its Refrain identifier type.
    pub const ALL: [(Self, &str, &str); 6] = [
        (Self::Ndz, "NDZ", "name_birth_zip"),
        (Self::Email, "Email", "email"),
        (Self::Phone, "Phone", "phone"),
        (Self::Maid, "MAID", "device"),
        (Self::NameVin, "NameVIN", "name_vin"),
        (Self::CtvId, "CTVID", "ctv"),
    ];

    pub fn name(self) -> &'static str {
        Self::ALL.iter().find(|entry| entry.0 == self).map_or("", |entry| entry.1)
    }

    /// Returns the list name used for imports into the cluster.
    pub fn cluster_list_name(self) -> String {
        format!("drop-{}", self.name())
    }

    pub fn identifier_type(self) -> &'static str {
        Self::ALL.iter().find(|entry| entry.0 == self).map_or("", |entry| entry.2)
    }
}

impl FromStr for List {
    type Err = String;

    fn from_str(name: &str) -> Result<Self, String> {
        let found = Self::ALL.iter().find(|entry| entry.1.eq_ignore_ascii_case(name));
        found.map(|entry| entry.0).ok_or_else(|| {
            let names = Self::ALL.map(|entry| entry.1).join(", ");
            format!("expected one of {names}")
        })
    }
}

/// A validated DROP file name, such as `20260312_4821_Email.csv`. It consists of the date, the
/// broker ID, the list type and an optional suffix.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub struct FileName {
    text: String,
    /// The list type, or `None` for the `Removed` file, which contains canceled entries.
    pub list: Option<List>,
}

impl FileName {
    /// Returns the date on which the agency created the file, such as `2026-03-12`.
    pub fn day(&self) -> String {
        let text = &self.text;
        format!("{}-{}-{}", &text[..4], &text[4..6], &text[6..8])
    }

    /// Returns this file name with its suffix set to `suffix`, which may have up to ten letters and
    /// digits.
    pub fn with_suffix(&self, suffix: &str) -> String {
        let stem = self.text.trim_end_matches(".csv");
        let parts: Vec<&str> = stem.split('_').take(3).collect();
        format!("{}_{suffix}.csv", parts.join("_"))
    }
}

impl TryFrom<String> for FileName {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        let digits = |text: &str, count| {
            text.len() == count && text.bytes().all(|byte| byte.is_ascii_digit())
        };
        let parts: Vec<&str> = text.strip_suffix(".csv").unwrap_or("").split('_').collect();
        let list = match parts[..] {
            [day, broker, list, ref part @ ..]
                if digits(day, 8)
                    && digits(broker, 4)
                    && part.len() <= 1
                    && part.iter().all(|suffix| {
                        (1..=10).contains(&suffix.len())
                            && suffix.bytes().all(|byte| byte.is_ascii_alphanumeric())
                    }) =>
            {
                match list {
                    "Removed" => Some(None),
                    _ => list.parse().ok().map(Some),
                }
            }
            _ => None,
        };
        let list = list.ok_or_else(|| {
            format!(
                "`{text}` is not a DROP list file name; expected a name such as \
                 20260312_4821_Email.csv"
            )
        })?;
        Ok(Self { text, list })
    }
}

impl From<FileName> for String {
    fn from(name: FileName) -> Self {
        name.text
    }
}

impl fmt::Display for FileName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_drop_file_names_are_accepted() {
        for (text, list) in [
            ("20260312_4821_NDZ.csv", Some(List::Ndz)),
            ("20260312_4821_Email_part01.csv", Some(List::Email)),
            ("20260312_4821_CTVID.csv", Some(List::CtvId)),
            ("20260312_4821_Removed.csv", None),
        ] {
            let name = FileName::try_from(text.to_owned()).unwrap();
            assert_eq!((name.list, name.day()), (list, "2026-03-12".to_owned()));
            assert_eq!(name.to_string(), text);
        }
        for text in [
            "",
            "notes.txt",
            "../20260312_4821_Email.csv",
            "20260312_4821_Email",
            "20260312_4821_Other.csv",
            "2026031_4821_Email.csv",
            "20260312_4821_Email_.csv",
            "20260312_4821_Email_a/b.csv",
            "20260312_4821_Email_12345678901.csv",
            "20260312_4821_Email_a_b.csv",
        ] {
            assert!(FileName::try_from(text.to_owned()).is_err(), "{text}");
        }
    }

    #[test]
    fn with_suffix_replaces_existing_suffix() {
        for text in ["20260312_4821_Email.csv", "20260312_4821_Email_part01.csv"] {
            let name = FileName::try_from(text.to_owned()).unwrap();
            assert_eq!(name.with_suffix("a1"), "20260312_4821_Email_a1.csv");
        }
    }
}
