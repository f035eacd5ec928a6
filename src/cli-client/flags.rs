//! Flag groups and value parsers shared by several commands.

use clap::{
    Args,
    builder::{PossibleValue, PossibleValuesParser, TypedValueParser},
};
use hex::FromHex as _;
use prost_types::Timestamp;
use refrain_client::identifier;
use refrain_proto::v1::Identifier;

use super::{CommandError, session::Session, time};

/// Parses a revision, with or without thousands separators (`8,011` or `8011`).
pub fn revision(text: &str) -> Result<u64, String> {
    let digits = text.replace(',', "");
    digits.parse().map_err(|_| "expected a revision number, such as 8011".to_owned())
}

/// Identifiers of one person. Make this struct the last `#[command(flatten)]` field of a command,
/// because clap applies the struct's help heading to all subsequent flags.
#[derive(Debug, Clone, Default, Args)]
#[command(next_help_heading = "Person")]
pub struct SubjectArgs {
    /// Email address
    #[arg(long, value_name = "ADDRESS")]
    email: Vec<String>,

    /// Phone number in E.164 format, such as +493012345678
    #[arg(long, value_name = "NUMBER", allow_hyphen_values = true)]
    phone: Vec<String>,

    /// Identifier of any type, such as account:4711 or device:ab-12
    #[arg(long, value_name = "TYPE:VALUE")]
    id: Vec<String>,

    /// SHA-256 hash of a normalized identifier; use this to keep the raw identifier out of the
    /// process list
    #[arg(long, value_name = "TYPE:HEX")]
    sha256: Vec<String>,

    /// Subject token previously returned by Refrain
    #[arg(long, value_name = "TYPE:TOKEN")]
    token: Vec<String>,
}

impl SubjectArgs {
    pub fn identifiers(&self) -> Result<Vec<Identifier>, CommandError> {
        let all = self.optional_identifiers()?;
        if all.is_empty() {
            return Err(CommandError::usage(
                "no person specified; use at least one of --email, --phone, --id, --sha256 or \
                 --token",
            ));
        }
        Ok(all)
    }

    pub fn at_most_one(&self) -> Result<Option<Identifier>, CommandError> {
        let mut all = self.optional_identifiers()?;
        if all.len() > 1 {
            return Err(CommandError::usage("specify at most one identifier"));
        }
        Ok(all.pop())
    }

    /// Parses the identifier flags. The result may be empty.
    pub fn optional_identifiers(&self) -> Result<Vec<Identifier>, CommandError> {
        let mut all: Vec<Identifier> = Vec::new();
        all.extend(self.email.iter().map(identifier::email));
        all.extend(self.phone.iter().map(identifier::phone));
        for text in &self.id {
            let (kind, value) = split("--id", "TYPE:VALUE, such as account:4711", text)?;
            all.push(identifier::value(kind, value));
        }
        for text in &self.sha256 {
            let expected = "TYPE:HEX, where HEX is 64 hex digits (for example, email:9f86d0...)";
            let (kind, digits) = split("--sha256", expected, text)?;
            let hash = <[u8; 32]>::from_hex(digits.trim())
                .map_err(|_| CommandError::usage(format!("--sha256 must be {expected}")))?;
            all.push(identifier::sha256(kind, hash));
        }
        for text in &self.token {
            let expected = "TYPE:TOKEN, such as email:1:0123456789abcdef0123456789abcdef";
            let (kind, token) = split("--token", expected, text)?;
            all.push(identifier::token(kind, token));
        }
        Ok(all)
    }
}

fn split<'a>(
    flag: &str,
    expected: &str,
    text: &'a str,
) -> Result<(&'a str, &'a str), CommandError> {
    match text.split_once(':') {
        Some((kind, value)) if !kind.is_empty() && !value.is_empty() => Ok((kind, value)),
        // Do not echo the input, which may be a personal identifier.
        _ => Err(CommandError::usage(format!("{flag} must be {expected}"))),
    }
}

/// Flags that identify the calling service.
#[derive(Debug, Args)]
pub struct CallerArgs {
    /// Name of the calling service
    #[arg(long, value_name = "NAME", default_value = "")]
    pub service: String,

