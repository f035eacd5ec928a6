//! Conversion of protobuf comments to `OpenAPI` descriptions.

use prost_reflect::{FieldDescriptor, FileDescriptor};
use refrain_formats::json::{self, JsonStyle};
use refrain_proto::descriptors;

/// Returns a field's description. If the field's comment starts with a reference such as
/// `As in CheckRequest`, the reference is replaced with the description of the same field in the
/// referenced message.
pub(super) fn describe(field: &FieldDescriptor) -> String {
    let own = comment(&field.parent_file(), field.path());
    let referenced = own.strip_prefix("As in ").and_then(|rest| {
        let end = rest.find(|next: char| !next.is_alphanumeric());
        let (message, rest) = rest.split_at(end?);
        let message = descriptors::pool().get_message_by_name(&format!("refrain.v1.{message}"))?;
        let inherited = describe(&message.get_field_by_name(field.name())?);
        Some((inherited, rest.trim_start_matches([' ', '.', ',', ';'])))
    });
    match referenced {
        None => own,
        Some((inherited, "")) => inherited,
        Some((inherited, rest)) => {
            let (first, rest) = rest.split_at(1);
            format!("{inherited} {}{rest}", first.to_uppercase())
        }
    }
}

/// Returns the leading comment of a protobuf element as a single line. Converts enum values to
/// their JSON form and removes gRPC status codes.
pub(super) fn comment(file: &FileDescriptor, path: &[i32]) -> String {
    let source = file.file_descriptor_proto().source_code_info.iter();
    let mut locations = source.flat_map(|source| &source.location);
    let comment = locations.find(|location| location.path == path);
    let comment = comment.map_or("", |location| location.leading_comments());
    let words: Vec<String> = comment.split_whitespace().map(jsonify_enum_value).collect();
    without_status_codes(&words.join(" "))
        .replace("ErrorInfo's metadata", "the problem details field")
}

/// Replaces each `CODE (reason REASON)` with the reason, because REST has no gRPC status codes.
fn without_status_codes(mut comment: &str) -> String {
    let mut text = String::new();
    while let Some((before, after)) = comment.split_once(" (reason ")
        && let Some((reason, rest)) = after.split_once(')')
    {
        text += before.trim_end_matches(|next: char| next.is_ascii_uppercase() || next == '_');
        text += reason;
        comment = rest;
    }
    text + comment
}

/// Converts `word` to its JSON form if it is the name of an enum value.
fn jsonify_enum_value(word: &str) -> String {
    let is_name_char =
        |next: char| next.is_ascii_uppercase() || next.is_ascii_digit() || next == '_';
    let name = word.trim_matches(|next| !is_name_char(next));
    let values = || {
        descriptors::pool().all_enums().find_map(|kind| {
            let value = kind.get_value_by_name(name)?;
            Some(json::enum_value_name(&kind, value.number(), JsonStyle::Rest))
        })
    };
    match name.contains('_').then(values).flatten() {
        Some(value) => word.replace(name, &format!("`{value}`")),
        None => word.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn status_code_is_replaced_by_its_reason() {
        let comment = "Fails with NOT_FOUND (reason PURPOSE_UNKNOWN) if (and only if) unknown.";
        let expected = "Fails with PURPOSE_UNKNOWN if (and only if) unknown.";
        assert_eq!(without_status_codes(comment), expected);
    }
}
