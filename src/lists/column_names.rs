//! Recognized column names, in lowercase alphanumeric form.

/// Email column names used in the exports of email, SMS and e-commerce tools.
pub const EMAIL: &[&str] = &[
    "adresseemail",
    "adressemail",
    "channelsemailaddress",
    "contactemail",
    "correo",
    "correoelectronico",
    "courriel",
    "customeremail",
    "email",
    "email1",
    "email2",
    "email2address",
    "email3address",
    "emailaddr",
    "emailaddress",
    "emailaddresses",
    "emailadresse",
    "emailid",
    "emails",
    "mail",
    "mailaddress",
    "mailadresse",
    "personalemail",
    "primaryemail",
    "recipient",
    "recipientemail",
    "subscriberemail",
    "useremail",
];

/// Phone column names. Company numbers are excluded because many people share them.
pub const PHONE: &[&str] = &[
    "cell",
    "cellphone",
    "celular",
    "handy",
    "homephone",
    "mobil",
    "mobile",
    "mobilenumber",
    "mobilephone",
    "mobilephonenumber",
    "movil",
    "msisdn",
    "phone",
    "phonenumber",
    "phonenumbers",
    "phones",
    "primaryphone",
    "rufnummer",
    "sms",
    "smsnumber",
    "tel",
    "telefon",
    "telefonnummer",
    "telefono",
    "telephone",
    "telephonenumber",
    "whatsapp",
    "мобильныи",
    "телефон",
];

/// Words that may appear before or after `email` or `phone` in a column name, as in `billingemail`.
/// With any of these words, the column still contains the person's own identifier.
const QUALIFIERS: &[&str] = &[
    "address",
    "addresses",
    "alternate",
    "billing",
    "contact",
    "customer",
    "default",
    "home",
    "mobile",
    "no",
    "nr",
    "number",
    "nummer",
    "other",
    "personal",
    "primary",
    "private",
    "secondary",
    "shipping",
    "value",
    "work",
];

pub const COUNTRY: &[&str] = &[
    "addresscountry",
    "billingcountry",
    "country",
    "countrycode",
    "countryregion",
    "defaultaddresscountrycode",
    "land",
    "mailingcountry",
    "pais",
    "pays",
    "callingcode",
    "countrycallingcode",
    "dialcode",
    "dialingcode",
    "phonecode",
    "phonecountry",
    "phonecountrycode",
];

/// Words in the names of columns that identify someone other than the person, such as an employee.
pub const THIRD_PARTY: &str = "admin agent assigned assignee author betreuer by company manager \
    owner referrer rep representative salesperson staff";

pub fn unnumbered(name: &str) -> &str {
    name.trim_matches(|c: char| c.is_ascii_digit())
}

/// Returns the identifier type for a normalized column name such as `workemail` or `phone1value`.
/// Ignores numbers and extra words such as `work`.
pub fn qualified_identifier_type(mut name: &str) -> Option<&'static str> {
    loop {
        name = unnumbered(name);
        if EMAIL.contains(&name) {
            return Some("email");
        }
        if PHONE.contains(&name) {
            return Some("phone");
        }
        let strip = |qualifier: &&str| {
            name.strip_prefix(qualifier).or_else(|| name.strip_suffix(qualifier))
        };
        name = QUALIFIERS.iter().filter_map(strip).min_by_key(|rest| rest.len())?;
    }
}
