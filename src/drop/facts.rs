//! What the columns of the broker's records tell, by their names.

use refrain_table::columns::{Holds, plain};

/// What a column tells of a consumer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fact {
    Email,
    Phone,
    Device,
    Ctv,
    FirstName,
    LastName,
    BirthDate,
    Zip,
    Vin,
    /// Nothing that is to be read.
    Ignore,
    Status,
    Consumer,
}

/// Names of columns in small letters and digits alone, beside those that `refrain import` knows.
const NAMES: &[(Fact, &[&str])] = &[
    (
        Fact::Device,
        &[
            "adid",
            "advertisingid",
            "device",
            "deviceid",
            "gaid",
            "idfa",
            "maid",
        ],
    ),
    (Fact::Ctv, &["connectedtvid", "ctv", "ctvid", "tvid"]),
    (Fact::FirstName, &["firstname", "forename", "givenname"]),
    (Fact::LastName, &["familyname", "lastname", "surname"]),
    (
        Fact::BirthDate,
        &["birthdate", "birthday", "dateofbirth", "dob"],
    ),
    (Fact::Zip, &["postalcode", "postcode", "zip", "zipcode"]),
    (Fact::Vin, &["vehicleidentificationnumber", "vin"]),
];

/// What people put before or after a name that they need more than once, such as in `Work Email` and `Phone (home)`.
const KINDS: &[&str] = &[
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

/// What a column of this name tells; `asked` goes before what is known.
pub fn fact(name: &str, asked: &[(Fact, String)]) -> Option<Fact> {
    let plain_name = plain(name);
    if let Some((fact, _)) = asked.iter().find(|it| plain(&it.1) == plain_name) {
        return Some(*fact);
    }
    let unnumbered = plain_name.trim_end_matches(|it: char| it.is_ascii_digit());
    let kinds = KINDS.iter();
    let bare = kinds.flat_map(|it| [unnumbered.strip_prefix(it), unnumbered.strip_suffix(it)]);
    let mut names = [&*plain_name, unnumbered].into_iter().chain(bare.flatten());
    names.find_map(known)
}

fn known(name: &str) -> Option<Fact> {
    match Holds::by_name(name) {
        Some(Holds::Value(kind)) if kind == "email" => return Some(Fact::Email),
        Some(Holds::Value(kind)) if kind == "phone" => return Some(Fact::Phone),
        _ => {}
    }
    let known = NAMES.iter().find(|it| it.1.contains(&name));
    known.map(|it| it.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn columns_are_known_by_their_usual_names_in_any_number() {
        for (name, wanted) in [
            ("E-Mail", Some(Fact::Email)),
            ("Work Email", Some(Fact::Email)),
            ("Email 2", Some(Fact::Email)),
            ("Phone (home) 2", Some(Fact::Phone)),
            ("Billing ZIP", Some(Fact::Zip)),
            ("Email Status", None),
            ("Phone Type", None),
            ("Work", None),
            ("2", None),
        ] {
            assert_eq!(fact(name, &[]), wanted, "{name}");
        }
        let asked = [(Fact::Ignore, "email2".to_owned())];
        assert_eq!(fact("Email 2", &asked), Some(Fact::Ignore));
        assert_eq!(fact("Email", &asked), Some(Fact::Email));
    }
}
