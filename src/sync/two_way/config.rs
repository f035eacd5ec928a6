//! The settings that all provider connectors share.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    rc::Rc,
    time::Duration,
};

use anyhow::{Context as _, Result, bail, ensure};
use refrain_domain::{Namespace, PurposeName};
use refrain_proto::v1::CheckAudienceRequest;
use serde::Deserialize;

use super::ledger::{Digest, digest};
use crate::{
    provider::{
        api::{self, Auth, parse_url, read_secret},
        aws,
        event::Scope,
        interface::{Polling, Profile, Provider},
    },
    setting::{default_namespace, duration, seconds},
};

/// A section of the configuration file for the provider `P`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Section<P> {
    #[serde(flatten)]
    pub settings: Settings,
    #[serde(flatten)]
    pub provider: P,
}

#[derive(Deserialize)]
pub struct Settings {
    #[serde(default = "default_namespace")]
    pub namespace: String,
    pub purpose: String,
    #[serde(default)]
    region: String,
    /// The purposes of the provider's other scopes.
    #[serde(default)]
    scopes: BTreeMap<String, Vec<String>>,
    fallback_purposes: Option<Vec<String>>,
    pub audience: Option<Audience>,
    #[serde(default = "default_max_share")]
    pub max_share: f64,
    #[serde(default = "seconds::<300>", deserialize_with = "duration")]
    pub poll: Duration,
    #[serde(default = "seconds::<300>", deserialize_with = "duration")]
    pub refresh: Duration,
    #[serde(default = "seconds::<3_600>", deserialize_with = "duration")]
    pub full_run: Duration,
    requests_per_second: Option<f64>,
    api_url: Option<String>,
    api_key_file: Option<PathBuf>,
}

fn default_max_share() -> f64 {
    0.1
}

#[derive(Deserialize)]
#[serde(
    untagged,
    deny_unknown_fields,
    expecting = "`audience` must be \"provider\", { file = \"...\" } or { url = \"...\", query = \
                 \"...\" }"
)]
pub enum Audience {
    Provider(Keyword),
    File { file: PathBuf },
    Query { url: String, query: String, password_file: Option<PathBuf>, ca_file: Option<PathBuf> },
}

#[derive(Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Keyword {
    Provider,
}

/// A provider connector of any kind.
pub struct ProviderConfig {
    pub kind: &'static str,
    pub settings: Settings,
    pub provider: Rc<dyn Provider>,
    pub profile: Profile,
    /// The directory against which relative paths are resolved.
    pub directory: PathBuf,
}

