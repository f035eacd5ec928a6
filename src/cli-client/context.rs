//! `refrain context`: named connection settings for clusters.

use std::path::{Path, PathBuf};

use clap::Subcommand;
use refrain_base::redact;
use refrain_domain::Namespace;
use serde_json::json;

use super::{
    CommandError, CommandResult,
    client::ClientArgs,
    context_store::{Context, SavedContexts, Selection, path, unknown},
    output::{Output, warn},
    paint::Tone::Plain,
    token,
};

#[derive(Debug, Subcommand)]
pub enum ContextCommand {
    /// Save connection settings as a context and switch to it
    ///
    /// Saves the values of --endpoint, --token-file, --ca-file, --cert-file and --namespace.
    /// Without --endpoint, changes only the given settings of an existing context. With
    /// --endpoint, or with `REFRAIN_ENDPOINT` and none of these flags, replaces the whole context.
    Set {
        /// Name of the context
        name: String,
    },
    /// Switch to a saved context
    Use {
        /// Name of the context
        name: String,
    },
    /// List saved contexts, marking the current one with `*`
    List,
    /// Remove a saved context
    Remove {
        /// Name of the context
        name: String,
    },
}

impl ContextCommand {
    pub fn run(
        self,
        mut client: ClientArgs,
        output: &Output,
        on_command_line: impl Fn(&str) -> bool,
    ) -> CommandResult {
        let path = path().ok_or_else(|| {
            CommandError::other(
                "cannot locate the configuration directory; set HOME or XDG_CONFIG_HOME",
            )
        })?;
        let saved = match self {
            Self::List => SavedContexts::read(&path)?,
            Self::Set { name } => {
                // Invalid settings must not create the configuration directory.
                if !path.exists() {
                    Context::from_args(&client)?;
                }
                // A script that sets only environment variables replaces the context too.
                let flags = ["namespace", "token_file", "ca_file", "cert_file"];
                let has_flags = flags.into_iter().any(&on_command_line);
                let replaces =
                    on_command_line("endpoint") || !(client.endpoints().is_empty() || has_flags);
                let mut dropped = Vec::new();
                let saved = SavedContexts::update(&path, |saved| {
                    let old = saved.contexts.remove(&name);
                    if let Some(old) = old.as_ref().filter(|_| !replaces) {
                        // A leftover `REFRAIN_NAMESPACE` must not change the saved namespace.
                        if has_flags && !on_command_line("namespace") {
                            client.namespace = None;
                        }
                        client.inherit(old);
                        client.token_file =
                            client.token_file.take().or_else(|| old.token_file.clone());
                    }
                    let context = Context::from_args(&client)?;
                    dropped.extend(old.iter().flat_map(|old| old.dropped_by(&context)));
                    saved.contexts.insert(name.clone(), context);
                    saved.current = Some(name);
                    Ok(())
                })?;
                if !dropped.is_empty() {
                    let dropped = dropped.join(", ");
                    warn(output.format, &format!("replaced the context, and dropped {dropped}"));
                }
                let mut certificates = client.ca_file.iter().chain(&client.cert_file);
                let is_plaintext = |node: &&str| !node.starts_with("https://");
                if let Some(node) = client.endpoints().into_iter().find(is_plaintext)
                    && certificates.any(|file| !file.as_os_str().is_empty())
                {
                    let text = format!(
                        "{} does not use TLS, so the certificates are ignored; use https://",
                        redact::url(node)
                    );
                    warn(output.format, &text);
                }
                saved
            }
            Self::Use { name } => SavedContexts::update(&path, |saved| {
                saved.contexts.get(&name).ok_or_else(|| unknown(&name))?;
                saved.current = Some(name);
                Ok(())
            })?,
            Self::Remove { name } => SavedContexts::update(&path, |saved| {
                saved.contexts.remove(&name).ok_or_else(|| unknown(&name))?;
                saved.current.take_if(|current| *current == name);
                Ok(())
            })?,
        };
        if let Some(text) = override_warning(&saved) {
            warn(output.format, &text);
        }
        saved.show(output)
    }
}

