//! `refrain purpose`: manages purposes and their decision rules.

use clap::{Args, Subcommand};
use refrain_api::convert;
use refrain_cli_client::{
    Bad, Bold, CommandError, CommandResult, Dim, Paint, Plain, ProposeArgs, RequestArgs, Session,
    group_digits, json, warn,
};
use refrain_formats::labels::{
    PurposeWarnings, describe_default, purpose_annotations, purpose_warnings,
};
use refrain_proto::v1::{
    ListPurposesResponse, Purpose, PutPurposeRequest, RegionalDefault, RemovePurposeRequest,
    RenamePurposeRequest, Sibling, pending_change::Change,
};

#[derive(Debug, Subcommand)]
pub enum PurposeCommand {
    /// List purposes
    List,
    /// Add or update a purpose
    ///
    /// A change that can turn a DENY into an ALLOW requires --propose.
    Put(PutArgs),
    /// Rename a purpose
    ///
    /// The old name remains valid as an alias.
    Rename {
        /// Current name of the purpose
        name: String,

        /// New name; only the last dot-separated segment may differ from the current name
        new_name: String,

        #[command(flatten)]
        request: RequestArgs,
    },
    /// Remove an unused purpose
    ///
    /// Fails if the purpose is still referenced.
    Remove {
        /// Name of the purpose
        name: String,

        #[command(flatten)]
        request: RequestArgs,
    },
}

#[derive(Debug, Args)]
pub struct PutArgs {
    /// Name of the purpose, such as marketing.push; its parent purpose must exist
    name: String,

    /// Description of the purpose [default: unchanged]
    #[arg(long, value_name = "TEXT")]
    description: Option<String>,

    /// Deny this purpose by default, when a person has no recorded preference
    ///
    /// Pass --default-deny=false to allow the purpose by default. With this flag, the purpose stops
    /// following its parent and keeps its current regional defaults. Without it, an existing
    /// purpose is unchanged and a new child follows its parent. A new top-level purpose requires
    /// the flag.
    #[arg(
        long,
        value_name = "BOOL",
        num_args = 0..=1,
        require_equals = true,
        default_missing_value = "true"
    )]
    default_deny: Option<bool>,

    /// Remove the purpose's own defaults, so that it follows its parent outside the regions of
    /// --default-in
    #[arg(long, conflicts_with_all = ["default_deny", "essential"])]
    follow_parent: bool,

    /// Mark the purpose as essential, so that people cannot opt out of it [default: unchanged]
    #[arg(
        long,
        value_name = "BOOL",
        num_args = 0..=1,
        require_equals = true,
        default_missing_value = "true"
    )]
    essential: Option<bool>,

    /// Comma-separated purposes whose opt-outs also apply to this purpose, or '' for none [default:
    /// unchanged]
    #[arg(long, value_name = "PURPOSES", value_delimiter = ',')]
    also_denied_by: Option<Vec<String>>,

    /// Regional default, as REGION=deny or REGION=allow, such as EU=deny; may be repeated [default:
    /// unchanged]
    #[arg(long, value_name = "REGION=DEFAULT", value_parser = parse_regional_default)]
    default_in: Vec<RegionalDefault>,

    /// Version of the consent text; consents to other versions do not count [default: unchanged]
    #[arg(long, value_name = "VERSION")]
    consent_text: Option<String>,

    /// Type of the identifier that receives the message, such as `email`, or `none` [default:
    /// unchanged]
    ///
    /// Its consent also counts for the other identifiers in a check. Setting a type requires
    /// --propose.
    #[arg(long, value_name = "TYPE", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    deciding_type: Option<String>,

    /// Skip the confirmation prompt; warnings are still printed
    ///
    /// The prompt appears on a terminal if the change invalidates consents, if stricter defaults
    /// leave descendants allowed, or if a new purpose is allowed for people who opted out of its
    /// siblings.
    #[arg(long, short)]
    yes: bool,

    #[command(flatten)]
    change: ProposeArgs,
}

impl PurposeCommand {
    /// Rejects `--namespace` for a change, which would affect the other namespaces too.
    pub fn reject_namespace(&self) -> Result<(), CommandError> {
        if matches!(self, Self::List) {
            return Ok(());
        }
        Err(CommandError::usage(
            "all namespaces share the same purposes, so --namespace cannot limit this change; \
             nothing was changed",
        )
        .advise(
            "omit --namespace to change every namespace, or add a purpose that only this one uses",
        ))
    }

