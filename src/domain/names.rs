//! Validated names for namespaces, purposes, identifier types, services, lists and principals.

use std::fmt;

use refrain_base::purpose_tree;
use smol_str::SmolStr;

use super::rejection::Rejection;
use crate::limits;

/// The namespace that exists in every cluster.
const DEFAULT_NAMESPACE: &str = "default";

/// The namespace for synthetic writes that test the cluster.
const PROBE_NAMESPACE: &str = "refrain-probe";

/// The root of all non-essential purposes.
const ROOT: &str = "*";

/// Declares a string newtype that is validated when parsed. Names of up to 23 bytes are stored
/// inline to avoid allocations, because every check involves five names.
macro_rules! name {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        #[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub struct $name(SmolStr);

        impl $name {
            pub fn as_str(&self) -> &str {
                &self.0
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(&self.0)
            }
        }

        impl std::borrow::Borrow<str> for $name {
            fn borrow(&self) -> &str {
                &self.0
            }
        }

        impl std::str::FromStr for $name {
            type Err = Rejection;

            fn from_str(text: &str) -> Result<Self, Rejection> {
                Self::parse(text)
            }
        }
    };
}

name! {
    /// The name of a tenant, controller or brand: 1 to 64 characters from `a-z 0-9 _ -`, starting
    /// with a letter or digit.
    Namespace
}

name! {
    /// The name of a purpose: 1 to 8 dot-separated segments of `a-z 0-9 _`, each starting with a
    /// letter, at most 128 bytes in total. The special name `*` is the root of all non-essential
    /// purposes.
    PurposeName
}

name! {
    /// The type of an identifier, such as `email`: 1 to 32 characters from `a-z 0-9 _`, starting
    /// with a letter.
    IdentifierType
}

name! {
    /// The name of a caller: 1 to 128 visible ASCII characters.
    Principal
}

name! {
    /// The name of a calling service: up to 128 characters from `a-z A-Z 0-9 . _ -`. Empty if the
    /// caller did not provide one.
    ServiceName
}

name! {
    /// The name of an imported list: 1 to 128 characters from `a-z A-Z 0-9 . _ -`. A list inherited
    /// from the parent namespace is prefixed with the parent's name and `/`.
    ListName
}

impl ListName {
    pub fn parse(text: &str) -> Result<Self, Rejection> {
        let (parent, name) = text.split_once('/').unwrap_or(("", text));
        let parent = parent.is_empty() || Namespace::parse(parent).is_ok();
        if parent && !text.starts_with('/') && !name.is_empty() && ServiceName::parse(name).is_ok()
        {
            Ok(Self(text.into()))
        } else {
            Err(Rejection::ListInvalid)
        }
    }

    /// Parses a name from a caller. Rejects qualified names, which are used only internally to
    /// refer to a list in the parent namespace.
    pub fn parse_unqualified(text: &str) -> Result<Self, Rejection> {
        let name = Self::parse(text)?;
        if name.is_qualified() { Err(Rejection::ListInvalid) } else { Ok(name) }
    }

    /// Returns the list name used for imports that do not specify a list. Unlike a named list, this
    /// list may contain imports from unrelated sources.
    pub fn unnamed() -> Self {
        Self("unnamed".into())
    }

    /// Returns this list name prefixed with the namespace that owns the list. Parent and child
    /// namespaces use this form to refer to the list.
    #[must_use]
    pub fn qualified(&self, owner: &Namespace) -> Self {
        Self(format!("{owner}/{self}").into())
    }

    /// Returns whether the name has a namespace prefix, which means that another namespace owns the
    /// list.
    pub fn is_qualified(&self) -> bool {
        self.0.contains('/')
    }
}

impl Namespace {
    pub fn parse(text: &str) -> Result<Self, Rejection> {
        let bytes = text.as_bytes();
        let valid = bytes.len() <= limits::MAX_NAMESPACE_BYTES
            && bytes.first().is_some_and(|b| b.is_ascii_lowercase() || b.is_ascii_digit())
            && bytes.iter().all(|b| is_word_byte(*b) || *b == b'-');
        if valid { Ok(Self(text.into())) } else { Err(Rejection::NamespaceInvalid) }
    }

    /// Returns the namespace used when a caller does not specify one.
    pub fn default_namespace() -> Self {
        Self(DEFAULT_NAMESPACE.into())
    }

