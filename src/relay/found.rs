//! The values that a selector finds in a message.

/// The result of applying a selector to a message.
#[derive(Debug, Default)]
pub struct Found {
    pub values: Vec<String>,
    /// Whether the message may contain more values that could not be read.
    pub malformed: bool,
    pub has_boolean: bool,
    pub in_array: bool,
}

impl Found {
    pub fn push(&mut self, value: Option<&str>) {
        self.malformed |= value.is_none();
        self.values.extend(value.map(str::to_owned));
    }
}
