//! `refrain purpose`: what data may be used for, and how each purpose is decided.

use clap::{Args, Subcommand};
use refrain::proto::v1::{
    ListPurposesResponse, Purpose, PutPurposeRequest, RegionalDefault, RemovePurposeRequest,
    RenamePurposeRequest, Sibling, pending_change::Change,
};
use refrain_formats::words::{others, rule};

use super::changes::ProposeArgs;
use crate::cli::program::{
    Bad, Bold, Dim, Ended, Failure, Paint, Plain, RequestArgs, Session, foreign, grouped, json,
};

#[derive(Debug, Subcommand)]
pub enum PurposeCommand {
    /// Lists all purposes
    List,
    /// Adds or changes a purpose; if that can turn a DENY into an ALLOW, it has to be proposed
    Put(PutArgs),
    /// Gives a purpose another name; the old one stays valid wherever it is used
    Rename {
        /// The purpose's name
        name: String,

        /// Its new name, of which all but the last word stays as it is
        new_name: String,

        #[command(flatten)]
        request: RequestArgs,
    },
    /// Removes a purpose that was registered by mistake, if nothing refers to it
    Remove {
        /// The purpose's name
        name: String,

        #[command(flatten)]
        request: RequestArgs,
    },
}

#[derive(Debug, Args)]
pub struct PutArgs {
    /// The name, such as marketing.push; the purpose before the last dot must exist
    name: String,

    /// What it means [default: unchanged]
    #[arg(long, value_name = "TEXT")]
    description: Option<String>,

    /// Deny for people without a record, or with =false allow [default: unchanged; required for a new purpose]
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    default_deny: Option<bool>,

    /// Nobody can opt out of it [default: unchanged]
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    essential: Option<bool>,

    /// Other purposes whose opt-outs deny it too, separated by commas; '' for none [default: unchanged]
    #[arg(long, value_name = "PURPOSES", value_delimiter = ',')]
    also_denied_by: Option<Vec<String>>,

    /// A region with a default of its own, as REGION=deny or REGION=allow, such as EU=deny; may be repeated [default: unchanged]
    #[arg(long, value_name = "REGION=DEFAULT", value_parser = regional)]
    default_in: Vec<RegionalDefault>,

    /// The version of the text that people consent to; if it changes, older consents end [default: unchanged]
    #[arg(long, value_name = "VERSION")]
    consent_text: Option<String>,

    /// Add an allowing purpose without asking, even if people have left those beside it
    #[arg(long, short)]
    yes: bool,

    #[command(flatten)]
    change: ProposeArgs,
}

impl PurposeCommand {
    pub async fn run(self, session: &Session) -> Ended {
        let all = session.client.purposes().await?;
        match self {
            Self::List => list(&all, session),
            Self::Put(args) => args.run(all.purposes, session).await,
            Self::Rename {
                name,
                new_name,
                request,
            } => {
                let request = RenamePurposeRequest {
                    request_id: request.id(session),
                    purpose: name.clone(),
                    new_name: new_name.clone(),
                };
                let done = session.client.rename_purpose(request).await?;
                let how = if done.changed {
                    "is now called"
                } else {
                    "was called already"
                };
                let revision = grouped(done.revision);
                let text = format!("{name} {how} {new_name}, revision {revision}");
                session.output.show(text, json(&done))
            }
            Self::Remove { name, request } => {
                let request = RemovePurposeRequest {
                    request_id: request.id(session),
                    purpose: name.clone(),
                };
                let done = session.client.remove_purpose(request).await?;
                let revision = grouped(done.revision);
                let text = format!("{name} removed, revision {revision}");
                session.output.show(text, json(&done))
            }
        }
    }
}

fn list(all: &ListPurposesResponse, session: &Session) -> Ended {
    let floor = |version: u32| match version {
        0 => "none".to_owned(),
        version => version.to_string(),
    };
    let paint = session.output.paint;
    let table = paint.table(
        &all.purposes,
        [
            ("PURPOSE", &|it| Bold.cell(&it.name)),
            ("WITHOUT A RECORD", &|it| Plain.cell(rule(it))),
            ("SCHEMA", &|it| Plain.cell(it.schema_version)),
            ("FLOOR", &|it| Plain.cell(floor(it.schema_floor))),
            ("DESCRIPTION", &|it| {
                Plain.cell(foreign(&it.description) + &others(it))
            }),
        ],
    );
    let (version, floor) = (all.schema_version, floor(all.schema_floor));
    let version = paint.text(Dim, format!("schema version {version}, floor {floor}"));
    session
        .output
        .show(format!("{table}\n\n{version}"), json(all))
}

