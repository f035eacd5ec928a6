//! The namespace settings `identifier_types`, `type_aliases` and `group_types`.

use std::fmt;

use refrain_proto::v1::leaf;

use super::{BUILT_IN, hashed_type};
use crate::{
    encoding::{DecodeError, Stored},
    limits,
    names::IdentifierType,
    rejection::Rejection,
    validate::has_duplicates,
};

/// The entries that stand for an empty list, because an empty field leaves a setting unchanged.
const ANY_TYPE: &str = "any";
const NO_ENTRY: &str = "none";

/// Another name for an identifier type.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TypeAlias {
    pub alias: IdentifierType,
    pub target: IdentifierType,
}

impl TypeAlias {
    /// Parses `ALIAS=TYPE`.
    pub fn parse(text: &str) -> Result<Self, Rejection> {
        let why = "each entry of `type_aliases` must be `ALIAS=TYPE`, such as `account_id=account`";
        let (alias, target) = text.split_once('=').ok_or(invalid(why))?;
        Ok(Self { alias: IdentifierType::parse(alias)?, target: IdentifierType::parse(target)? })
    }
}

impl fmt::Display for TypeAlias {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}={}", self.alias, self.target)
    }
}

/// The declared types, the aliases and the groups. In an update, `None` keeps the current value.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TypeSettings {
    /// The only types that checks and opt-ins may use. An empty list accepts every type.
    pub declared: Option<Vec<IdentifierType>>,
    pub aliases: Option<Vec<TypeAlias>>,
    /// The types whose identifiers stand for groups of people.
    pub groups: Option<Vec<IdentifierType>>,
}

impl TypeSettings {
    pub fn parse(
        declared: &[String],
        aliases: &[String],
        groups: &[String],
    ) -> Result<Self, Rejection> {
        if declared.len() > limits::MAX_DECLARED_TYPES {
            return Err(invalid("`identifier_types` must have at most 64 entries"));
        }
        Ok(Self {
            declared: parse_list(declared, ANY_TYPE, IdentifierType::parse)?,
            aliases: parse_list(aliases, NO_ENTRY, TypeAlias::parse)?,
            groups: parse_list(groups, NO_ENTRY, IdentifierType::parse)?,
        })
    }

    /// Returns the value of the `identifier_types` field.
    pub fn declared_names(&self) -> Vec<String> {
        format_list(self.declared.as_deref(), ANY_TYPE)
    }

    /// Returns the value of the `type_aliases` field.
    pub fn alias_names(&self) -> Vec<String> {
        format_list(self.aliases.as_deref(), NO_ENTRY)
    }

    /// Returns the value of the `group_types` field.
    pub fn group_names(&self) -> Vec<String> {
        format_list(self.groups.as_deref(), NO_ENTRY)
    }

    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    pub fn validate(&self) -> Result<(), Rejection> {
        let declared = self.declared.as_deref().unwrap_or_default();
        let aliases = self.aliases.as_deref().unwrap_or_default();
        let count =
            |name: &IdentifierType| aliases.iter().filter(|one| one.target == *name).count();
        let is_misplaced_hash = |one: &TypeAlias| {
            hashed_type(one.target.as_str()).is_some()
                || hashed_type(one.alias.as_str()).is_some_and(|name| name != one.target.as_str())
        };
        let groups = self.groups.as_deref().unwrap_or_default();
        let is_reserved = |name: &IdentifierType| {
            BUILT_IN.contains(&name.as_str())
                || hashed_type(name.as_str()).is_some()
                || [IdentifierType::NONE, IdentifierType::PLACEHOLDER, IdentifierType::PADDED]
                    .contains(name)
        };
        Err(invalid(if declared.iter().any(|name| name.as_str() == ANY_TYPE) {
            "`any` must be the only entry of `identifier_types`"
        } else if has_duplicates(declared, IdentifierType::as_str) {
            "`identifier_types` contains a duplicate; list each type once"
        } else if aliases.len() > limits::MAX_TYPE_ALIASES
            || aliases.iter().any(|one| count(&one.target) > limits::MAX_ALIASES_PER_TYPE)
        {
            "`type_aliases` must have at most 16 entries, and at most 4 for each type"
        } else if aliases.iter().any(|one| BUILT_IN.contains(&one.alias.as_str())) {
            "a built-in type cannot be an alias; put it after the `=`, as in `account_id=account`"
        } else if has_duplicates(aliases, |one| &one.alias)
            || aliases.iter().any(|one| count(&one.alias) > 0)
        {
            "an alias can appear only once in `type_aliases`; give all names of a type the same \
             target"
        } else if aliases.iter().any(is_misplaced_hash) {
            "a `sha256_` type can only be an alias of the hashed type, as in `sha256_email=email`"
        } else if groups.len() > limits::MAX_GROUP_TYPES
            || has_duplicates(groups, IdentifierType::as_str)
        {
            "`group_types` must have at most 16 entries, and no duplicates"
        } else if groups.iter().any(is_reserved) {
            "only a custom type, such as `workspace`, can be in `group_types`"
        } else {
            return Ok(());
        }))
    }
}

impl Stored<Option<leaf::TypeSettings>> for TypeSettings {
    fn store(&self) -> Option<leaf::TypeSettings> {
        (!self.is_empty()).then(|| leaf::TypeSettings {
            declared: self.declared_names(),
            aliases: self.alias_names(),
            groups: self.group_names(),
        })
    }

    fn load(stored: &Option<leaf::TypeSettings>) -> Result<Self, DecodeError> {
        stored.as_ref().map_or(Ok(Self::default()), |stored| {
            Self::parse(&stored.declared, &stored.aliases, &stored.groups)
                .or(Err(DecodeError::Damaged("TypeSettings")))
        })
    }
}

fn invalid(why: &'static str) -> Rejection {
    Rejection::NamespaceSettingsInvalid { why }
}

pub(crate) fn parse_list<T>(
    entries: &[String],
    empty: &str,
    parse: fn(&str) -> Result<T, Rejection>,
) -> Result<Option<Vec<T>>, Rejection> {
    Ok(match entries {
        [] => None,
        [only] if only == empty => Some(Vec::new()),
        _ => Some(entries.iter().map(|entry| parse(entry)).collect::<Result<_, _>>()?),
    })
}

pub(crate) fn format_list<T: ToString>(list: Option<&[T]>, empty: &str) -> Vec<String> {
    match list {
        Some([]) => vec![empty.to_owned()],
        list => list.into_iter().flatten().map(T::to_string).collect(),
    }
}