impl ProviderConfig {
    pub fn new<P: Provider + 'static>(
        kind: &'static str,
        section: Section<P>,
        directory: &Path,
    ) -> Self {
        Self {
            kind,
            settings: section.settings,
            profile: section.provider.profile(),
            provider: Rc::new(section.provider),
            directory: directory.to_owned(),
        }
    }

    pub fn validate(&self) -> Result<()> {
        let settings = &self.settings;
        Namespace::parse(&settings.namespace).context("`namespace`")?;
        PurposeName::parse(&settings.purpose).context("`purpose`")?;
        let lists = settings.scopes.values().chain(&settings.fallback_purposes);
        for purpose in lists.flatten() {
            PurposeName::parse(purpose).context("`scopes` or `fallback_purposes`")?;
        }
        ensure!(
            !self.purposes(&Scope::Unknown).is_empty(),
            "`fallback_purposes` must not be empty"
        );
        ensure!((0.0..=1.0).contains(&settings.max_share), "`max_share` must be between 0 and 1");
        ensure!(
            (settings.requests_per_second).is_none_or(|rate| (0.01..=10_000.0).contains(&rate)),
            "`requests_per_second` must be between 0.01 and 10000"
        );
        let needs_key = !matches!(
            self.profile.auth,
            Auth::None | Auth::Aws { source: aws::Source::Role(_), .. }
        );
        ensure!(settings.api_key_file.is_some() || !needs_key, "`api_key_file` is required");
        ensure!(
            self.profile.has_contacts || !matches!(settings.audience, Some(Audience::Provider(_))),
            "this connector has no contacts to list; set `audience` to a file or a query"
        );
        self.provider.validate(settings.audience.is_some())
    }

    /// Verifies that this connector does not mistake the writes of another one for opt-outs.
    pub fn check_sibling(&self, other: &Self) -> Result<()> {
        let account = |one: &Self| Some((one.kind, one.profile.account.clone()?));
        let is_shared = account(self).is_some() && account(self) == account(other);
        if std::ptr::eq(self, other) || !is_shared || other.settings.audience.is_none() {
            return Ok(());
        }
        match &other.profile.scope {
            Scope::Named(name) if !self.is_same(&other.profile.scope, &self.profile.scope) => {
                ensure!(
                    self.purposes(&other.profile.scope).is_empty(),
                    "another connector writes to `{name}`; add scopes = {{ \"{name}\" = [] }} to \
                 ignore that scope here"
                );
            }
            _ => bail!(
                "another connector writes to this scope or to the whole account; if the accounts \
                 differ, use one configuration file for each, otherwise give each connector its \
                 own scope"
            ),
        }
        Ok(())
    }

    /// Returns the purposes to which an opt-out in a scope applies.
    pub fn purposes(&self, scope: &Scope) -> &[String] {
        let own = std::slice::from_ref(&self.settings.purpose);
        let fallback = self.settings.fallback_purposes.as_deref().unwrap_or(own);
        self.mapped_purposes(scope).unwrap_or(fallback)
    }

    fn mapped_purposes(&self, scope: &Scope) -> Option<&[String]> {
        let (Scope::Named(name), own) = (scope, std::slice::from_ref(&self.settings.purpose))
        else {
            return None;
        };
        if self.is_same(scope, &self.profile.scope) {
            return Some(own);
        }
        let mut scopes = self.settings.scopes.iter();
        let mapped = scopes.find(|(other, _)| self.is_same_name(name, other));
        let is_second = self.profile.second_scope.iter().any(|other| self.is_same(scope, other));
        mapped.map(|(_, purposes)| &**purposes).or(is_second.then_some(own))
    }

    /// Returns whether an opt-out in a scope also ends marketing calls. This is the default for a
    /// connector of marketing texts. Purposes in `scopes` or `fallback_purposes` apply as written.
    pub fn ends_calls(&self, scope: &Scope) -> bool {
        let settings = &self.settings;
        (settings.purpose == "marketing.sms" || settings.purpose.starts_with("marketing.sms."))
            && settings.fallback_purposes.is_none()
            && self.mapped_purposes(scope).is_none()
    }

    /// Returns whether a scope is a choice of its own whose purposes are not configured.
    pub fn is_unmapped(&self, scope: &Scope) -> bool {
        let is_topic = self.profile.has_topics && matches!(scope, Scope::Named(_));
        is_topic && self.mapped_purposes(scope).is_none()
    }

    pub fn is_same(&self, one: &Scope, other: &Scope) -> bool {
        match (one, other) {
            (Scope::Named(one), Scope::Named(other)) => self.is_same_name(one, other),
            _ => one == other,
        }
    }

    fn is_same_name(&self, one: &str, other: &str) -> bool {
        one == other || self.profile.ignores_case && one.eq_ignore_ascii_case(other)
    }

    /// Returns a digest of the settings after whose change a log must be read again.
    /// `has_calls` is false for a log whose opt-outs of calls were not all recorded.
    pub fn fingerprint(&self, has_calls: bool) -> Option<Digest> {
        let settings = &self.settings;
        let fallback = self.purposes(&Scope::Unknown);
        let shared = serde_json::json!([settings.namespace, settings.scopes, fallback]).to_string();
        let mut parts = vec![shared.as_bytes(), self.profile.fingerprint.as_bytes()];
        if has_calls && self.ends_calls(&Scope::Unknown) {
            parts.push(b"calls".as_slice());
        }
        (self.profile.polling == Polling::Log).then(|| digest(&parts))
    }

    /// Returns a key that is equal for connectors that share a provider's rate limit.
    pub fn quota(&self, api: &api::Settings) -> Result<Digest> {
        // One AWS account can have any number of keys. Its quota applies per region.
        let has_own_quota = !matches!(self.profile.auth, Auth::Aws { .. });
        let file = self.settings.api_key_file.as_ref().filter(|_| has_own_quota);
        let key = file.map(|file| read_secret(&self.directory, file));
        let key = key.transpose()?.unwrap_or_default();
        Ok(digest(&[api.url.as_str().as_bytes(), key.as_bytes()]))
    }

    pub fn request(&self) -> CheckAudienceRequest {
        CheckAudienceRequest {
            namespace: self.settings.namespace.clone(),
            purpose: self.settings.purpose.clone(),
            region: self.settings.region.clone(),
            ..CheckAudienceRequest::default()
        }
    }

    /// Returns the settings of the HTTP client. Fails if a secret cannot be read.
    pub fn api(&self) -> Result<api::Settings> {
        let settings = &self.settings;
        let read = |file: &PathBuf| read_secret(&self.directory, file);
        let key = settings.api_key_file.as_ref().map(read).transpose()?;
        for file in self.profile.files.iter().flatten() {
            read(file)?;
        }
        let url = match &settings.api_url {
            Some(url) => url.clone(),
            None => self.provider.api_url(&key.unwrap_or_default())?,
        };
        let rate = settings.requests_per_second.unwrap_or(self.profile.requests_per_second.into());
        Ok(api::Settings {
            url: parse_url("api_url", &url)?,
            auth: self.profile.auth.clone(),
            directory: self.directory.clone(),
            key_file: settings.api_key_file.clone(),
            interval: Duration::from_secs_f64(rate.recip()),
        })
    }
}
