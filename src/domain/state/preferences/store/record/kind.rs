//! The kinds of statements, and the layers in which they are stored.

use crate::command::{Change, Signal};
use crate::event::{Event, EventKind};

/// The meaning and source of a statement, encoded as the first byte of its row. Pointers and
/// marks use the numbers 35 to 37 and 41 to 43.
///
/// Browser signals are stored separately from stated preferences, so a subject can have one of each
/// for the same purpose.
#[derive(Debug, Clone, Copy, PartialEq, Eq, prost::Enumeration)]
pub enum StatementKind {
    /// The person opted out.
    OptOut = 1,
    /// The person opted in.
    OptIn = 2,
    /// A browser signal opted the person out.
    SignalOptOut = 3,
    /// A copy of a linked identifier's opt-out, from before feature level 17.
    LinkedOptOut = 20,
    /// A copy of a linked identifier's browser signal, from before feature level 17.
    LinkedSignal = 21,
    /// The removal of an opt-out. Each `Released` kind is read back as a [`super::Tombstone`].
    Released = 22,
    /// The removal of a browser signal opt-out.
    ReleasedSignal = 23,
    /// The person opted in until an expiry time.
    OptInUntil = 24,
    /// The person requested a double opt-in but has not confirmed it yet.
    Unconfirmed = 25,
    // See `Layer` for the remaining kinds.
    Inherited = 26,
    InheritedSignal = 27,
    ReleasedInherited = 28,
    ReleasedInheritedSignal = 29,
    Kept = 30,
    KeptSignal = 31,
    ReleasedKept = 32,
    Separate = 33,
    Erasure = 34,
    Bounce = 38,
    ReleasedBounce = 39,
    Pending = 40,
    // See `Statement::is_part`.
    InheritedPart = 44,
    ReleasedPart = 45,
    KeptPart = 46,
    /// A choice that arrived after a newer one of its kind and purpose. An opt-in's date is 0.
    Outranked = 47,
    /// A notice that a choice under another identifier allows the purpose.
    Lifted = 48,
}

/// Records in different layers never replace each other.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Layer {
    /// A statement of the person or of a list.
    Stated,
    /// The person's last opt-out, while an opt-in occupies the `Stated` layer.
    Separate,
    /// A notice, or below feature level 20 the newest inherited opt-out.
    Inherited,
    /// An inherited opt-out that has become a statement.
    Kept,
    /// The opt-out of `*` that an erasure leaves. It is never inherited.
    Erasure,
    /// A list's report that the address cannot be reached. It is never inherited.
    Bounce,
    /// A double opt-in that was requested while the purpose was denied. It affects no decision.
    Pending,
    /// The latest choice that is stored only as history.
    Outranked,
}

impl StatementKind {
    /// Returns the kind of record written by a change from the given source.
    pub fn for_change(change: Change, signal: Signal) -> Self {
        match (change, signal) {
            (Change::OptIn, _) => Self::OptIn,
            (Change::OptOut, Signal::Gpc) => Self::SignalOptOut,
            (Change::OptOut, Signal::Unconfirmed) => Self::Unconfirmed,
            (Change::OptOut, _) => Self::OptOut,
        }
    }

    /// Returns the kind of record that `event` writes for one of its changes.
    pub fn for_event(event: &Event, change: Change) -> Self {
        let direct = Self::for_change(change, event.signal);
        match (event.kind, direct) {
            (EventKind::Released, _) if event.is_bounce() => Self::ReleasedBounce,
            _ if event.is_bounce() => Self::Bounce,
            (EventKind::Released, Self::SignalOptOut) => Self::ReleasedSignal,
            (EventKind::Released, _) => Self::Released,
            // An opt-out that comes from the parent namespace is stored as a direct opt-out, not as
            // an opt-out propagated from a linked identifier.
            (_, direct) if event.from_parent => direct,
            (_, Self::OptOut) if event.follows.is_some() => Self::LinkedOptOut,
            (_, Self::SignalOptOut) if event.follows.is_some() => Self::LinkedSignal,
            (_, Self::OptIn) if event.valid_until.is_some() => Self::OptInUntil,
            _ => direct,
        }
    }

    pub fn layer(self) -> Layer {
        match self {
            Self::Separate => Layer::Separate,
            Self::Inherited
            | Self::InheritedSignal
            | Self::ReleasedInherited
            | Self::ReleasedInheritedSignal
            | Self::InheritedPart
            | Self::Lifted
            | Self::ReleasedPart => Layer::Inherited,
            Self::Outranked => Layer::Outranked,
            Self::Kept | Self::KeptSignal | Self::ReleasedKept | Self::KeptPart => Layer::Kept,
            Self::Erasure => Layer::Erasure,
            Self::Bounce | Self::ReleasedBounce => Layer::Bounce,
            Self::Pending => Layer::Pending,
            _ => Layer::Stated,
        }
    }

    /// Returns `false` for a tombstone or a pending opt-in, which affect no decision.
    pub(in crate::state::preferences::store) fn is_active(self) -> bool {
        !matches!(
            self,
            Self::Released
                | Self::ReleasedSignal
                | Self::ReleasedInherited
                | Self::ReleasedInheritedSignal
                | Self::ReleasedKept
                | Self::ReleasedPart
                | Self::ReleasedBounce
                | Self::Pending
                | Self::Outranked
                | Self::Lifted
        )
    }

    /// Returns the tombstone that replaces a notice.
    pub fn released(self) -> Self {
        match self {
            Self::LinkedOptOut => Self::Released,
            Self::LinkedSignal => Self::ReleasedSignal,
            Self::InheritedSignal => Self::ReleasedInheritedSignal,
            Self::InheritedPart => Self::ReleasedPart,
            _ => Self::ReleasedInherited,
        }
    }

    pub fn opts_in(self) -> bool {
        matches!(self, Self::OptIn | Self::OptInUntil)
    }

    /// Returns whether the record is what an imported row writes, if it is in a list.
    pub fn is_entry(self) -> bool {
        matches!(self, Self::OptOut | Self::Bounce)
    }

    /// Returns whether the record is a copy from before feature level 17.
    pub fn is_linked(self) -> bool {
        matches!(self, Self::LinkedOptOut | Self::LinkedSignal)
    }
}
