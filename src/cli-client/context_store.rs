//! The per-user file of saved contexts.

use std::{
    collections::BTreeMap,
    fs::{self, File},
    io,
    path::{Path, PathBuf},
};

use refrain_base::atomic_file;
use serde::{Deserialize, Serialize};

use super::CommandError;

/// Connection settings for a cluster. Only the path of the token file is saved, never the token.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Context {
    pub endpoints: Vec<String>,
    pub token_file: Option<PathBuf>,
    pub namespace: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ca_file: Option<PathBuf>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cert_file: Option<PathBuf>,
}

impl Context {
    /// Returns a warning if `REFRAIN_NAMESPACE` differs from the saved namespace.
    pub fn namespace_warning(&self, name: &str) -> Option<String> {
        let saved = self.namespace.as_ref().filter(|saved| !saved.is_empty())?;
        let used = std::env::var("REFRAIN_NAMESPACE").ok()?;
        (!used.is_empty() && used != *saved).then(|| {
            format!(
                "REFRAIN_NAMESPACE={used} overrides the namespace `{saved}` of context `{name}`; \
                 unset the variable"
            )
        })
    }
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SavedContexts {
    pub current: Option<String>,
    pub contexts: BTreeMap<String, Context>,
}

/// The context for a command that has no `--endpoint` flag.
#[derive(PartialEq, Eq)]
pub enum Selection<'a> {
    Named(&'a str),
    Current,
    /// `REFRAIN_ENDPOINT` replaces the current context.
    Disabled,
}

impl<'a> Selection<'a> {
    /// Applies the precedence: a context name, then `REFRAIN_ENDPOINT`, then the current context.
    pub fn new(name: Option<&'a str>, has_endpoint: bool) -> Self {
        match name {
            Some(name) => Self::Named(name),
            None if has_endpoint => Self::Disabled,
            None => Self::Current,
        }
    }
}

/// Returns a context and its name. Without `name`, returns the current context, if there is one.
pub fn find(name: Option<&str>) -> Result<Option<(String, Context)>, CommandError> {
    let Some(path) = path() else {
        return name.map_or(Ok(None), |name| Err(unknown(name)));
    };
    let mut saved = SavedContexts::read(&path)?;
    let Some(name) = name.map(str::to_owned).or(saved.current.take()) else {
        return Ok(None);
    };
    let context = saved.contexts.remove_entry(&name);
    context.map(Some).ok_or_else(|| unknown(&name))
}

pub fn unknown(name: &str) -> CommandError {
    CommandError::usage(format!("context `{name}` does not exist"))
        .advise("run `refrain context list` to see the saved contexts")
}

/// Returns the path of the contexts file, or `None` if neither `XDG_CONFIG_HOME` nor `HOME` is set.
pub fn path() -> Option<PathBuf> {
    let env_var = |name| std::env::var_os(name).filter(|value| !value.is_empty());
    let config_dir = env_var("XDG_CONFIG_HOME")
        .map(PathBuf::from)
        .or_else(|| Some(PathBuf::from(env_var("HOME")?).join(".config")))?;
    Some(config_dir.join("refrain").join("contexts.json"))
}

impl SavedContexts {
    pub fn read(path: &Path) -> Result<Self, CommandError> {
        let text = match fs::read(path) {
            Ok(text) => text,
            // `exists` also returns false if the home directory is inaccessible. Treat that case
            // like a missing file.
            Err(_) if !path.exists() => return Ok(Self::default()),
            Err(error) => {
                return Err(CommandError::file("read", path)(error)
                    .advise("make the file readable or remove it"));
            }
        };
        serde_json::from_slice(&text).map_err(|error| {
            CommandError::usage(format!("{}: {error}", path.display()))
                .advise("fix the file or remove it")
        })
    }

    /// Applies `change` to the file. Concurrent updates run one after another.
    pub fn update(
        path: &Path,
        change: impl FnOnce(&mut Self) -> Result<(), CommandError>,
    ) -> Result<Self, CommandError> {
        let failed = |error: io::Error| {
            CommandError::other(format!("cannot write {}: {error}", path.display()))
        };
        let target = fs::canonicalize(path).unwrap_or_else(|_| path.to_owned());
        let lock = fs::create_dir_all(atomic_file::parent_dir(path))
            .and_then(|()| File::create(target.with_extension("lock")));
        let lock = lock.map_err(failed)?;
        lock.lock().map_err(failed)?;
        let mut saved = Self::read(path)?;
        change(&mut saved)?;
        let text = serde_json::to_vec_pretty(&saved).map_err(io::Error::from);
        text.and_then(|text| atomic_file::replace(path, &text)).map_err(failed)?;
        Ok(saved)
    }
}
