//! The error type for commands, with an exit status, a message and hints.

use std::{collections::HashMap, io, path::Path};

use refrain_base::{TLS_REQUIRED, redact};
use refrain_client::{Error, Outcome, reason};
use refrain_domain::escaped;
use refrain_formats::json::with;
use serde_json::{Value, json};
use tonic::Code;

use crate::exit;

/// Maps the API field names in server error messages to the corresponding CLI flags.
const FLAGS: [(&str, &str); 6] = [
    ("`also_denied_by`", "--also-denied-by"),
    ("`consent_text`", "--consent-text"),
    ("`default_deny`", "--default-deny"),
    ("`expires_at`", "--for or --until"),
    ("`expressed_at`", "--said-at"),
    ("`from_revision`", "--from"),
];

const PEER_PORT_HINT: &str = "if this is a peer port, use the client port instead";

#[derive(Debug)]
pub struct CommandError {
    pub status: u8,
    message: String,
    advice: Vec<String>,
    client_error: Option<Error>,
    /// Whether the failed command was a check, in which case the failure is reported as DENY.
    pub implies_deny: bool,
}

impl CommandError {
    fn new(status: u8, message: impl Into<String>) -> Self {
        Self {
            status,
            message: message.into(),
            advice: Vec::new(),
            client_error: None,
            implies_deny: false,
        }
    }

    pub fn usage(message: impl Into<String>) -> Self {
        Self::new(exit::USAGE, message)
    }

    pub fn data(message: impl Into<String>) -> Self {
        Self::new(exit::DATA, message)
    }

    pub fn other(message: impl Into<String>) -> Self {
        Self::new(exit::FAILED, message)
    }

    pub fn unavailable(message: impl Into<String>) -> Self {
        Self::new(exit::UNAVAILABLE, message)
    }

    pub fn rejected(message: impl Into<String>) -> Self {
        Self::new(exit::REJECTED, message)
    }

    /// Returns a `map_err` closure for a failed file operation. `action` is a verb such as `read`.
    pub fn file(action: &str, path: &Path) -> impl Fn(io::Error) -> Self {
        let display_path = escaped(&path.display().to_string()).into_owned();
        move |error| Self::usage(format!("cannot {action} {display_path}: {error}"))
    }

    /// Returns a `map_err` closure for a failed read of a file that contains a secret. `kind` is a
    /// noun such as `key`.
    pub fn secret_file(kind: &str, path: &Path) -> impl Fn(io::Error) -> Self {
        let file = format!("{kind} file {}", escaped(&redact::path(path)));
        move |error| Self::usage(format!("cannot read the {file}: {error}"))
    }

    /// Appends a hint that suggests how to resolve the error.
    #[must_use]
    pub fn advise(mut self, advice: impl Into<String>) -> Self {
        self.advice.push(advice.into());
        self
    }

    /// Replaces the message and the hints.
    #[must_use]
    pub fn reworded(self, message: impl Into<String>) -> Self {
        Self { message: message.into(), advice: Vec::new(), ..self }
    }

    /// Returns the server's reason code, or an empty string for a local error.
    pub fn reason(&self) -> &str {
        self.client_error.as_ref().map_or("", Error::reason)
    }

    #[must_use]
    pub fn with_status(self, status: u8) -> Self {
        Self { status, ..self }
    }

    /// Returns whether the request may have taken effect despite the error.
    pub fn is_outcome_unknown(&self) -> bool {
        let client_error = self.client_error.as_ref();
        client_error.is_some_and(|error| outcome(error) == Outcome::Unknown.as_str())
    }

    #[must_use]
    pub fn into_denial(mut self) -> Self {
        self.implies_deny = true;
        self
    }

    /// If the error is about an unknown purpose or namespace, returns its reason code and the
    /// unknown name.
    pub fn unknown_name(&self) -> Option<(&str, &str)> {
        let error = self.client_error.as_ref()?;
        let (reason, name) = (error.reason(), unknown_name(error.metadata(), &self.message)?);
        matches!(reason, "PURPOSE_UNKNOWN" | "NAMESPACE_UNKNOWN").then_some((reason, name))
    }

    pub fn text(&self) -> String {
        let prefix = if self.implies_deny { "check failed, treat as DENY: " } else { "" };
        let reason = match self.reason() {
            "" => String::new(),
            reason => format!(" ({reason})"),
        };
        let advice: String = self.advice.iter().flat_map(|hint| ["\n  ", hint]).collect();
        let mut message = self.message.clone();
        // Replace API field names with CLI flags. Skip errors about an unknown purpose or
        // namespace, because they quote a user-supplied name that could match a field name.
        if self.client_error.is_some() && self.unknown_name().is_none() {
            for (field, flag) in FLAGS {
                message = message.replace(field, flag);
            }
        }
        format!("refrain: {prefix}{message}{reason}{advice}")
    }

