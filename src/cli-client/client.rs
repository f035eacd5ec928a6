//! Flags shared by all client commands.

use std::{fs, path::PathBuf, time::Duration};

use clap::{
    Args,
    builder::{OsStringValueParser, TypedValueParser},
};
use refrain_client::{Client, ClientBuilder};
use refrain_net::tls::Trust;
use zeroize::Zeroizing;

use super::{
    CommandError,
    context_store::{self, Context, Selection},
    output::{Format, print_warning, warn},
    time, token,
};

/// Default client address of a node.
const DEFAULT_ENDPOINT: &str = "http://127.0.0.1:7400";

/// How long to keep retrying when a node is not accepting connections. An explicit timeout
/// overrides this limit.
const CONNECT_RETRY_WINDOW: Duration = Duration::from_secs(1);

/// Returns a path parser that accepts empty values, so that an empty environment variable can be
/// treated as unset.
fn maybe_empty() -> impl TypedValueParser<Value = PathBuf> {
    OsStringValueParser::new().map(PathBuf::from)
}

/// Connection settings for the cluster.
#[derive(Debug, Clone, Args)]
#[command(next_help_heading = "Client options")]
pub struct ClientArgs {
    /// Address of a node [default: from the current context, or `http://127.0.0.1:7400`]
    ///
    /// Repeat the flag or separate addresses with commas to fail over between several nodes.
    #[arg(
        long,
        global = true,
        env = "REFRAIN_ENDPOINT",
        hide_env_values = true,
        value_delimiter = ',',
        value_name = "HOST:PORT"
    )]
    pub endpoint: Vec<String>,

    /// Use the endpoints, token and namespace of this context (see `refrain context set`)
    #[arg(long, global = true, env = "REFRAIN_CONTEXT", value_name = "NAME")]
    pub context: Option<String>,

    /// Path of the token file saved in the context. This token is sent only to the context's own
    /// endpoints.
    #[arg(skip)]
    pub context_token: Option<PathBuf>,

    /// Hint for connection errors that names the context in use, or the setting that disables it.
    #[arg(skip)]
    pub context_hint: Option<String>,

    /// Whether the command ignores the namespace, and so needs no warning about it.
    #[arg(skip)]
    pub is_cluster_wide: bool,

    /// Whether the command concerns the people of one namespace, and so must not guess it.
    #[arg(skip)]
    pub needs_namespace: bool,

    /// Whether to keep retrying connections until the request deadline. True if the user set a
    /// timeout explicitly.
    #[arg(skip)]
    pub patient: bool,

    /// Timeout for each request, such as 500ms, 5s or 2m; includes the time spent on retries
    #[arg(
        long,
        global = true,
        env = "REFRAIN_TIMEOUT",
        default_value = "5s",
        value_parser = time::parse_timeout,
        value_name = "TIME"
    )]
    pub timeout: Duration,

    /// Output format; with `json`, errors on standard error are also JSON
    #[arg(
        short,
        long,
        global = true,
        env = "REFRAIN_OUTPUT",
        default_value = "table",
        value_enum,
        value_name = "FORMAT"
    )]
    pub output: Format,

    /// File containing your access token, as an alternative to `REFRAIN_TOKEN`; must not be
    /// world-readable
    #[arg(long, global = true, value_name = "FILE")]
    pub token_file: Option<PathBuf>,

    /// PEM file of CA certificates for verifying `https://` nodes [default: system trust store]
    #[arg(
        long,
        global = true,
        env = "REFRAIN_CA_FILE",
        value_parser = maybe_empty(),
        value_name = "FILE"
    )]
    pub ca_file: Option<PathBuf>,

    /// PEM file containing a client certificate and its key, to authenticate without a token
    #[arg(
        long,
        global = true,
        env = "REFRAIN_CERT_FILE",
        hide_env_values = true,
        value_parser = maybe_empty(),
        value_name = "FILE"
    )]
    pub cert_file: Option<PathBuf>,

    /// Namespace (tenant) to use [default: `default`, unless only other namespaces are in use]
    #[arg(long, global = true, env = "REFRAIN_NAMESPACE", value_name = "NAME")]
    pub namespace: Option<String>,
}

