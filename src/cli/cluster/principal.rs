//! `refrain principal`: generates an access token and the matching node configuration.

use std::{
    fs::OpenOptions,
    io::{Read as _, Write as _},
    path::{Path, PathBuf},
};

use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use clap::Subcommand;
use refrain_auth::{Permission, PrincipalEntry, Principals, TokenHash};
use refrain_base::clock::{Entropy as _, SystemEntropy};
use refrain_cli_client::{CommandError, CommandResult, Output, exit};
use refrain_config::Config;
use refrain_domain::{Namespace, Principal, ServiceName};
use serde_json::json;
use zeroize::Zeroizing;

/// Shorthand for all permissions.
const ALL: &str = "all";

#[derive(Debug, Subcommand)]
pub enum PrincipalCommand {
    /// Generate an access token for a new principal
    ///
    /// Prints the token to standard output and a configuration snippet for the nodes to standard
    /// error. The snippet contains only the token's hash.
    New {
        /// Name of the principal, which is recorded with every change that the principal makes
        name: String,

        /// Permissions to grant, such as `check,opt_out` or `all`; they apply to all purposes, and
        /// to all namespaces unless you pass `--namespace`
        #[arg(
            long,
            value_delimiter = ',',
            default_value = "check",
            value_parser = permission,
            value_name = "PERMISSION"
        )]
        permissions: Vec<&'static str>,

        /// Append the snippet to this configuration file, creating the file if needed; fails
        /// without changing the file if a node would reject the result
        #[arg(long, value_name = "FILE")]
        config: Option<PathBuf>,
    },
}

impl PrincipalCommand {
    pub fn run(self, namespace: Option<&str>, output: &Output) -> CommandResult {
        let Self::New { name, permissions, config } = self;
        let principal =
            Principal::parse(&name).map_err(|error| CommandError::usage(error.to_string()))?;
        let namespace = namespace.map(Namespace::parse).transpose();
        let namespace = namespace.map_err(|error| CommandError::usage(error.to_string()))?;
        let token = generate_token();
        let hash = TokenHash::of(token.as_bytes());
        // Validate the entry in the same way that a node does when loading its configuration.
        let entry = PrincipalEntry::new(principal, vec![hash], Vec::new());
        let accepted = Principals::default().add(entry);
        accepted.map_err(|error| CommandError::usage(error.to_string()))?;

        let lines = configuration(&name, hash, &permissions, namespace.as_ref());
        if let Some(file) = &config {
            append(file, &format!("\n{lines}\n"))?;
        }
        let json = json!({
            "name": name,
            "token": token.as_str(),
            "token_sha256": hash.to_hex(),
            "configuration": lines,
        });
        output.show(token.as_str(), json)?;
        match config {
            Some(file) => output.note(format_args!(
                "\nKeep the printed token; it will not be shown again. The token's hash was added \
                 to {}. Copy the lines added to that file into the configuration of every other \
                 node.",
                file.display()
            )),
            None => output.note(format_args!(
                "\n\
                 Keep the printed token; it will not be shown again. Add these lines to every node's \
                 configuration:\n\n\
                 {lines}"
            )),
        }
        Ok(exit::OK)
    }
}

/// Appends `lines` to a configuration file if a node would accept the result.
///
/// The file is not replaced by a new one, which would lose its owner and detach a bind mount.
fn append(path: &Path, lines: &str) -> Result<(), CommandError> {
    let unwritable = CommandError::file("write", path);
    let mut options = OpenOptions::new();
    let mut file = options.read(true).append(true).create(true).open(path).map_err(&unwritable)?;
    if !file.metadata().map_err(&unwritable)?.is_file() {
        return file.write_all(lines.as_bytes()).map_err(unwritable);
    }
    // Concurrent commands must not both add the same name.
    file.lock().map_err(&unwritable)?;
    let mut text = String::new();
    let size = file.read_to_string(&mut text).map_err(CommandError::file("read", path))?;
    Config::check_file(path, &(text + lines)).map_err(|error| {
        CommandError::usage(format!(
            "{} was not changed, because a node would reject the result:\n{error}",
            path.display()
        ))
    })?;
    let written = file.write_all(lines.as_bytes()).and_then(|()| file.sync_all());
    if written.is_err() {
        file.set_len(size as u64).map_err(&unwritable)?;
    }
    written.map_err(unwritable)
}

/// Generates a 256-bit random token, encoded as URL-safe Base64.
fn generate_token() -> Zeroizing<String> {
    let mut bytes = Zeroizing::new([0; 32]);
    SystemEntropy.fill(&mut *bytes);
    Zeroizing::new(URL_SAFE_NO_PAD.encode(*bytes))
}

fn permission(name: &str) -> Result<&'static str, String> {
    let known = Permission::ALL.map(Permission::name);
    let found = known.into_iter().chain([ALL]).find(|candidate| *candidate == name);
    found.ok_or_else(|| format!("expected one of: {ALL}, {}", known.join(", ")))
}

/// Builds the TOML snippet for the principal, including an example grant.
fn configuration(
    name: &str,
    hash: TokenHash,
    permissions: &[&str],
    namespace: Option<&Namespace>,
) -> String {
    let permissions = if permissions.contains(&ALL) {
        Permission::ALL.map(Permission::name).to_vec()
    } else {
        permissions.to_vec()
    };
    let permissions = permissions.join("\", \"");
    // Names are printable ASCII, so only backslashes and quotes need escaping.
    let escaped = name.replace('\\', "\\\\").replace('"', "\\\"");
    let hash = hash.to_hex();
    // Default the service name to the principal's name, because the two are usually the same.
    let services = ServiceName::parse(name)
        .map_or("# services = [\"mailer\"]".to_owned(), |name| format!("services = [\"{name}\"]"));
    let namespaces = namespace.map_or("# namespaces = [\"default\"]".to_owned(), |namespace| {
        format!("namespaces = [\"{namespace}\"]")
    });
    format!(
        "[[principal]]\n\
         name = \"{escaped}\"\n\
         token_sha256 = \"{hash}\"\n\
         {services}    # services that this principal may act as; determines which overrides \
         apply\n\n\
         [[principal.grant]]\n\
         permissions = [\"{permissions}\"]\n\
         {namespaces}    # omit for all namespaces\n\
         # purposes = [\"marketing\"]    # includes descendants; omit for all purposes"
    )
}
