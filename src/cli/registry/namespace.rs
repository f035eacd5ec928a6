//! `refrain namespace`: manages namespaces (tenants) and their settings.

use std::time::Duration;

use clap::{Args, Subcommand};
use refrain_cli_client::{
    Bold, CommandError, CommandResult, Plain, ProposeArgs, RequestArgs, Session, group_digits,
    json, non_empty_or,
};
use refrain_formats::labels;
use refrain_proto::v1::{
    ConfigureNamespaceRequest, NamespaceChange, NamespaceSettings, RemoveNamespaceRequest,
    pending_change::Change,
};

use super::identifier_types;

const SPREADING_POLLS: u32 = 50;
const SPREADING_POLL_INTERVAL: Duration = Duration::from_millis(200);

#[derive(Debug, Subcommand)]
pub enum NamespaceCommand {
    /// List namespaces and their settings
    List,
    /// Add a namespace
    Add {
        /// Name of the namespace
        name: String,
    },
    /// Remove an unused namespace
    ///
    /// Fails if the namespace is still referenced.
    Remove {
        /// Name of the namespace
        name: String,

        #[command(flatten)]
        request: RequestArgs,
    },
    /// Change the settings of a namespace
    ///
    /// Settings that are not specified keep their current values.
    Configure(Box<ConfigureArgs>),
}

#[derive(Debug, Args)]
pub struct ConfigureArgs {
    /// Name of the namespace
    name: String,

    /// Purpose to opt a person out of when their browser sends the Global Privacy Control signal
    ///
    /// Repeat the flag to specify up to 16 purposes. The specified purposes replace the current
    /// list.
    #[arg(long, value_name = "PURPOSE")]
    gpc_purpose: Vec<String>,

    /// Comma-separated identifier types that make one person when they are linked, or `none`
    ///
    /// Phone numbers are only attached to their users, as are custom types that are not listed. A
    /// built-in type that is not listed is not linked, except as set by --devices-inherit.
    #[arg(long, value_name = "TYPES", value_delimiter = ',')]
    linked_types: Vec<String>,

    /// Comma-separated identifier types that checks and opt-ins may use, or `any`
    ///
    /// Replaces the current list. Opt-outs with other types are still recorded, with a warning.
    #[arg(long, value_name = "TYPES", value_delimiter = ',')]
    identifier_types: Vec<String>,

    /// Comma-separated other names for identifier types, such as `account_id=account`, or `none`
    ///
    /// Replaces the current list. A check with either name finds the opt-outs under both. Removing
    /// an alias requires --propose.
    #[arg(long, value_name = "ALIAS=TYPE", value_delimiter = ',')]
    type_aliases: Vec<String>,

    /// Comma-separated identifier types that stand for groups of people, such as `workspace`, or
    /// `none`
    ///
    /// A group's opt-out denies every check that names the group. Replaces the current list. Every
    /// change requires --propose.
    #[arg(long, value_name = "TYPES", value_delimiter = ',')]
    group_types: Vec<String>,

    /// Number of days after an opt-out before a person may be asked to opt in again
    #[arg(long, value_name = "DAYS")]
    ask_again_after: Option<u32>,

    /// Parent namespace, whose opt-outs also apply to this namespace, or `-` for none
    #[arg(long, value_name = "NAMESPACE", default_value = "", allow_hyphen_values = true)]
    parent: String,

    /// Country (such as US) to assume for phone numbers that have no country code
    #[arg(long, value_name = "COUNTRY", default_value = "")]
    phone_country: String,

    /// Comma-separated purposes whose opt-outs apply in this parent and all of its children,
    /// wherever they arrive, or `none`
    ///
    /// Replaces the current list. A new family starts with the parent's GPC purposes. Removing a
    /// purpose requires --propose.
    #[arg(long, value_name = "PURPOSES", value_delimiter = ',')]
    family_purposes: Vec<String>,