    pub async fn run(self, session: &Session) -> CommandResult {
        let registry = session.client.purposes().await?;
        match self {
            Self::List => list(&registry, session),
            Self::Put(args) => args.run(registry.purposes, session).await,
            Self::Rename { name, new_name, request } => {
                let request = RenamePurposeRequest {
                    request_id: request.id(session),
                    purpose: name.clone(),
                    new_name: new_name.clone(),
                };
                let response = session.client.rename_purpose(request).await?;
                let outcome =
                    if response.changed { "renamed to" } else { "was already renamed to" };
                let revision = group_digits(response.revision);
                let text = format!("{name} {outcome} {new_name}, revision {revision}");
                session.output.show(text, json(&response))
            }
            Self::Remove { name, request } => {
                let request =
                    RemovePurposeRequest { request_id: request.id(session), purpose: name.clone() };
                let response = session.client.remove_purpose(request).await?;
                let revision = group_digits(response.revision);
                let text = format!("{name} removed, revision {revision}");
                session.output.show(text, json(&response))
            }
        }
    }
}

fn list(registry: &ListPurposesResponse, session: &Session) -> CommandResult {
    let floor = |version: u32| match version {
        0 => "none".to_owned(),
        version => version.to_string(),
    };
    let paint = session.output.paint;
    let table = paint.table(
        &registry.purposes,
        [
            ("PURPOSE", &|purpose| Bold.cell(&purpose.name)),
            ("DEFAULT", &|purpose| Plain.cell(describe_default(purpose))),
            ("SCHEMA", &|purpose| Plain.cell(purpose.schema_version)),
            ("FLOOR", &|purpose| Plain.cell(floor(purpose.schema_floor))),
            ("DESCRIPTION", &|purpose| {
                Plain.cell(purpose.description.clone() + &purpose_annotations(purpose))
            }),
        ],
    );
    let (version, floor) = (registry.schema_version, floor(registry.schema_floor));
    let version = paint.text(Dim, format!("schema version {version}, floor {floor}"));
    session.output.show(format!("{table}\n\n{version}"), json(registry))
}

impl PutArgs {
    async fn run(self, purposes: Vec<Purpose>, session: &Session) -> CommandResult {
        // `PutPurpose` replaces the whole purpose, so copy the existing value of every field that
        // no flag sets.
        let matches_name = |purpose: &&Purpose| {
            purpose.name == self.name || purpose.former_names.contains(&self.name)
        };
        let current = purposes.iter().find(matches_name);
        let existing = current.cloned().unwrap_or_default();
        let also_denied_by = self.also_denied_by.map(|mut names| {
            names.retain(|name| !name.is_empty());
            names
        });
        if also_denied_by.as_ref().is_some_and(Vec::is_empty)
            && !existing.also_denied_by.is_empty()
            && !self.change.propose
        {
            return Err(CommandError::usage(
                "this change would allow processing that is currently denied, so it requires \
                 two-person approval; use --propose to submit the change for approval",
            ));
        }
        let essential = self.essential.unwrap_or(existing.essential);
        // A request without `default_deny` follows the parent, and lists only the own regions. The
        // node rejects it if there is no default to follow.
        let has_own = !self.follow_parent && !existing.follows_parent() && !existing.essential;
        let default_deny = self.default_deny.or(existing.default_deny.filter(|_| has_own));
        let mut regions = existing.regions.clone();
        regions
            .retain(|old| default_deny.is_some() || !self.follow_parent && !existing.inherits(old));
        regions.retain(|old| !self.default_in.iter().any(|new| new.region == old.region));
        regions.extend(self.default_in);
        let purpose = Purpose {
            name: self.name,
            description: self.description.unwrap_or(existing.description),
            default_deny,
            essential,
            also_denied_by: match also_denied_by {
                Some(others) => others,
                // An essential purpose cannot be denied.
                None if essential => Vec::new(),
                None => existing.also_denied_by,
            },
            regions: if essential { Vec::new() } else { regions },
            consent_text: match self.consent_text {
                Some(text) => text,
                None if essential => String::new(),
                None => existing.consent_text,
            },
            deciding_type: match self.deciding_type {
                Some(name) => name,
                None if essential => String::new(),
                None => existing.deciding_type,
            },
            ..Default::default()
        };
        if let Some(current) = current {
            confirm_update(current, &purpose, &purposes, self.yes, session)?;
        } else if effective(&purpose, &purposes).is_some_and(|new| is_allowed_somewhere(&new)) {
            confirm_sibling_opt_outs(&purpose, self.yes, session).await?;
        }
        if self.change.propose {
            return self.change.propose(Change::Purpose(purpose), session).await;
        }
        let request = PutPurposeRequest {
            request_id: self.change.request.id(session),
            purpose: Some(purpose),
            dry_run: false,
        };
        let response = session.client.put_purpose(request).await?;
        let purpose = response.purpose.clone().unwrap_or_default();
        let outcome = if response.changed { "saved" } else { "unchanged" };
        let (name, rule, revision) =
            (&purpose.name, describe_default(&purpose), group_digits(response.revision));
        let others = purpose_annotations(&purpose);
        session
            .output
            .show(format!("{name} {outcome}: {rule}{others}, revision {revision}"), json(&response))
    }
}

