//! The contract's comments, as descriptions of what REST takes and gives.

use prost_reflect::{FieldDescriptor, FileDescriptor};
use refrain_formats::json::{self, Form};
use refrain_proto::descriptors;

/// What comments say of gRPC, and what REST has in its place.
const REWORDED: [(&str, &str); 6] = [
    ("ALREADY_EXISTS, ", ""),
    ("FAILED_PRECONDITION, ", ""),
    ("INVALID_ARGUMENT, ", ""),
    ("NOT_FOUND, ", ""),
    ("RESOURCE_EXHAUSTED, ", ""),
    ("ErrorInfo's metadata", "the problem's member"),
];

/// The comment of a field; where that points to another message, `As in CheckRequest`, that one's comes first.
pub(super) fn describe(field: &FieldDescriptor) -> String {
    let own = comment(&field.parent_file(), field.path());
    let pointed = own.strip_prefix("As in ").and_then(|rest| {
        let end = rest.find(|next: char| !next.is_alphanumeric());
        let (message, rest) = rest.split_at(end?);
        let message =
            descriptors::contract().get_message_by_name(&format!("refrain.v1.{message}"))?;
        let there = describe(&message.get_field_by_name(field.name())?);
        Some((there, rest.trim_start_matches([' ', '.', ',', ';'])))
    });
    match pointed {
        None => own,
        Some((there, "")) => there,
        Some((there, rest)) => {
            let (first, rest) = rest.split_at(1);
            format!("{there} {}{rest}", first.to_uppercase())
        }
    }
}

/// The comment before an element of a file, on one line, with values as JSON has them and reasons alone.
pub(super) fn comment(file: &FileDescriptor, path: &[i32]) -> String {
    let source = file.file_descriptor_proto().source_code_info.iter();
    let mut locations = source.flat_map(|source| &source.location);
    let comment = locations.find(|it| it.path == path);
    let comment = comment.map_or("", |it| it.leading_comments());
    let words: Vec<String> = comment.split_whitespace().map(in_json).collect();
    let comment = words.join(" ");
    REWORDED
        .iter()
        .fold(comment, |comment, (from, to)| comment.replace(from, to))
}

/// A word of a comment; the name of an enum's value as JSON writes the value.
fn in_json(word: &str) -> String {
    let is_of_name = |next: char| next.is_ascii_uppercase() || next.is_ascii_digit() || next == '_';
    let name = word.trim_matches(|next| !is_of_name(next));
    let values = || {
        descriptors::contract().all_enums().find_map(|kind| {
            let value = kind.get_value_by_name(name)?;
            Some(json::word(&kind, value.number(), Form::Rest))
        })
    };
    match name.contains('_').then(values).flatten() {
        Some(value) => word.replace(name, &format!("`{value}`")),
        None => word.to_owned(),
    }
}
