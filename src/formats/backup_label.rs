//! The syntax of the metric label that names a backup's destination.

/// Maximum length of a label, in bytes.
pub const MAX_BYTES: usize = 256;

/// Replaces unsupported characters with `_`, and keeps only the end of a long location.
#[must_use]
pub fn sanitize(location: &str) -> String {
    let label = location.replace(|character| !is_allowed(character), "_");
    label[label.len().saturating_sub(MAX_BYTES)..].to_owned()
}

#[must_use]
pub fn is_valid(label: &str) -> bool {
    (1..=MAX_BYTES).contains(&label.len()) && label.chars().all(is_allowed)
}

fn is_allowed(character: char) -> bool {
    character.is_ascii_alphanumeric() || "._-/:".contains(character)
}