    pub fn json(&self) -> Value {
        let mut advice = self.advice.clone();
        if advice.is_empty() {
            // JSON output includes the generic server advice that the text output omits.
            let metadata = self.client_error.as_ref().map(Error::metadata);
            advice.extend(metadata.and_then(|metadata| metadata.get("what_to_do")).cloned());
        }
        let mut error = json!({
            "status": self.status,
            "message": self.message,
            "advice": advice,
        });
        if let Some(client_error) = &self.client_error {
            // These keys only control how the CLI presents the error.
            let mut metadata = client_error.metadata().clone();
            metadata.retain(|key, _| key != "generic_advice" && key != "unknown_name");
            error = with(
                error,
                json!({
                    "code": code_name(client_error.code()),
                    "reason": client_error.reason(),
                    "outcome": outcome(client_error),
                    "endpoints": client_error.tried(),
                    "attempts": client_error.attempts(),
                    "metadata": metadata,
                }),
            );
        }
        let mut output = json!({ "error": error });
        if self.implies_deny {
            output["decision"] = "DENY".into();
        }
        output
    }
}

impl From<Error> for CommandError {
    fn from(error: Error) -> Self {
        let tried = error.tried().join(", ");
        let mut message = error.message().to_owned();
        let mut advice = Vec::new();
        if error.is_unreachable() {
            message = format!("cannot reach a node at {tried}: {message}");
            advice.push(connection_advice(error.message()).to_owned());
        }
        if error.code() == Code::Unimplemented || error.reason() == reason::CLIENT_DEADLINE {
            message = format!("{tried}: {message}");
        }
        match error.code() {
            Code::Unauthenticated => advice.push(
                "provide an access token in REFRAIN_TOKEN or with --token-file FILE; `refrain \
                 principal new NAME` generates a token and the matching node configuration"
                    .to_owned(),
            ),
            Code::PermissionDenied => advice.push(
                "use another principal's token, or ask a cluster operator to add a \
                 `[[principal.grant]]` to the nodes' configuration"
                    .to_owned(),
            ),
            // These messages already explain the fix.
            Code::InvalidArgument | Code::NotFound => {}
            _ if !error.opted_out().is_empty() => {}
            _ => advice.extend(specific_advice(error.metadata()).cloned()),
        }
        match error.reason() {
            reason::CONNECTION_BROKEN if error.message() == TLS_REQUIRED => {
                advice.push(format!("tried {tried}; {PEER_PORT_HINT}"));
            }
            reason::CONNECTION_BROKEN => advice.push(format!(
                "if this persists, something other than a node may be listening at {tried}: \
                 connect to the node's client port, and use https:// if TLS is enabled"
            )),
            reason::CLIENT_DEADLINE => {
                advice.push("check the node's log, or increase --timeout".to_owned());
            }
            "WIDENS_ALLOW" => advice
                .push("add --propose, then have another principal approve the change".to_owned()),
            "NAMESPACE_REQUIRED" => advice.push(
                "pass --namespace or set REFRAIN_NAMESPACE, even for `default`; `refrain namespace \
                 list` shows the names"
                    .to_owned(),
            ),
            "EXPRESSED_AT_REQUIRED" => advice.push(
                "specify when the person consented with --said-at TIME, such as 2026-01-31 (the \
                 date on the form) or 7d (a week ago)"
                    .to_owned(),
            ),
            "DEFAULT_REQUIRED" => advice.push(
                "use --default-deny to require an opt-in, or --default-deny=false to allow \
                 processing until the person opts out"
                    .to_owned(),
            ),
            "CONSENT_TEXT_DIFFERS" => {
                advice.push(
                    "specify the version of the consent text with --consent-text VERSION"
                        .to_owned(),
                );
            }
            _ => {}
        }
        if !error.recorded_identifiers().is_empty() {
            advice.push(
                "identifiers are numbered by flag: first every --email, then --phone, --id, \
                 --sha256 and --token"
                    .to_owned(),
            );
        }
        if !error.opted_out().is_empty() {
            let metadata = |name| error.metadata().get(name).map_or("", String::as_str);
            advice.push(format!(
                "the valid opt-outs in the request were applied (event {}, revision {}); fix the \
                 error and run the command again",
                metadata("event_id"),
                metadata("revision"),
            ));
        }
        Self { advice, client_error: Some(error.clone()), ..Self::new(status_of(&error), message) }
    }
}