    /// Schema version that the calling service was built for
    #[arg(long, value_name = "VERSION", default_value_t = 0)]
    pub schema_version: u32,
}

/// The request ID, which makes a change safe to retry.
#[derive(Debug, Args)]
pub struct RequestArgs {
    /// Idempotency key for the change, a version 7 UUID [default: generated]
    ///
    /// A change that is retried with the same ID is applied only once. The exception is an opt-out
    /// that is no longer in effect: a retry applies that opt-out again.
    #[arg(long, value_name = "UUID")]
    request_id: Option<String>,
}

impl RequestArgs {
    /// Returns the request ID from the flag, or generates a new ID. Saves the ID in the session, so
    /// that an error message can suggest how to retry.
    pub fn id(self, session: &Session) -> String {
        let explicit = self.request_id;
        let id = explicit.unwrap_or_else(|| session.client.new_request_id());
        session.set_retry_flags(format!("--request-id {id}"));
        id
    }
}

/// Flags for filtering events.
#[derive(Debug, Args)]
pub struct EventArgs {
    /// Show only events in the given namespace; the global --namespace option has no effect on this
    /// command
    #[arg(long, value_name = "NAME", default_value_t)]
    pub of_namespace: String,

    /// Show only events since this time: a timestamp (2026-01-31T12:00:00Z), a date (2026-01-31) or
    /// a duration before now (1h, 7d)
    #[arg(long, value_name = "TIME", value_parser = time::parse_since)]
    pub since: Option<Timestamp>,
}

/// Returns a parser that accepts the protobuf enum values listed in `known`. On the command line,
/// the values are written in kebab case, without `prefix`.
pub fn one_of<T: Clone + Default + Send + Sync + 'static>(
    prefix: &'static str,
    known: &'static [(&'static str, &'static str)],
    from_wire: fn(&str) -> Option<T>,
) -> impl TypedValueParser<Value = T> {
    let names = known.iter().map(|(name, help)| PossibleValue::new(name).help(help));
    PossibleValuesParser::new(names).map(move |name| {
        let name = name.to_uppercase().replace('-', "_");
        from_wire(&format!("{prefix}{name}")).unwrap_or_default()
    })
}

#[cfg(test)]
mod tests {
    use refrain_proto::v1::identifier::Form;

    use super::*;

    #[test]
    fn all_identifier_forms_are_accepted() {
        let digits = "ab".repeat(32);
        let args = SubjectArgs {
            email: vec!["ada@example.com".to_owned()],
            phone: vec!["+49 30 1".to_owned()],
            id: vec!["account:a:b".to_owned()],
            sha256: vec![format!("email:{digits}")],
            token: vec!["email:1:00".to_owned()],
        };
        let all = args.identifiers().unwrap();
        let kinds: Vec<&str> = all.iter().map(|identifier| identifier.r#type.as_str()).collect();
        assert_eq!(kinds, ["email", "phone", "account", "email", "email"]);
        assert_eq!(all[2].form, Some(Form::Value("a:b".to_owned())));
        assert_eq!(all[3].form, Some(Form::Sha256(vec![0xab; 32])));
        assert_eq!(all[4].form, Some(Form::Token("1:00".to_owned())));
        assert!(args.at_most_one().is_err());
    }

    #[test]
    fn errors_do_not_echo_identifiers() {
        for (id, sha256) in [("secret", "email:ab"), ("account:", "email:"), (":secret", "secret")]
        {
            let only_id = SubjectArgs { id: vec![id.to_owned()], ..Default::default() };
            let only_hash = SubjectArgs { sha256: vec![sha256.to_owned()], ..Default::default() };
            for args in [only_id, only_hash] {
                let failure = args.identifiers().unwrap_err();
                assert_eq!(failure.status, 64);
                assert!(!failure.text().contains("secret"));
            }
        }
        assert!(SubjectArgs::default().identifiers().is_err());
        assert_eq!(SubjectArgs::default().at_most_one().unwrap(), None);
    }
}