impl ClientArgs {
    /// Fills in any settings that were not provided by a flag or environment variable. Each value
    /// comes from the current context (a saved connection profile), or from the defaults if the
    /// context has no value. The `on_command_line` callback returns whether a given flag was passed
    /// explicitly.
    pub fn resolve(&mut self, on_command_line: impl Fn(&str) -> bool) -> Result<(), CommandError> {
        if on_command_line("endpoint") && on_command_line("context") {
            return Err(CommandError::usage("--endpoint and --context cannot be used together"));
        }
        // Treat an empty environment variable as unset.
        let empty = |name| std::env::var_os(name).is_some_and(|value| value.is_empty());
        if empty("REFRAIN_ENDPOINT") && self.endpoints().is_empty() {
            self.endpoint.clear();
        }
        let name = self.context.as_deref().filter(|name| !name.is_empty());
        // Use the access token from the saved context only if the endpoints also come from that
        // context. Otherwise, the token could be sent to a different cluster.
        let disabled_by = if on_command_line("endpoint") {
            Some("--endpoint")
        } else {
            let selection = Selection::new(name, !self.endpoint.is_empty());
            (selection == Selection::Disabled).then_some("REFRAIN_ENDPOINT")
        };
        let is_explicit = name.is_some() && on_command_line("context");
        let has_own_certificate = self.has_certificate_file();
        let found = context_store::find(name);
        if let Some(setting) = disabled_by {
            // The context is not needed, so an unreadable file is not an error.
            if let Ok(Some((name, context))) = found {
                let ignored = format!("context `{name}` is ignored because {setting} is set");
                if !self.is_cluster_wide
                    && self.namespace.as_ref().is_none_or(String::is_empty)
                    && let Some(saved) = context.namespace
                    && !matches!(&*saved, "" | "default")
                {
                    let text = format!("{ignored}; to use its namespace, pass --namespace {saved}");
                    warn(self.output, &text);
                }
                self.context_hint = Some(format!(
                    "{ignored}; to use its nodes, credentials and CA file, pass --context {name} \
                     instead"
                ));
            }
        } else if let Some((name, context)) = found? {
            if !on_command_line("context")
                && self.token_file.is_none()
                && let Some(file) = &context.token_file
                && matches!(token::find(None), Ok(Some(_)))
            {
                let text = format!(
                    "REFRAIN_TOKEN is ignored because context `{name}` has the token file {}; to \
                     use another token, pass --token-file",
                    file.display()
                );
                warn(self.output, &text);
            }
            if is_explicit {
                self.prefer_context(&name, &context, on_command_line("namespace"))?;
            } else if !self.is_cluster_wide
                && !on_command_line("namespace")
                && let Some(text) = context.namespace_warning(&name)
            {
                warn(self.output, &text);
            }
            self.inherit(&context);
            self.context_token = context.token_file;
            self.context_hint = Some(format!("using context `{name}`; see `refrain context list`"));
        }
        if self.endpoint.is_empty() {
            self.endpoint.push(DEFAULT_ENDPOINT.to_owned());
        }
        if self.token_file.is_none() && self.has_certificate_file() {
            // A token and a certificate from the same source are meant to be used together.
            let advice = match self.context_token {
                Some(_) => has_own_certificate.then_some("save it in a context without a token"),
                None if has_own_certificate && !on_command_line("cert_file") => None,
                None => matches!(token::find(None), Ok(Some(_))).then_some("unset REFRAIN_TOKEN"),
            };
            if let Some(advice) = advice {
                let text = format!(
                    "an access token takes precedence over the client certificate; to \
                     authenticate with the certificate, {advice}"
                );
                warn(self.output, &text);
            }
        }
        self.resolve_timeout(on_command_line);
        Ok(())
    }

    /// Gives `--context` precedence over the variables that select where requests go.
    ///
    /// A context without a namespace may mean `default` or the whole cluster, so it cannot
    /// be combined with a variable that names another namespace.
    fn prefer_context(
        &mut self,
        name: &str,
        context: &Context,
        has_namespace_flag: bool,
    ) -> Result<(), CommandError> {
        if !self.endpoint.is_empty() && self.endpoint != context.endpoints {
            warn(self.output, &format!("REFRAIN_ENDPOINT is ignored because of --context {name}"));
        }
        let variable = self.namespace.clone().unwrap_or_default();
        if has_namespace_flag || variable.is_empty() {
            return Ok(());
        }
        if let Some(saved) = context.namespace.as_ref().filter(|saved| !saved.is_empty()) {
            if *saved != variable && !self.is_cluster_wide {
                let text = format!(
                    "REFRAIN_NAMESPACE={variable} is ignored because --context {name} selects the \
                     namespace `{saved}`"
                );
                warn(self.output, &text);
            }
            self.namespace = Some(saved.clone());
        } else if variable != "default" && !self.is_cluster_wide {
            return Err(CommandError::usage(format!(
                "REFRAIN_NAMESPACE={variable} conflicts with --context {name}, which has no \
                 namespace; pass --namespace {variable} or --namespace default"
            )));
        }
        Ok(())
    }