    /// Returns the namespace for synthetic writes, which are exempt from anomaly detection.
    pub fn probe() -> Self {
        Self(PROBE_NAMESPACE.into())
    }

    pub fn is_probe(&self) -> bool {
        self.as_str() == PROBE_NAMESPACE
    }
}

impl PurposeName {
    /// Parses a purpose name. Also accepts `*`.
    pub fn parse(text: &str) -> Result<Self, Rejection> {
        let mut segments = text.as_bytes().split(|byte| *byte == b'.');
        let valid = text == ROOT
            || (text.len() <= limits::MAX_PURPOSE_BYTES
                && segments.by_ref().take(limits::MAX_PURPOSE_SEGMENTS).all(is_word)
                && segments.next().is_none());
        if valid {
            Ok(Self(text.into()))
        } else {
            Err(Rejection::PurposeInvalid {
                why: "the name must be 1 to 8 dot-separated segments of `a-z 0-9 _`, each starting \
                     with a letter, and at most 128 bytes in total",
            })
        }
    }

    /// Returns `*`, the root of all non-essential purposes.
    pub fn root() -> Self {
        Self(ROOT.into())
    }

    pub fn is_root(&self) -> bool {
        &*self.0 == ROOT
    }

    /// Returns the parent's name, which is everything before the last dot.
    pub fn parent(&self) -> Option<&str> {
        purpose_tree::parent(&self.0)
    }

    /// Returns this name with the prefix `from` replaced by `to`. Returns `None` if this name is
    /// neither `from` nor one of its descendants.
    pub fn renamed(&self, from: &Self, to: &Self) -> Option<Self> {
        let rest = self.0.strip_prefix(&*from.0)?;
        let below = rest.is_empty() || rest.starts_with('.');
        below.then(|| Self(format!("{to}{rest}").into()))
    }

    /// Replaces the prefix `from` with `to` in place. Does nothing if this name is neither `from`
    /// nor one of its descendants.
    pub fn apply_rename(&mut self, from: &Self, to: &Self) {
        if let Some(renamed) = self.renamed(from, to) {
            *self = renamed;
        }
    }

    /// Returns whether this name is `other` or a descendant of `other`. Every name is within `*`.
    pub fn is_within(&self, other: &Self) -> bool {
        other.is_root() || purpose_tree::is_within(&self.0, &other.0)
    }
}

impl IdentifierType {
    /// The type under which a value such as `null` is recorded, so that it is not linked.
    pub const PLACEHOLDER: Self = Self(SmolStr::new_inline("placeholder"));
    /// The type of the token that all zero-padded spellings of a number share. It is never linked.
    pub const PADDED: Self = Self(SmolStr::new_inline("zero_padded"));
    pub const DEVICE: Self = Self(SmolStr::new_inline("device"));
    pub const CTV: Self = Self(SmolStr::new_inline("ctv"));
    pub const EMAIL: Self = Self(SmolStr::new_inline("email"));
    pub const PHONE: Self = Self(SmolStr::new_inline("phone"));
    pub const ACCOUNT: Self = Self(SmolStr::new_inline("account"));
    /// The deciding type of a purpose that has none, although its parent may have one.
    pub const NONE: Self = Self(SmolStr::new_inline("none"));

    /// Returns whether this is the type of a device, which people share and replace.
    pub fn is_device(&self) -> bool {
        matches!(self.as_str(), "device" | "ctv")
    }

    pub fn parse(text: &str) -> Result<Self, Rejection> {
        // Nearly every check and event has this type.
        if text == "email" {
            Ok(Self::EMAIL)
        } else if text.len() <= limits::MAX_IDENTIFIER_TYPE_BYTES && is_word(text.as_bytes()) {
            Ok(Self(text.into()))
        } else {
            Err(Rejection::IdentifierInvalid {
                why: "the type must be 1 to 32 characters from `a-z 0-9 _`, starting with a letter",
            })
        }
    }
}

impl ServiceName {
    pub fn parse(text: &str) -> Result<Self, Rejection> {
        let valid = text.len() <= limits::MAX_SERVICE_BYTES
            && text.bytes().all(|b| b.is_ascii_alphanumeric() || b"._-".contains(&b));
        if valid { Ok(Self(text.into())) } else { Err(Rejection::ServiceInvalid) }
    }

    pub const fn none() -> Self {
        Self(SmolStr::new_static(""))
    }

