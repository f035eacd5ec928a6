//! Constructors for subject identifiers, which can be raw values, SHA-256 hashes or subject tokens.

pub use super::composite::{name_birth_zip, name_vin};
use refrain_proto::v1::{Identifier, identifier::Form};

/// Creates an identifier from an email address. The server normalizes the address.
pub fn email(address: impl Into<String>) -> Identifier {
    value("email", address)
}

/// Creates an identifier from a phone number in E.164 format, such as `+49 30 1234567`.
pub fn phone(number: impl Into<String>) -> Identifier {
    value("phone", number)
}

/// Creates an identifier from a raw value of any type, such as `device` or `account`.
pub fn value(kind: impl Into<String>, value: impl Into<String>) -> Identifier {
    with_form(kind, Form::Value(value.into()))
}

/// Creates an identifier from the SHA-256 hash of a normalized value. Use this if the raw value
/// must not be sent.
pub fn sha256(kind: impl Into<String>, hash: [u8; 32]) -> Identifier {
    with_form(kind, Form::Sha256(hash.to_vec()))
}

/// Creates an identifier from a subject token returned by Refrain, in the form
/// `<generation>:<32 hex digits>`.
pub fn token(kind: impl Into<String>, token: impl Into<String>) -> Identifier {
    with_form(kind, Form::Token(token.into()))
}

fn with_form(kind: impl Into<String>, form: Form) -> Identifier {
    Identifier { r#type: kind.into(), form: Some(form) }
}