    fn has_certificate_file(&self) -> bool {
        self.cert_file.as_ref().is_some_and(|file| !file.as_os_str().is_empty())
    }

    /// Returns the context's namespace for a warning, even if the context is not in use.
    pub fn saved_namespace(&self) -> Option<String> {
        let name = self.context.as_deref().filter(|name| !name.is_empty());
        let (_, context) = context_store::find(name).ok()??;
        context.namespace
    }

    /// Records whether the user set a timeout.
    pub fn resolve_timeout(&mut self, on_command_line: impl Fn(&str) -> bool) {
        self.patient = on_command_line("timeout") || std::env::var_os("REFRAIN_TIMEOUT").is_some();
    }

    /// Takes the context's endpoints, and its namespace and certificates unless they are set.
    pub(super) fn inherit(&mut self, context: &Context) {
        self.endpoint.clone_from(&context.endpoints);
        if self.namespace.as_ref().is_none_or(String::is_empty) {
            self.namespace.clone_from(&context.namespace);
        }
        for (given, saved) in
            [(&mut self.ca_file, &context.ca_file), (&mut self.cert_file, &context.cert_file)]
        {
            if given.as_ref().is_none_or(|path| path.as_os_str().is_empty()) {
                given.clone_from(saved);
            }
        }
    }

    pub fn endpoints(&self) -> Vec<&str> {
        let non_empty = self.endpoint.iter().filter(|endpoint| !endpoint.trim().is_empty());
        non_empty.map(String::as_str).collect()
    }

    /// Loads the access token from `--token-file`, the context or the environment, in that order of
    /// precedence.
    pub fn token(&self) -> Result<Option<Zeroizing<String>>, CommandError> {
        let file = self.token_file.as_deref();
        token::find(file.or(self.context_token.as_deref()))
    }

    /// Loads the trusted CA certificates and the client certificate for TLS connections.
    pub fn trust(&self) -> Result<Trust, CommandError> {
        let non_empty =
            |file: &Option<PathBuf>| file.clone().filter(|path| !path.as_os_str().is_empty());
        let read = |file: &PathBuf| fs::read(file).map_err(CommandError::file("read", file));
        let identity = non_empty(&self.cert_file)
            .map(|file| fs::read(&file).map_err(CommandError::secret_file("certificate", &file)))
            .transpose()?;
        Ok(Trust {
            authorities: non_empty(&self.ca_file).as_ref().map_or(Ok(Vec::new()), read)?,
            // The certificate chain and the private key are in the same PEM file.
            identity: identity.map(|pem| (pem.clone(), pem)),
        })
    }

    /// Like [`Self::builder`], but rereads the token file. Long-running commands need this because
    /// Kubernetes rotates tokens by replacing the file.
    pub fn long_lived_builder(&self) -> Result<ClientBuilder, CommandError> {
        let builder = self.builder()?;
        Ok(
            match self
                .token_file
                .as_ref()
                .or(self.context_token.as_ref())
                .filter(|path| path.is_file())
            {
                Some(file) => builder.bearer_file(file),
                None => builder,
            },
        )
    }

    /// Returns a client builder configured from these flags.
    pub fn builder(&self) -> Result<ClientBuilder, CommandError> {
        let builder = self.builder_without_token()?;
        Ok(match self.token()? {
            Some(token) => builder.bearer(token),
            None => builder,
        })
    }

    pub fn builder_without_token(&self) -> Result<ClientBuilder, CommandError> {
        let Trust { authorities, identity } = self.trust()?;
        let format = self.output;
        let mut builder = Client::builder()
            .on_warning(move |warning| print_warning(format, warning))
            .endpoints(self.endpoints())
            .deadline(self.timeout)
            .connect_timeout(self.timeout.min(Duration::from_secs(2)))
            .authorities(authorities)
            .implicit_namespace(
                self.needs_namespace && self.namespace.as_ref().is_none_or(String::is_empty),
            )
            .namespace(self.namespace.clone().unwrap_or_default());
        if let Some((chain, key)) = identity {
            builder = builder.certificate(chain, key);
        }
        if !self.patient {
            builder = builder.connect_patience(CONNECT_RETRY_WINDOW);
        }
        Ok(builder)
    }

    /// Returns whether calls carry an access token or a client certificate.
    pub fn has_credentials(&self) -> bool {
        let has_certificate = self.trust().is_ok_and(|trust| trust.identity.is_some());
        has_certificate || matches!(self.token(), Ok(Some(_)))
    }
}