/// Returns the name that the server did not find. Batch items provide it only in the first pair
/// of backticks in the message.
fn unknown_name<'a>(metadata: &'a HashMap<String, String>, message: &'a str) -> Option<&'a str> {
    let name = metadata.get("unknown_name").map(String::as_str);
    name.or_else(|| message.split('`').nth(1))
}

/// Returns the server's advice, unless it adds nothing to the error message.
fn specific_advice(metadata: &HashMap<String, String>) -> Option<&String> {
    if metadata.get("generic_advice").is_some_and(|flag| flag == "true") {
        return None;
    }
    metadata.get("what_to_do")
}

/// Returns advice for a failed connection. Matches on the message text, because TLS errors do not
/// reach the CLI as typed errors.
fn connection_advice(cause: &str) -> &'static str {
    if cause.contains("UnknownIssuer") || cause.contains("root certificates") {
        "specify the CA that signed the node's certificate with --ca-file FILE or REFRAIN_CA_FILE"
    } else if cause.contains("AccessDenied") {
        PEER_PORT_HINT
    } else if cause.contains("certificate") || cause.contains("TLS") {
        "check the scheme and host name in --endpoint, and the certificates in --ca-file and \
         --cert-file"
    } else {
        "start a node with `refrain serve`, or specify a node's address with --endpoint HOST:PORT \
         or REFRAIN_ENDPOINT"
    }
}

impl From<io::Error> for CommandError {
    fn from(error: io::Error) -> Self {
        Self::other(error.to_string())
    }
}

/// Returns the outcome of a failed request, using the same names as the server.
fn outcome(error: &Error) -> &'static str {
    if error.opted_out().is_empty() { error.outcome().as_str() } else { "opt_outs_taken" }
}

fn status_of(error: &Error) -> u8 {
    if matches!(error.reason(), reason::SETTING_INVALID | "NAMESPACE_REQUIRED") {
        return exit::USAGE;
    }
    match error.code() {
        Code::InvalidArgument | Code::NotFound | Code::OutOfRange => exit::DATA,
        Code::FailedPrecondition
        | Code::AlreadyExists
        | Code::PermissionDenied
        | Code::Unauthenticated => exit::REJECTED,
        Code::Unavailable | Code::DeadlineExceeded | Code::Cancelled
            if error.outcome() == Outcome::NotApplied || !error.opted_out().is_empty() =>
        {
            exit::UNAVAILABLE
        }
        Code::Unavailable
        | Code::DeadlineExceeded
        | Code::Cancelled
        | Code::Aborted
        | Code::ResourceExhausted => exit::TEMPORARY,
        _ => exit::FAILED,
    }
}

/// Formats an error with its chain of causes, skipping causes that the message already contains.
pub fn with_causes(error: &dyn std::error::Error) -> String {
    let mut text = error.to_string();
    for cause in std::iter::successors(error.source(), |cause| cause.source()) {
        let cause = cause.to_string();
        if !text.contains(&cause) {
            text = format!("{text}: {cause}");
        }
    }
    text
}

/// Returns the canonical gRPC name of a status code, such as `NOT_FOUND`.
pub fn code_name(code: Code) -> String {
    let mut name = String::new();
    for letter in format!("{code:?}").chars() {
        if letter.is_uppercase() && !name.is_empty() {
            name.push('_');
        }
        name.extend(letter.to_uppercase());
    }
    name
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn code_names_match_grpc_spec() {
        assert_eq!(code_name(Code::NotFound), "NOT_FOUND");
        assert_eq!(code_name(Code::Ok), "OK");
        assert_eq!(code_name(Code::Unauthenticated), "UNAUTHENTICATED");
    }

    #[test]
    fn metadata_takes_precedence_over_wording() {
        let entry = |key: &str, value: &str| (key.to_owned(), value.to_owned());
        let mut metadata = HashMap::from([entry("what_to_do", "it will be rejected again")]);
        assert_eq!(unknown_name(&metadata, "no `a` in `b`"), Some("a"));
        metadata.extend([entry("unknown_name", "b"), entry("generic_advice", "false")]);
        assert_eq!(unknown_name(&metadata, "no `a` in `b`"), Some("b"));
        assert!(specific_advice(&metadata).is_some());
        metadata.extend([entry("what_to_do", "fix"), entry("generic_advice", "true")]);
        assert_eq!(specific_advice(&metadata), None);
    }

    #[test]
    fn text_and_json_include_status_message_and_advice() {
        let failure = CommandError::usage("invalid flag").advise("use another flag").into_denial();
        assert_eq!(
            failure.text(),
            "refrain: check failed, treat as DENY: invalid flag\n  use another flag"
        );
        let json = failure.json();
        assert_eq!(json["error"]["status"], 64);
        assert_eq!(json["decision"], "DENY");
    }
}