/// Converts a purpose. Returns `None` for an invalid definition, which the node reports.
pub fn parse(purpose: &Purpose) -> Option<refrain_domain::Purpose> {
    convert::purpose(Purpose { schema_floor: 0, ..purpose.clone() }).ok()
}

/// Converts a request, with the defaults that it takes from its parent in `purposes`.
fn effective(purpose: &Purpose, purposes: &[Purpose]) -> Option<refrain_domain::Purpose> {
    let mut parsed = parse(purpose)?;
    if parsed.origin.follows_parent {
        let name = parsed.name.parent()?.to_owned();
        let is_parent = |one: &&Purpose| one.name == name || one.former_names.contains(&name);
        parsed.follow(&parse(purposes.iter().find(is_parent)?)?);
    }
    Some(parsed)
}

/// Returns whether a nonessential purpose is allowed by default in any region.
pub fn is_allowed_somewhere(purpose: &refrain_domain::Purpose) -> bool {
    !purpose.essential && (!purpose.default_deny || purpose.regions.iter().any(|(_, deny)| !deny))
}

/// Prints the warnings for an update and, on a terminal, asks for confirmation.
fn confirm_update(
    old: &Purpose,
    new: &Purpose,
    purposes: &[Purpose],
    yes: bool,
    session: &Session,
) -> Result<(), CommandError> {
    let (Some(old), Some(new)) = (parse(old), parse(new)) else {
        return Ok(());
    };
    let others: Vec<_> = purposes.iter().filter_map(parse).collect();
    let PurposeWarnings { consent, descendants } =
        purpose_warnings(&old, &new, &others, str::to_owned);
    let descendants = descendants.map(|text| text + " with --follow-parent");
    let warnings: Vec<_> = consent.into_iter().chain(descendants).collect();
    for warning in &warnings {
        warn(session.output.format, warning);
    }
    if warnings.is_empty() || yes || session.output.confirm(&format!("Change {} anyway?", old.name))
    {
        Ok(())
    } else {
        Err(CommandError::other("nothing was changed"))
    }
}

/// Parses `REGION=deny` or `REGION=allow`.
fn parse_regional_default(text: &str) -> Result<RegionalDefault, String> {
    let (region, default) = text.split_once('=').unwrap_or((text, ""));
    let deny = match default {
        "deny" => true,
        "allow" => false,
        _ => return Err("expected REGION=deny or REGION=allow, such as EU=deny".to_owned()),
    };
    let region = region.to_uppercase();
    Ok(RegionalDefault { region, deny })
}

/// Returns the siblings that have opt-outs which would not apply to a new purpose.
pub fn uncovered_siblings(purpose: &Purpose, parent_and_siblings: &[Sibling]) -> Vec<String> {
    parent_and_siblings
        .iter()
        .skip(1)
        .filter(|sibling| sibling.opted_out + sibling.signalled > 0)
        .map(|sibling| sibling.purpose.clone())
        .filter(|name| !purpose.also_denied_by.contains(name))
        .collect()
}

/// Warns and asks for confirmation if some people have opted out of a sibling purpose and those
/// opt-outs would not apply to the new purpose.
async fn confirm_sibling_opt_outs(
    purpose: &Purpose,
    yes: bool,
    session: &Session,
) -> Result<(), CommandError> {
    let request =
        PutPurposeRequest { purpose: Some(purpose.clone()), dry_run: true, ..Default::default() };
    let mut siblings = session.client.put_purpose(request).await?.siblings;
    let allowed = uncovered_siblings(purpose, &siblings);
    siblings.retain(|sibling| sibling.opted_out + sibling.signalled > 0);
    if allowed.is_empty() {
        return Ok(());
    }
    let name = &purpose.name;
    let table = Paint::for_stream(&std::io::stderr()).table(
        &siblings,
        [
            ("PURPOSE", &|sibling| Bold.cell(&sibling.purpose)),
            ("IDENTIFIERS OPTED OUT", &|sibling| Plain.cell(group_digits(sibling.opted_out))),
            ("BY SIGNAL", &|sibling| Plain.cell(group_digits(sibling.signalled))),
            ("NEW PURPOSE", &|sibling| {
                if allowed.contains(&sibling.purpose) {
                    Bad.cell("allowed")
                } else {
                    Plain.cell("denied")
                }
            }),
        ],
    );
    session.output.note(format!(
        "some people have opted out of sibling purposes (purposes with the same parent), but \
         their data could still be used for {name}:\n\n{table}\n\nTo apply their opt-outs to \
         {name} as well, add --also-denied-by {}\n",
        allowed.join(",")
    ));
    if yes || session.output.confirm(&format!("Add {name} anyway?")) {
        Ok(())
    } else {
        Err(CommandError::other("nothing was changed"))
    }
}
