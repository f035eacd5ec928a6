//! Maps column names in the broker's records to consumer fields.

use refrain_lists::columns::{ColumnKind, simplified};

/// The consumer attribute that a column contains.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ConsumerField {
    Email,
    Phone,
    Device,
    Ctv,
    FirstName,
    LastName,
    BirthDate,
    Zip,
    Vin,
    /// A column that is not read.
    Ignore,
    Status,
    Consumer,
}

/// Recognized column names, in lowercase alphanumeric form. Email and phone columns use the same
/// names as `refrain import`.
const NAMES: &[(ConsumerField, &[&str])] = &[
    (
        ConsumerField::Device,
        &["adid", "advertisingid", "device", "deviceid", "gaid", "idfa", "maid"],
    ),
    (ConsumerField::Ctv, &["connectedtvid", "ctv", "ctvid", "tvid"]),
    (ConsumerField::FirstName, &["firstname", "forename", "givenname"]),
    (ConsumerField::LastName, &["familyname", "lastname", "surname"]),
    (ConsumerField::BirthDate, &["birthdate", "birthday", "dateofbirth", "dob"]),
    (ConsumerField::Zip, &["postalcode", "postcode", "zip", "zipcode"]),
    (ConsumerField::Vin, &["vehicleidentificationnumber", "vin"]),
];

/// Qualifiers that may precede or follow a column name, as in `Work Email` and `Phone (home)`.
const QUALIFIERS: &[&str] = &[
    "additional",
    "alt",
    "alternate",
    "alternative",
    "billing",
    "business",
    "contact",
    "customer",
    "home",
    "mobile",
    "office",
    "other",
    "personal",
    "primary",
    "private",
    "secondary",
    "shipping",
    "user",
    "work",
];

/// Returns the field for a column name. Entries in `overrides` take precedence over the recognized
/// names.
pub fn column_field(name: &str, overrides: &[(ConsumerField, String)]) -> Option<ConsumerField> {
    let key = simplified(name);
    if let Some((column_field, _)) = overrides.iter().find(|mapping| simplified(&mapping.1) == key)
    {
        return Some(*column_field);
    }
    let unnumbered = key.trim_end_matches(|c: char| c.is_ascii_digit());
    let qualifiers = QUALIFIERS.iter();
    let bare = qualifiers.flat_map(|qualifier| {
        [unnumbered.strip_prefix(qualifier), unnumbered.strip_suffix(qualifier)]
    });
    let mut names = [&*key, unnumbered].into_iter().chain(bare.flatten());
    names.find_map(known_field)
}

fn known_field(name: &str) -> Option<ConsumerField> {
    match ColumnKind::by_name(name) {
        Some(ColumnKind::Value(kind)) if kind == "email" => return Some(ConsumerField::Email),
        Some(ColumnKind::Value(kind)) if kind == "phone" => return Some(ConsumerField::Phone),
        _ => {}
    }
    let known_field = NAMES.iter().find(|entry| entry.1.contains(&name));
    known_field.map(|entry| entry.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn columns_are_recognized_with_qualifiers_and_numbers() {
        for (name, expected) in [
            ("E-Mail", Some(ConsumerField::Email)),
            ("Work Email", Some(ConsumerField::Email)),
            ("Email 2", Some(ConsumerField::Email)),
            ("Phone (home) 2", Some(ConsumerField::Phone)),
            ("Billing ZIP", Some(ConsumerField::Zip)),
            ("Email Status", None),
            ("Phone Type", None),
            ("Work", None),
            ("2", None),
        ] {
            assert_eq!(column_field(name, &[]), expected, "{name}");
        }
        let overrides = [(ConsumerField::Ignore, "email2".to_owned())];
        assert_eq!(column_field("Email 2", &overrides), Some(ConsumerField::Ignore));
        assert_eq!(column_field("Email", &overrides), Some(ConsumerField::Email));
    }
}
