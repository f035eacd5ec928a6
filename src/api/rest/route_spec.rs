//! Route specifications, which map the parts of an HTTP request to message fields.

use prost_reflect::{FieldDescriptor, MessageDescriptor};

/// A path or query parameter, and the message field that it sets.
pub(super) struct Parameter {
    pub(super) name: &'static str,
    pub(super) field: &'static str,
}

impl Parameter {
    /// Looks up the parameter's field in `message`. A dotted name refers to a field of a nested
    /// message.
    pub(super) fn field_of(&self, message: &MessageDescriptor) -> Option<FieldDescriptor> {
        let Some((outer, name)) = self.field.split_once('.') else {
            return message.get_field_by_name(self.field);
        };
        let outer = message.get_field_by_name(outer)?.kind();
        outer.as_message()?.get_field_by_name(name)
    }
}

/// A route specification of the form `METHOD /path/{parameter}?parameter&parameter BODY`.
///
/// A parameter sets the field of the same name, or the field named after `=`, as in
/// `{id=override_id}`. `BODY` is the field that the request body maps to, or `*` for the whole
/// message.
pub(super) struct RouteSpec {
    pub(super) method: &'static str,
    pub(super) path: String,
    pub(super) path_params: Vec<Parameter>,
    pub(super) query_params: Vec<Parameter>,
    pub(super) body: Option<&'static str>,
}

impl RouteSpec {
    pub(super) fn parse(text: &'static str) -> Self {
        let parameter = |text: &'static str| {
            let (name, field) = text.split_once('=').unwrap_or((text, text));
            Parameter { name, field }
        };
        let mut parts = text.split(' ');
        let method = parts.next().unwrap_or_default();
        let target = parts.next().unwrap_or_default();
        let (template, query) = target.split_once('?').unwrap_or((target, ""));
        let named = template.split(['{', '}']).skip(1).step_by(2);
        let path_params: Vec<Parameter> = named.map(parameter).collect();
        let path = path_params.iter().fold(template.to_owned(), |path, param| {
            path.replace(&format!("={}}}", param.field), "}")
        });
        let query_params = query.split('&').filter(|name| !name.is_empty());
        Self {
            method,
            path,
            path_params,
            query_params: query_params.map(parameter).collect(),
            body: parts.next(),
        }
    }
}

/// Returns the parts of a route's path before its first parameter and after its last one. Both are
/// the whole path if it has no parameters.
pub const fn path_affixes(spec: &str) -> (&str, &str) {
    let (_, target) = spec.split_at(position(spec, b'/'));
    let (target, _body) = target.split_at(position(target, b' '));
    let (path, _query) = target.split_at(position(target, b'?'));
    let (prefix, _) = path.split_at(position(path, b'{'));
    let mut suffix = path;
    while position(suffix, b'}') < suffix.len() {
        suffix = suffix.split_at(position(suffix, b'}') + 1).1;
    }
    (prefix, suffix)
}

/// Returns the index of the first `byte` in `text`, or its length. `str::find` is not `const`.
const fn position(text: &str, byte: u8) -> usize {
    let mut at = 0;
    while at < text.len() && text.as_bytes()[at] != byte {
        at += 1;
    }
    at
}
