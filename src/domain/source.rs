//! The sources of preference changes.

use super::{ids::RequestId, names::ListName};

/// The source of a preference change.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, prost::Enumeration)]
#[repr(i32)]
pub enum Signal {
    /// The person, through the product's UI.
    User = 1,
    /// A browser's Global Privacy Control signal.
    Gpc = 2,
    /// A one-click unsubscribe request.
    ListUnsubscribe = 3,
    Import = 4,
    /// A member of staff or a cluster operator.
    Operator = 5,
    /// A synthetic write that tests the cluster.
    Probe = 6,
    /// Propagated from a linked identifier, or from the same person in the parent namespace.
    Link = 7,
    /// An opt-in awaiting the person's confirmation (double opt-in). Checks are denied until it is
    /// confirmed.
    Unconfirmed = 8,
}

/// The channel through which a request reached staff. See `v1::Channel`, which uses the same
/// numbers.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, prost::Enumeration)]
#[repr(i32)]
pub enum Channel {
    Email = 1,
    Phone = 2,
    Letter = 3,
    Chat = 4,
    InPerson = 5,
    Agent = 6,
    Other = 7,
}

/// A reference from an event to an imported list. See `v1::Leaf` for the fields.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ListRef {
    pub name: ListName,
    pub import_id: Option<RequestId>,
    pub number: u32,
    pub is_bounce: bool,
}

impl ListRef {
    /// Refers to a list's opt-outs, but to none of its imports.
    pub fn new(name: ListName) -> Self {
        Self { name, import_id: None, number: 0, is_bounce: false }
    }
}
