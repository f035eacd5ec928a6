//! Mistakes in identifiers, and their descriptions.

use refrain_proto::v1::IdentifierWarning;

use super::{BUILT_IN, TypeLabel, TypeRules};
use crate::{names::IdentifierType, rejection::Rejection};

/// The reason of an [`IdentifierWarning`], most serious first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, prost::Enumeration)]
#[repr(i32)]
pub enum MistakeKind {
    TypeUndeclared = 1,
    TypeNotEmail = 2,
    TypeUnknown = 3,
    ValueMalformed = 4,
    ValuePlaceholder = 5,
    TokenUnverified = 6,
}

impl MistakeKind {
    pub fn reason(self) -> &'static str {
        match self {
            Self::TypeUndeclared => "TYPE_UNDECLARED",
            Self::TypeNotEmail => "TYPE_NOT_EMAIL",
            Self::TypeUnknown => "TYPE_UNKNOWN",
            Self::ValueMalformed => "VALUE_MALFORMED",
            Self::ValuePlaceholder => "VALUE_PLACEHOLDER",
            Self::TokenUnverified => "TOKEN_UNVERIFIED",
        }
    }

    pub fn from_reason(reason: &str) -> Option<Self> {
        let mut all = (1..).map_while(|number| Self::try_from(number).ok());
        all.find(|kind| kind.reason() == reason)
    }
}

/// A likely mistake in one identifier of a request.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Mistake {
    pub kind: MistakeKind,
    pub identifier_type: IdentifierType,
}

impl Rejection {
    /// Names the identifier at `index` in the message. Omits its type if the name could be a
    /// misplaced identifier.
    #[cold]
    #[must_use]
    pub fn at_identifier(&self, index: usize, name: &str) -> Self {
        TypeRules::default().locate(self, index, name)
    }
}

impl TypeRules {
    /// Describes a mistake with the type `name`.
    pub fn warning(&self, kind: MistakeKind, name: &str) -> IdentifierWarning {
        if kind == MistakeKind::TypeUnknown
            && let Some(synonym) = self.open_synonym(name)
        {
            // Connectors and alerts treat every reason that starts with `TYPE_` as an error.
            return IdentifierWarning {
                reason: "POSSIBLE_SYNONYM".to_owned(),
                identifier_type: name.to_owned(),
                nearest_type: synonym.to_owned(),
                message: format!(
                    "the identifier type `{name}` is separate from `{synonym}`, so the same ID does \
                     not match under both; add an alias if both name the same IDs, and otherwise \
                     declare both"
                ),
            };
        }
        let nearest = match kind {
            MistakeKind::TypeNotEmail => Some("email"),
            MistakeKind::TypeUndeclared | MistakeKind::TypeUnknown => self.nearest(name),
            _ => None,
        };
        let problem = match kind {
            MistakeKind::TypeUndeclared => format!(
                "the namespace does not declare the identifier type `{name}`, so opt-outs with it \
                 are recorded, but checks and opt-ins fail"
            ),
            MistakeKind::TypeNotEmail => format!(
                "an email address was given the identifier type `{name}`, which does not match \
                 the opt-outs under `email`"
            ),
            MistakeKind::TypeUnknown => format!(
                "the identifier type `{name}` has not been written in this namespace before, so \
                 it matches no earlier opt-out"
            ),
            MistakeKind::ValueMalformed if BUILT_IN.contains(&name) => format!(
                "a `{name}` value is not valid, so it matches no opt-outs and is not linked; check \
                 the value's format"
            ),
            MistakeKind::ValueMalformed => format!(
                "a `{name}` value is not valid for the type that this name stands for, so it does \
                 not match that type's opt-outs; check the value's format"
            ),
            MistakeKind::ValuePlaceholder => format!(
                "an identifier of the type `{name}` is a placeholder, such as `null`, `0` or \
                 `noemail@example.com`, which many people share and which is never \
                 linked; omit it"
            ),
            MistakeKind::TokenUnverified => format!(
                "a subject token of the type `{name}` may belong to another namespace, and then \
                 may match nobody here; get a new token for this namespace"
            ),
        };
        IdentifierWarning {
            reason: kind.reason().to_owned(),
            identifier_type: name.to_owned(),
            nearest_type: nearest.unwrap_or_default().to_owned(),
            message: match nearest {
                Some(nearest) if name.contains("hash") => {
                    format!("{problem}; did you mean `sha256_{nearest}`?")
                }
                Some(nearest) => format!("{problem}; did you mean `{nearest}`?"),
                None => problem,
            },
        }
    }

    /// Like [`Rejection::at_identifier`], but also names a configured type.
    #[cold]
    pub fn locate(&self, rejection: &Rejection, index: usize, name: &str) -> Rejection {
        let label = IdentifierType::parse(name).ok().map(|name| self.label(&name));
        let position = index + 1;
        let message = match label.filter(|label| !label.is_checksum()) {
            Some(label) => format!("{rejection} (identifier {position}, type `{label}`)"),
            None => format!("{rejection} (identifier {position})"),
        };
        Rejection::Relayed { reason: rejection.reason(), message, kind: rejection.kind() }
    }

    /// Returns the error of a check or an opt-in with an undeclared type at `index`.
    pub fn rejection(&self, index: usize, name: &IdentifierType) -> Rejection {
        let declared: Vec<_> = self.declared().iter().map(IdentifierType::as_str).collect();
        Rejection::IdentifierTypeUndeclared {
            which: self.describe(index, name),
            declared: declared.join(", "),
        }
    }

    /// Returns the error of a check without any known type. `name` is its first type.
    ///
    /// The reason is that of an undeclared type, which clients already treat as a mistake in the
    /// configuration instead of in one person's data.
    pub fn unknown_type(&self, name: &IdentifierType) -> Rejection {
        Rejection::IdentifierTypeUndeclared {
            which: format!("{}, and no write has used it", self.describe(0, name)),
            declared: match self.nearest(name.as_str()) {
                Some(nearest) => format!("probably `{nearest}`"),
                None => format!("such as {}", BUILT_IN.join(", ")),
            },
        }
    }

    /// Refers to the type at `index`, without its name if that could be a misplaced identifier.
    fn describe(&self, index: usize, name: &IdentifierType) -> String {
        let (label, position) = (self.label(name), index + 1);
        if label.is_checksum() {
            format!("the type of identifier {position}")
        } else {
            format!("the identifier type `{label}` (identifier {position})")
        }
    }

    /// Returns the label under which a mistake is recorded. Keeps the name of a configured type,
    /// even with a typing error.
    pub fn label(&self, name: &IdentifierType) -> TypeLabel {
        let is_near = |known: &str| strsim::osa_distance(known, name.as_str()) <= 1;
        if self.configured().any(is_near) {
            TypeLabel::verbatim(name)
        } else {
            TypeLabel::of(name.as_str())
        }
    }

    /// Returns whether a recorded mistake would still be one.
    pub(crate) fn still_applies(&self, kind: MistakeKind, label: &TypeLabel) -> bool {
        let is_labeled = |name: &&str| label.is_checksum() && TypeLabel::checksum(name) == *label;
        let name = self.configured().find(is_labeled).unwrap_or(label.as_str());
        match kind {
            MistakeKind::TypeUndeclared => !self.accepts(name),
            MistakeKind::TypeNotEmail | MistakeKind::TypeUnknown => self.is_new(name),
            _ => true,
        }
    }
}