    pub fn is_none(&self) -> bool {
        self.0.is_empty()
    }
}

/// Principal names reserved for unauthenticated callers and for the cluster itself.
const RESERVED: [&str; 4] = ["local", "anonymous", "cluster", "link"];

impl Principal {
    /// Returns whether this name is reserved and therefore cannot be given to a configured
    /// principal.
    pub fn is_reserved(&self) -> bool {
        RESERVED.contains(&self.as_str())
    }

    /// Returns whether this is the caller of a node without principals.
    pub fn is_sole_operator(&self) -> bool {
        matches!(self.as_str(), "local" | "anonymous")
    }

    /// Returns the principal for commands that the cluster issues itself.
    pub fn cluster() -> Self {
        Self("cluster".into())
    }

    pub fn parse(text: &str) -> Result<Self, Rejection> {
        let valid = (1..=limits::MAX_PRINCIPAL_BYTES).contains(&text.len())
            && text.bytes().all(|b| b.is_ascii_graphic());
        if valid { Ok(Self(text.into())) } else { Err(Rejection::PrincipalInvalid) }
    }
}

fn is_word_byte(b: u8) -> bool {
    b.is_ascii_lowercase() || b.is_ascii_digit() || b == b'_'
}

fn is_word(text: &[u8]) -> bool {
    text.first().is_some_and(u8::is_ascii_lowercase) && text.iter().copied().all(is_word_byte)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn namespace_syntax_is_validated() {
        for good in ["default", "a", "9-lives", "a_b-c", &"n".repeat(64)] {
            assert!(Namespace::parse(good).is_ok(), "{good}");
        }
        for bad in ["", "-a", "_a", "A", "a.b", "a b", "ä", &"n".repeat(65)] {
            assert!(Namespace::parse(bad).is_err(), "{bad}");
        }
        assert_eq!(Namespace::default_namespace().as_str(), "default");
    }

    #[test]
    fn purpose_name_syntax_is_validated() {
        for good in ["*", "a", "marketing.email", "a.b.c.d.e.f.g.h", "a_1.b_2"] {
            assert!(PurposeName::parse(good).is_ok(), "{good}");
        }
        let long = format!("a{}", "x".repeat(128));
        for bad in
            ["", ".", "a.", ".a", "a..b", "*.a", "a.*", "A", "1a", "a.b.c.d.e.f.g.h.i", &long]
        {
            assert!(PurposeName::parse(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn purpose_hierarchy_follows_dotted_names() {
        let name = |text| PurposeName::parse(text).unwrap();
        assert!(name("marketing.email").is_within(&name("marketing")));
        assert!(name("marketing").is_within(&name("marketing")));
        assert!(name("marketing").is_within(&name("*")));
        assert!(!name("marketing").is_within(&name("marketing.email")));
        assert!(!name("marketing2").is_within(&name("marketing")));
        assert_eq!(name("a.b.c").renamed(&name("a.b"), &name("a.x")), Some(name("a.x.c")));
        assert_eq!(name("a.b").renamed(&name("a.b"), &name("a.x")), Some(name("a.x")));
        assert_eq!(name("a.bc").renamed(&name("a.b"), &name("a.x")), None);
        assert_eq!(name("a.b.c").parent(), Some("a.b"));
        assert_eq!(name("a").parent(), None);
    }

    #[test]
    fn identifier_type_and_principal_syntax_is_validated() {
        assert!(IdentifierType::parse("email").is_ok());
        assert!(IdentifierType::parse("E").is_err());
        assert!(IdentifierType::parse(&"a".repeat(33)).is_err());
        assert!(Principal::parse("spiffe://a.example/mailer").is_ok());
        assert!(Principal::parse("").is_err());
        assert!(Principal::parse("a b").is_err());
        assert_eq!(Principal::parse(Principal::cluster().as_str()), Ok(Principal::cluster()));
    }

    #[test]
    fn service_name_syntax_is_validated() {
        for good in ["", "newsletter", "A.b_c-9", &"s".repeat(128)] {
            assert!(ServiceName::parse(good).is_ok(), "{good}");
        }
        for bad in ["a b", "a/b", "ä", &"s".repeat(129)] {
            assert!(ServiceName::parse(bad).is_err(), "{bad}");
        }
        assert!(ServiceName::none().is_none());
    }
}