    /// Whether a device inherits the opt-outs of the GPC purposes from the people with whom a write
    /// has named it
    ///
    /// A new namespace starts with `true`. Turning it off requires --propose.
    #[arg(long, value_name = "BOOL")]
    devices_inherit: Option<bool>,

    #[command(flatten)]
    change: ProposeArgs,
}

impl NamespaceCommand {
    pub async fn run(self, session: &Session) -> CommandResult {
        match self {
            Self::List => list(session).await,
            Self::Add { name } => {
                let response = session.client.add_namespace(&name).await?;
                let outcome = if response.changed { "added" } else { "already exists" };
                let revision = group_digits(response.revision);
                session
                    .output
                    .show(format!("{name} {outcome}, revision {revision}"), json(&response))
            }
            Self::Remove { name, request } => {
                let request = RemoveNamespaceRequest {
                    request_id: request.id(session),
                    namespace: name.clone(),
                };
                let response = session.client.remove_namespace(request).await?;
                let revision = group_digits(response.revision);
                let text = format!("{name} removed, revision {revision}");
                session.output.show(text, json(&response))
            }
            Self::Configure(args) => args.run(session).await,
        }
    }
}

async fn list(session: &Session) -> CommandResult {
    let response = session.client.namespaces().await?;
    let settings: Vec<_> = response.namespaces.iter().zip(&response.settings).collect();
    let mut json = json(&response);
    for (index, (name, _)) in settings.iter().enumerate() {
        json["settings"][index]["namespace"] = name.as_str().into();
    }
    let table = session.output.paint.table(
        &settings,
        [
            ("NAMESPACE", &|(name, _)| Bold.cell(name)),
            ("GPC PURPOSES", &|(_, settings)| Plain.cell(settings.gpc_purposes.join(" "))),
            ("LINKED TYPES", &|(_, settings)| Plain.cell(settings.linked_types.join(" "))),
            ("ASK AGAIN AFTER", &|(_, settings)| {
                Plain.cell(format!("{} days", settings.ask_again_after_days()))
            }),
            ("PARENT", &|(_, settings)| Plain.cell(non_empty_or(&settings.parent, "none"))),
            ("PHONE COUNTRY", &|(_, settings)| {
                Plain.cell(non_empty_or(&settings.phone_country, "none"))
            }),
            ("IDENTIFIER TYPES", &|(_, settings)| {
                Plain.cell(non_empty_or(&settings.identifier_types.join(" "), "any"))
            }),
            ("TYPE ALIASES", &|(_, settings)| {
                Plain.cell(non_empty_or(&settings.type_aliases.join(" "), "none"))
            }),
            ("GROUP TYPES", &|(_, settings)| {
                Plain.cell(non_empty_or(&settings.group_types.join(" "), "none"))
            }),
            ("FAMILY PURPOSES", &|(_, settings)| {
                Plain.cell(non_empty_or(&settings.family_purposes.join(" "), "none"))
            }),
            ("DEVICES INHERIT", &|(_, settings)| {
                Plain.cell(if settings.devices_inherit() { "yes" } else { "no" })
            }),
        ],
    );
    session.output.show(table, json)
}

/// Returns a warning for each child with unshared links or opt-outs, or only for the given one.
pub fn unshared_links(
    only: Option<&str>,
    counted: Result<refrain_proto::v1::CountUnsharedLinksResponse, refrain_client::Error>,
) -> Vec<String> {
    let (mut children, mut opted_out) = match counted {
        Ok(response) => (response.children, response.children_with_unshared_opt_outs),
        Err(error) => return vec![format!("cannot count unshared links: {}", error.message())],
    };
    children.retain(|child| only.is_none_or(|only| only == child.namespace));
    let warnings = children.iter().map(|child| {
        format!(
            "namespace {0} has {1} that it has not shared with its parent, so opt-outs in related \
             namespaces can miss those people: export its customers and run `refrain identifiers \
             link --namespace {0} --file FILE --column account=COLUMN`; if the links were made in \
             the parent, resend them in the parent",
            child.namespace,
            labels::pluralize(child.identifiers, "linked identifier")
        )
    });
    opted_out.retain(|child| only.is_none_or(|only| only == child));
    let missed = opted_out.iter().map(|child| {
        format!(
            "namespace {child} has opt-outs of the family purposes that do not count in its \
             related namespaces yet: import its lists again with `refrain import --namespace \
             {child}`, and send its customers with `refrain identifiers link --namespace {child} \
             --file FILE`"
        )
    });
    warnings.chain(missed).collect()
}