impl PutArgs {
    async fn run(self, all: Vec<Purpose>, session: &Session) -> Ended {
        // A put replaces the whole purpose: what no flag gives has to be kept.
        let called = |it: &Purpose| it.name == self.name || it.former_names.contains(&self.name);
        let stands = all.into_iter().find(called);
        let is_new = stands.is_none();
        let stands = stands.unwrap_or_default();
        let also_denied_by = self.also_denied_by.map(|mut names| {
            names.retain(|name| !name.is_empty());
            names
        });
        if also_denied_by.as_ref().is_some_and(Vec::is_empty)
            && !stands.also_denied_by.is_empty()
            && !self.change.propose
        {
            return Err(Failure::usage(
                "this would allow what is denied today, which takes two principals: add --propose",
            ));
        }
        let essential = self.essential.unwrap_or(stands.essential);
        let mut regions = stands.regions;
        regions.retain(|it| !self.default_in.iter().any(|new| new.region == it.region));
        regions.extend(self.default_in);
        let purpose = Purpose {
            name: self.name,
            description: self.description.unwrap_or(stands.description),
            // Unknown for a purpose that is new or was essential: the node then asks for it.
            default_deny: self
                .default_deny
                .or(stands.default_deny.filter(|_| !stands.essential)),
            essential,
            also_denied_by: match also_denied_by {
                Some(others) => others,
                // An essential purpose is denied by nothing.
                None if essential => Vec::new(),
                None => stands.also_denied_by,
            },
            regions: if essential { Vec::new() } else { regions },
            consent_text: match self.consent_text {
                Some(text) => text,
                None if essential => String::new(),
                None => stands.consent_text,
            },
            ..Default::default()
        };
        if is_new && purpose.default_deny == Some(false) && !essential {
            consider(&purpose, self.yes, session).await?;
        }
        if self.change.propose {
            return self.change.propose(Change::Purpose(purpose), session).await;
        }
        let request = PutPurposeRequest {
            request_id: self.change.request.id(session),
            purpose: Some(purpose),
            dry_run: false,
        };
        let done = session.client.put_purpose(request).await?;
        let purpose = done.purpose.clone().unwrap_or_default();
        let how = if done.changed {
            "is set"
        } else {
            "was set already"
        };
        let (name, rule, revision) = (&purpose.name, rule(&purpose), grouped(done.revision));
        let others = others(&purpose);
        session.output.show(
            format!("{name} {how}: {rule}{others}, revision {revision}"),
            json(&done),
        )
    }
}

/// Reads the default of a region.
fn regional(text: &str) -> Result<RegionalDefault, String> {
    let (region, default) = text.split_once('=').unwrap_or((text, ""));
    let deny = match default {
        "deny" => true,
        "allow" => false,
        _ => return Err("give a region and its default, such as EU=deny".to_owned()),
    };
    let region = region.to_uppercase();
    Ok(RegionalDefault { region, deny })
}

/// Tells who has left the purposes beside a new one that allows, and asks whether to go on.
async fn consider(purpose: &Purpose, yes: bool, session: &Session) -> Result<(), Failure> {
    let request = PutPurposeRequest {
        purpose: Some(purpose.clone()),
        dry_run: true,
        ..Default::default()
    };
    let mut left = session.client.put_purpose(request).await?.siblings;
    let parent = left.first().map(|it| it.purpose.clone());
    let denied = |it: &Sibling| {
        Some(&it.purpose) == parent.as_ref() || purpose.also_denied_by.contains(&it.purpose)
    };
    left.retain(|it| it.opted_out + it.signalled > 0);
    let allowed = left.iter().filter(|it| !denied(it));
    let allowed: Vec<&str> = allowed.map(|it| it.purpose.as_str()).collect();
    if allowed.is_empty() {
        return Ok(());
    }
    let name = &purpose.name;
    let table = Paint::of(&std::io::stderr()).table(
        &left,
        [
            ("PURPOSE", &|it| Bold.cell(&it.purpose)),
            ("OPTED OUT", &|it| Plain.cell(grouped(it.opted_out))),
            ("BY A SIGNAL", &|it| Plain.cell(grouped(it.signalled))),
            ("THE NEW ONE IS", &|it| {
                if denied(it) {
                    Plain.cell("denied")
                } else {
                    Bad.cell("allowed")
                }
            }),
        ],
    );
    session.output.note(format!(
        "{name} would be allowed for people who have left purposes beside it:\n\n{table}\n\nTo deny it to them, add --also-denied-by {}\n",
        allowed.join(",")
    ));
    if yes || session.output.goes_on(&format!("Add {name} as it is?")) {
        Ok(())
    } else {
        Err(Failure::other("nothing was changed"))
    }
}
