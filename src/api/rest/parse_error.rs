//! Parse error messages that never echo request content.

/// Describes a JSON parse error and its position, without quoting the input.
pub(super) fn describe(error: &serde_json::Error) -> String {
    let message = error.to_string();
    let position = format!(" at line {} column {}", error.line(), error.column());
    let message = message.strip_suffix(&position).unwrap_or(&message);
    let message = match error.classify() {
        serde_json::error::Category::Data => redact(message),
        // Syntax error messages never quote the input, so they need no redaction.
        serde_json::error::Category::Syntax
        | serde_json::error::Category::Eof
        | serde_json::error::Category::Io => message.to_owned(),
    };
    format!("{message}{position}")
}

/// Removes quoted input from a serde error message, because the input may be a personal identifier.
/// Keeps the trailing "expected ..." clause, which contains no input.
pub(super) fn redact(message: &str) -> String {
    let safe_prefixes = ["missing field `", "duplicate field `"];
    if safe_prefixes.iter().any(|prefix| message.starts_with(prefix)) {
        return message.to_owned();
    }
    let summary =
        if message.starts_with("unknown field") { "unknown field" } else { "invalid value" };
    match message.rsplit_once("expected ") {
        Some((_, expected)) => format!("{summary}, expected {expected}"),
        None => summary.to_owned(),
    }
}

/// Formats the allowed names for an error message.
pub(super) fn one_of<'a>(names: impl Iterator<Item = &'a str>) -> String {
    let names: Vec<String> = names.map(|name| format!("`{name}`")).collect();
    match &names[..] {
        [only] => only.clone(),
        all => format!("one of {}", all.join(", ")),
    }
}