const RESEND_LINKS: &str = "note: this setting applies to the existing links, but adds none; to \
    send links that were not stored before, run `refrain identifiers link --file`";

/// Waits briefly for the scan that follows a change of settings, and returns whether it has ended.
async fn await_spreading(session: &Session) -> bool {
    for _ in 0..SPREADING_POLLS {
        match session.client.namespaces().await {
            Ok(listed) if listed.spreading => tokio::time::sleep(SPREADING_POLL_INTERVAL).await,
            result => return result.is_ok(),
        }
    }
    false
}

impl ConfigureArgs {
    async fn run(self, session: &Session) -> CommandResult {
        let namespace = self.name.clone();
        let settings = NamespaceSettings {
            gpc_purposes: self.gpc_purpose,
            linked_types: self.linked_types,
            ask_again_after_days: self.ask_again_after,
            parent: self.parent,
            phone_country: self.phone_country,
            identifier_types: self.identifier_types,
            type_aliases: self.type_aliases,
            group_types: self.group_types,
            family_purposes: self.family_purposes,
            devices_inherit: self.devices_inherit,
        };
        let summary = labels::settings(&settings);
        if summary.is_empty() {
            let message = "nothing to change; specify --gpc-purpose, --linked-types, \
                 --identifier-types, --type-aliases, --group-types, --ask-again-after, --parent, \
                 --phone-country, --family-purposes or --devices-inherit";
            return Err(CommandError::usage(message));
        }
        session.client.require_level_19(&namespace).await?;
        if let Some(text) = identifier_types::omitted(&session.client, &namespace, &settings).await
        {
            session.output.note(format_args!("warning: {text}"));
        }
        let sets_parent = !["", "-"].contains(&&*settings.parent);
        let affects_links = !settings.linked_types.is_empty()
            || !settings.phone_country.is_empty()
            || settings.devices_inherit == Some(true);
        let sets_family = !settings.family_purposes.is_empty();
        let sets_aliases = settings.type_aliases.iter().any(|one| one != "none");
        let settings = Some(settings);
        if self.change.propose {
            if affects_links {
                session.output.note(RESEND_LINKS);
            }
            let change = NamespaceChange { namespace, settings };
            return self.change.propose(Change::Settings(change), session).await;
        }
        let request = ConfigureNamespaceRequest {
            request_id: self.change.request.id(session),
            namespace,
            settings,
        };
        let response = session.client.configure_namespace(request).await?;
        if sets_parent {
            session.output.note(
                "note: an account ID must mean the same person in all related namespaces; if their \
                 IDs overlap, send them with a prefix",
            );
            for text in unshared_links(Some(&self.name), session.client.unshared_links().await) {
                session.output.note(format_args!("warning: {text}"));
            }
        }
        if sets_aliases && response.changed {
            session.output.note(format_args!(
                "note: earlier opt-outs under an alias match only the value as it was sent, and \
                 reach linked identifiers only after `refrain identifiers link`; to cover both, \
                 import those people again; `refrain doctor` fails while links can miss them"
            ));
        }
        if affects_links && response.changed {
            session.output.note(RESEND_LINKS);
        }
        if sets_family && !await_spreading(session).await {
            session.output.note(
                "note: checks follow the change at once, and watchers after a background scan; \
                 `refrain doctor` reports the scan until it ends",
            );
        }
        let outcome = if response.changed { "" } else { " (unchanged)" };
        let (name, revision) = (&self.name, group_digits(response.revision));
        let text = format!("namespace {name}{outcome}: {summary}, revision {revision}");
        session.output.show(text, json(&response))
    }
}