/// Returns a warning if an environment variable overrides the current context or its namespace.
fn override_warning(saved: &SavedContexts) -> Option<String> {
    let current = saved.current.as_deref()?;
    let value = |name| std::env::var(name).ok().filter(|value| !value.is_empty());
    let name = value("REFRAIN_CONTEXT");
    let variable = match Selection::new(name.as_deref(), value("REFRAIN_ENDPOINT").is_some()) {
        Selection::Named(name) if name != current => format!("REFRAIN_CONTEXT={name}"),
        Selection::Disabled => "REFRAIN_ENDPOINT".to_owned(),
        Selection::Named(_) | Selection::Current => {
            return saved.contexts.get(current)?.namespace_warning(current);
        }
    };
    Some(format!("{variable} overrides the current context; unset it"))
}

impl Context {
    /// Returns the flags and values of the settings that `new` lacks.
    fn dropped_by(&self, new: &Self) -> Vec<String> {
        let settings = |context: &Self| {
            let text = |file: Option<&Path>| file.map(|path| path.display().to_string());
            [
                ("--token-file", text(context.token_file.as_deref())),
                ("--ca-file", text(context.ca_file.as_deref())),
                ("--cert-file", text(context.cert_file.as_deref())),
                ("--namespace", context.namespace.clone()),
            ]
        };
        let pairs = settings(self).into_iter().zip(settings(new));
        // Do not report an endpoint as dropped if it only gained a scheme.
        let nodes = self.endpoints.iter().filter(|&node| {
            let suffix = format!("://{node}");
            !new.endpoints.iter().any(|kept| kept == node || kept.ends_with(&suffix))
        });
        pairs
            .filter(|(_, (_, kept))| kept.is_none())
            .filter_map(|((flag, value), _)| Some(format!("{flag} {}", value?)))
            .chain(nodes.map(|node| format!("--endpoint {}", redact::url(node))))
            .collect()
    }

    /// Builds a context from the command's flags.
    fn from_args(client: &ClientArgs) -> Result<Self, CommandError> {
        if client.endpoints().is_empty() {
            return Err(CommandError::usage(
                "a new context requires a node address; specify one with --endpoint HOST:PORT",
            ));
        }
        let token_file = absolute_existing("token", client.token_file.as_deref())?;
        let ca_file = absolute_existing("CA", client.ca_file.as_deref())?;
        let cert_file = absolute_existing("certificate", client.cert_file.as_deref())?;
        // Reject the settings that would make every later command fail.
        client.builder_without_token()?.build()?;
        if let Some(file) = token_file.as_deref().filter(|file| file.is_file()) {
            token::find(Some(file))?;
        }
        if let Some(name) = client.namespace.as_deref().filter(|name| !name.is_empty()) {
            Namespace::parse(name).map_err(|error| CommandError::usage(error.to_string()))?;
        }
        Ok(Self {
            endpoints: client.endpoints().into_iter().map(str::to_owned).collect(),
            token_file,
            namespace: client.namespace.clone(),
            ca_file,
            cert_file,
        })
    }
}

/// Makes the path absolute, so that the context works from any directory. Fails if the file does
/// not exist.
fn absolute_existing(kind: &str, file: Option<&Path>) -> Result<Option<PathBuf>, CommandError> {
    let file = file.filter(|file| !file.as_os_str().is_empty());
    match file.filter(|file| !file.exists()) {
        Some(missing) => Err(CommandError::usage(format!(
            "{kind} file {} does not exist",
            redact::path(missing)
        ))),
        None => Ok(file.map(std::path::absolute).transpose()?),
    }
}

impl SavedContexts {
    fn show(&self, output: &Output) -> CommandResult {
        let contexts: Vec<_> = self.contexts.iter().collect();
        let is_current = |name| self.current.as_ref() == Some(name);
        let text = if contexts.is_empty() {
            "No saved contexts. Create one with `refrain context set NAME --endpoint HOST:PORT`."
                .to_owned()
        } else {
            output.paint.table(
                &contexts,
                [
                    ("", &|(name, _)| Plain.cell(if is_current(name) { "*" } else { "" })),
                    ("NAME", &|(name, _)| Plain.cell(name)),
                    ("ENDPOINTS", &|(_, context)| Plain.cell(context.endpoints.join(", "))),
                    ("NAMESPACE", &|(_, context)| {
                        Plain.cell(context.namespace.as_deref().unwrap_or(""))
                    }),
                    ("TOKEN FILE", &|(_, context)| {
                        let file = context.token_file.as_deref().unwrap_or(Path::new(""));
                        Plain.cell(file.display())
                    }),
                ],
            )
        };
        output.show(text, json!(self))
    }
}
