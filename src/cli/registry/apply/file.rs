//! The TOML file that describes purposes and namespaces.

use std::{collections::BTreeMap, fs, io, io::Read, path::Path};

use refrain_cli_client::CommandError;
use refrain_proto::v1::{NamespaceSettings, Purpose};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

const MAX_FILE_BYTES: u64 = 32 << 20;

/// The API's value for an empty list, such as `linked_types`. An empty list means "unchanged".
pub const NO_TYPES: &str = "none";
/// The API's value for an empty `identifier_types`.
pub const ANY_TYPE: &str = "any";

/// Settings by key, in a form that can be compared and printed.
pub type Fields = Map<String, Value>;

#[derive(Debug, Default, Deserialize, Serialize)]
#[serde(default, deny_unknown_fields)]
pub struct RegistryFile {
    pub purpose: BTreeMap<String, PurposeEntry>,
    pub namespace: BTreeMap<String, NamespaceEntry>,
}

/// The settings of a purpose. `None` keeps the current value.
#[derive(Debug, Default, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct PurposeEntry {
    pub description: Option<String>,
    pub essential: Option<bool>,
    pub follows_parent: Option<bool>,
    pub default_deny: Option<bool>,
    /// The purpose's own regional defaults.
    pub regions: Option<BTreeMap<String, DefaultDecision>>,
    pub also_denied_by: Option<Vec<String>>,
    pub consent_text: Option<String>,
    pub deciding_type: Option<String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum DefaultDecision {
    Allow,
    Deny,
}

/// The settings of a namespace. `None` keeps the current value.
#[derive(Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct NamespaceEntry {
    pub parent: Option<String>,
    pub phone_country: Option<String>,
    pub gpc_purposes: Option<Vec<String>>,
    pub linked_types: Option<Vec<String>>,
    pub identifier_types: Option<Vec<String>>,
    pub type_aliases: Option<Vec<String>>,
    pub group_types: Option<Vec<String>>,
    pub ask_again_after_days: Option<u32>,
    pub family_purposes: Option<Vec<String>>,
    pub devices_inherit: Option<bool>,
}

impl RegistryFile {
    /// Reads a file, or standard input if `path` is `-`.
    pub fn read(path: &Path) -> Result<Self, CommandError> {
        let unreadable = CommandError::file("read", path);
        let invalid =
            |why: &str| CommandError::data(format!("{}: {}", path.display(), why.trim_end()));
        let source: Box<dyn Read> = if path == Path::new("-") {
            Box::new(io::stdin())
        } else {
            Box::new(fs::File::open(path).map_err(&unreadable)?)
        };
        let (mut source, mut bytes) = (source.take(MAX_FILE_BYTES), Vec::new());
        source.read_to_end(&mut bytes).map_err(&unreadable)?;
        if source.limit() == 0 {
            return Err(invalid("the file must be smaller than 32 MiB"));
        }
        let text = String::from_utf8(bytes).map_err(|_| invalid("the file must be UTF-8"))?;
        // A checkout on Windows must not change the descriptions that have several lines.
        let text = text.trim_start_matches('\u{feff}').replace("\r\n", "\n");
        let file: Self = toml::from_str(&text).map_err(|error| {
            let mut failure = invalid(&error.to_string());
            // Without quotes, the part of a name after its dot is parsed as a field.
            let before = error.span().and_then(|span| text.get(..span.start)).unwrap_or_default();
            if error.message().starts_with("unknown field")
                && before.trim_end_matches(' ').ends_with('.')
            {
                failure = failure
                    .advise("names with a dot need quotes, as in [purpose.\"marketing.push\"]");
            }
            failure.advise("`refrain apply --export` shows the format")
        })?;
        if file.purpose.is_empty() && file.namespace.is_empty() {
            return Err(invalid("the file lists no purpose or namespace"));
        }
        Ok(file)
    }

