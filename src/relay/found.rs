//! The values that a selector finds in a message.

/// Maximum number of array elements on the path of one selector.
pub const MAX_ELEMENTS: usize = 100_000;

/// The result of applying a selector to a message.
#[derive(Debug, Default)]
pub struct Found {
    pub values: Vec<String>,
    /// Whether the message may contain more values that could not be read.
    pub malformed: bool,
    pub has_boolean: bool,
    pub in_array: bool,
    /// The array elements on the selector's path, at every depth.
    pub elements: Vec<Element>,
}

/// An element of a JSON array.
#[derive(Debug)]
pub struct Element {
    /// Hash of the element's position in the document, which is the same for every selector.
    pub location: u64,
    /// Whether the selector found a value in the element that is not blank.
    pub has_value: bool,
}

impl Found {
    pub fn push(&mut self, value: Option<&str>) {
        self.malformed |= value.is_none();
        self.values.extend(value.map(str::to_owned));
    }

    /// Records an array element that contains the values from the index `first_value` onward.
    pub fn push_element(&mut self, location: u64, first_value: usize) {
        if self.elements.len() < MAX_ELEMENTS {
            let has_value = self.values[first_value..].iter().any(|value| !value.trim().is_empty());
            self.elements.push(Element { location, has_value });
        } else {
            self.malformed = true;
        }
    }
}