    pub fn to_toml(&self) -> String {
        let table = |kind: &str, name: &str, fields: Fields| {
            let mut lines = vec![format!("[{kind}.\"{name}\"]")];
            lines.extend(fields.iter().map(|(key, value)| assignment(key, value)));
            lines.join("\n")
        };
        let purposes = self.purpose.iter();
        let purposes = purposes.map(|(name, entry)| table("purpose", name, fields(entry)));
        let namespaces = self.namespace.iter();
        let namespaces = namespaces.map(|(name, entry)| table("namespace", name, fields(entry)));
        purposes.chain(namespaces).collect::<Vec<_>>().join("\n\n")
    }
}

impl From<&Purpose> for PurposeEntry {
    fn from(purpose: &Purpose) -> Self {
        let description = Some(purpose.description.clone());
        if purpose.essential {
            return Self { description, essential: Some(true), ..Self::default() };
        }
        let follows = purpose.follows_parent();
        let own = purpose.regions.iter().filter(|default| !purpose.inherits(default));
        let regions = own.map(|default| {
            let decision =
                if default.deny { DefaultDecision::Deny } else { DefaultDecision::Allow };
            (default.region.clone(), decision)
        });
        Self {
            description,
            essential: Some(false),
            follows_parent: follows.then_some(true),
            default_deny: if follows { None } else { purpose.default_deny },
            regions: Some(regions.collect()),
            also_denied_by: Some(purpose.also_denied_by.clone()),
            consent_text: Some(purpose.consent_text.clone()),
            deciding_type: Some(purpose.deciding_type.clone()).filter(|name| !name.is_empty()),
        }
    }
}

impl From<&NamespaceSettings> for NamespaceEntry {
    fn from(settings: &NamespaceSettings) -> Self {
        let mut settings = settings.clone();
        settings.linked_types.retain(|name| name != NO_TYPES);
        settings.identifier_types.retain(|name| name != ANY_TYPE);
        settings.type_aliases.retain(|name| name != NO_TYPES);
        settings.group_types.retain(|name| name != NO_TYPES);
        let has_family_purposes = !settings.family_purposes.is_empty();
        settings.family_purposes.retain(|name| name != NO_TYPES);
        if settings.parent == "-" {
            settings.parent.clear();
        }
        Self {
            parent: Some(settings.parent),
            phone_country: Some(settings.phone_country),
            gpc_purposes: Some(settings.gpc_purposes),
            linked_types: Some(settings.linked_types),
            identifier_types: Some(settings.identifier_types),
            type_aliases: Some(settings.type_aliases),
            group_types: Some(settings.group_types),
            ask_again_after_days: settings.ask_again_after_days,
            family_purposes: has_family_purposes.then_some(settings.family_purposes),
            devices_inherit: settings.devices_inherit,
        }
    }
}

/// Returns a list in the API's form, in which `reserved` stands for an empty list.
pub fn list_or(list: &[String], reserved: &str) -> Vec<String> {
    match list {
        [] => vec![reserved.to_owned()],
        list => list.to_vec(),
    }
}

/// Returns the keys that an entry sets. Sorts lists, because their order has no meaning.
pub fn fields(entry: &impl Serialize) -> Fields {
    let mut fields = json!(entry).as_object().cloned().unwrap_or_default();
    fields.retain(|_, value| !value.is_null());
    for list in fields.values_mut().filter_map(Value::as_array_mut) {
        list.sort_unstable_by_key(Value::to_string);
        list.dedup();
    }
    fields
}

/// Formats a key and its value as TOML.
pub fn assignment(key: &str, value: &Value) -> String {
    let value = match value {
        Value::Array(items) => {
            let items: Vec<_> = items.iter().map(Value::to_string).collect();
            format!("[{}]", items.join(", "))
        }
        Value::Object(entries) if !entries.is_empty() => {
            let entries = entries.iter().map(|(key, value)| assignment(key, value));
            format!("{{ {} }}", entries.collect::<Vec<_>>().join(", "))
        }
        // Scalars have the same syntax in JSON and TOML.
        _ => value.to_string(),
    };
    format!("{key} = {value}")
}
