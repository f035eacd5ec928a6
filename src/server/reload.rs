//! Configuration reloading. Changes to principals and to the pages file apply immediately, and all
//! other changes require a restart.

use std::{
    path::PathBuf,
    sync::{Arc, Mutex, MutexGuard},
};

use refrain_api::{LinkKey, signed::recent::RecentLinks};
use refrain_auth::{NoPrincipalsLeft, PrincipalStore};
use refrain_base::{clock::Clock, ignore_poison};
use refrain_config::{
    Config, ConfigError, PROXIED, REJECTED_LINKS, ServeArgs,
    pages::{ActivePages, KnownNames, Pages},
};
use refrain_consensus::{CONFIG_REJECTED, FORMS_INCOMPLETE, Setting, SettingsFn};
use refrain_telemetry::metrics::Meters;
use tokio::{
    signal::unix::Signal,
    time::{Instant, MissedTickBehavior},
};
use tokio_util::task::AbortOnDropHandle;

use super::issuers;
use crate::limits::{CONFIG_ERROR_CHARS, CONFIG_INTERVAL};

/// The active configuration of a running node. Clones share the same state.
#[derive(Clone)]
pub struct ActiveConfig(Arc<Shared>);

struct Shared {
    roster: Arc<PrincipalStore>,
    pages: ActivePages,
    recent_links: Arc<RecentLinks>,
    _issuers: AbortOnDropHandle<()>,
    meters: Meters,
    state: Mutex<State>,
}

struct State {
    config: Config,
    /// Settings derived from `config`, as reported to other nodes.
    settings: Vec<Setting>,
    /// The reason that the most recently loaded configuration was rejected, or `None` if it was
    /// accepted.
    rejection: Option<String>,
    /// Like `rejection`, for the pages file. An error in one file does not block the other.
    pages_rejection: Option<String>,
    /// `None` until the node has been ready once.
    known_names: Option<KnownNames>,
    /// Names of the changed settings that require a restart.
    needs_restart: Vec<String>,
}

impl State {
    /// Returns the errors of both files, or `None` if both were accepted.
    fn rejections(&self) -> Option<String> {
        let reasons = self.rejection.iter().chain(&self.pages_rejection).cloned();
        reasons.reduce(|first, second| format!("{first}; {second}"))
    }
}

/// Reason for rejecting a reloaded configuration.
#[derive(Debug, thiserror::Error)]
enum ReloadError {
    #[error("{0}")]
    Invalid(#[from] ConfigError),
    #[error("{0}")]
    NobodyLeft(#[from] NoPrincipalsLeft),
}

impl ActiveConfig {
    pub(super) fn new(config: &Config, clock: Arc<dyn Clock>, meters: Meters) -> Self {
        let roster = Arc::new(PrincipalStore::new(config.principals.clone(), clock));
        let refresh = issuers::refresh_keys(Arc::clone(&roster));
        Self(Arc::new(Shared {
            roster,
            pages: ActivePages::default(),
            recent_links: Arc::default(),
            _issuers: AbortOnDropHandle::new(tokio::spawn(refresh)),
            meters,
            state: Mutex::new(State {
                settings: super::settings(config),
                config: config.clone(),
                rejection: None,
                pages_rejection: None,
                known_names: None,
                needs_restart: Vec::new(),
            }),
        }))
    }

    pub(super) fn roster(&self) -> Arc<PrincipalStore> {
        Arc::clone(&self.0.roster)
    }

    pub(super) fn pages(&self) -> ActivePages {
        self.0.pages.clone()
    }

    pub(super) fn recent_links(&self) -> Arc<RecentLinks> {
        Arc::clone(&self.0.recent_links)
    }

    /// Returns a callback that produces the settings reported to other nodes.
    pub(super) fn settings(&self, link_keys: &[[u8; 32]], peer_keys: &[[u8; 32]]) -> SettingsFn {
        // A node that lacks a key rejects other nodes' links, and one with an extra key accepts a
        // retired secret. The order of the keys may differ.
        let key_sets = [("link", link_keys), ("peer", peer_keys)].map(|(kind, keys)| {
            let mut fingerprints: Vec<_> = keys.iter().map(LinkKey::fingerprint).collect();
            fingerprints.sort();
            Setting {
                name: format!("set of {kind} keys"),
                value: fingerprints.join(", "),
                own: false,
            }
        });
        let this = self.clone();
        Arc::new(move || {
            let state = this.state();
            let proxied = this.0.roster.has_rejected_proxied();
            let problems = [
                (CONFIG_REJECTED, state.rejections()),
                (FORMS_INCOMPLETE, this.incomplete_forms(&state)),
                (PROXIED, proxied.then(|| "refused".to_owned())),
                (REJECTED_LINKS, this.0.recent_links.summary(Instant::now())),
            ];
            let problems = problems.into_iter().filter_map(|(name, value)| {
                Some(Setting { name: name.to_owned(), value: value?, own: true })
            });
            let settings = state.settings.iter().chain(&key_sets);
            settings.cloned().chain(problems).collect()
        })
    }

    fn state(&self) -> MutexGuard<'_, State> {
        ignore_poison(self.0.state.lock())
    }

    /// Applies the reloadable parts of a newly loaded configuration. A rejected configuration
    /// changes nothing.
    pub fn reload(&self, read: Result<Config, ConfigError>) {
        let mut state = self.state();
        let rejection = match read.map_err(ReloadError::from) {
            Ok(config) => self.replace(&mut state, &config).err(),
            Err(rejection) => Some(rejection),
        };
        let rejection = rejection.map(|reason| to_single_line(&reason.to_string()));
        if let Some(reason) = &rejection
            && state.rejection != rejection
        {
            tracing::error!(
                "rejected the new configuration; still using the previous one: {reason}"
            );
        } else if rejection.is_none() && state.rejection.is_some() {
            tracing::info!("the configuration is valid again");
        }
        state.rejection = rejection;
        self.update_gauge(&state);
    }

    pub(super) fn set_known_names(&self, known: KnownNames) {
        let mut state = self.state();
        state.known_names = Some(known);
        self.update_gauge(&state);
    }

    /// Describes the unknown names in the forms that this node serves, if there are any.
    fn incomplete_forms(&self, state: &State) -> Option<String> {
        let known = state.known_names.as_ref()?;
        describe_unknown_names(&self.0.pages.current().unknown_names_in_forms(known))
    }

    fn update_gauge(&self, state: &State) {
        let problem = state.rejections().or_else(|| self.incomplete_forms(state));
        self.0.meters.config_refused(problem.is_some());
    }

    /// Rejects a file that adds an unknown name to a form, which would then drop opt-outs.
    fn check_forms(&self, read: Result<Arc<Pages>, ConfigError>) -> Result<Arc<Pages>, String> {
        let pages = read.map_err(|error| error.to_string())?;
        let current = self.0.pages.current();
        if pages.forms == current.forms {
            return Ok(pages);
        }
        let state = self.state();
        let Some(known) = &state.known_names else {
            return Err("pages file: cannot check the forms until the node is ready".to_owned());
        };
        let old = current.unknown_names_in_forms(known);
        let mut added = pages.unknown_names_in_forms(known);
        added.retain(|problem| !old.contains(problem));
        describe_unknown_names(&added).map_or(Ok(pages), Err)
    }

    fn reload_pages(&self, read: Result<Arc<Pages>, String>) {
        let mut state = self.state();
        match read {
            Ok(pages) => {
                if state.pages_rejection.take().is_some() || pages != self.0.pages.current() {
                    self.0.pages.replace(pages);
                    tracing::info!("reloaded the pages file");
                }
            }
            Err(error) => {
                let reason = to_single_line(&error);
                tracing::error!(
                    "rejected the new pages file; still using the previous one: {reason}"
                );
                state.pages_rejection = Some(reason);
            }
        }
        self.update_gauge(&state);
    }

    fn replace(&self, state: &mut State, config: &Config) -> Result<(), ReloadError> {
        if config.principals != state.config.principals {
            self.0.roster.replace(config.principals.clone())?;
            state.config.principals = config.principals.clone();
            state.settings = super::settings(&state.config);
            let principals = config.principals.len();
            tracing::info!(principals, "reloaded principals from the configuration");
        }
        let needs_restart = changed_settings(&state.config, config);
        if needs_restart != state.needs_restart && !needs_restart.is_empty() {
            tracing::warn!(
                "these changed settings require a restart to take effect: {}",
                needs_restart.join(", ")
            );
        }
        state.needs_restart = needs_restart;
        Ok(())
    }

    /// Reloads the configuration and the pages file on SIGHUP and whenever they change.
    pub(super) async fn watch(self, args: ServeArgs, mut hangup: Option<Signal>) {
        let file = args.file();
        let mut ticks = tokio::time::interval(CONFIG_INTERVAL);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let pages_file = self.state().config.pages.clone();
        let (mut config_changes, mut pages_changes) = (Debouncer::new(), Debouncer::new());
        loop {
            let sighup = async {
                match &mut hangup {
                    Some(hangup) => hangup.recv().await,
                    None => std::future::pending().await,
                }
            };
            let is_forced = tokio::select! {
                _ = ticks.tick() => false,
                _ = sighup => {
                    tracing::info!("received SIGHUP; reloading the configuration");
                    true
                }
            };
            if config_changes.should_apply(&content(file.clone()).await, is_forced) {
                let args = args.clone();
                let read = tokio::task::spawn_blocking(move || Config::load(&args));
                if let Ok(read) = read.await {
                    self.reload(read);
                }
            }
            // Compare the loaded settings, which include the logos and the mailer's secret.
            if let Some(path) = pages_file.clone() {
                let pages = self.0.pages.current();
                let read = tokio::task::spawn_blocking(move || pages.reread(&path).map(Arc::new));
                // Check on every poll, so that a file is accepted once its names exist.
                if let Ok(read) = read.await.map(|read| self.check_forms(read))
                    && pages_changes.should_apply(&read, is_forced)
                {
                    self.reload_pages(read);
                }
            }
        }
    }
}

/// Change detection for a polled file.
///
/// A partially written file might be valid, so a change counts only once two consecutive polls
/// return the same content. File metadata is not a reliable signal, because Kubernetes swaps a
/// symlink instead of modifying the file.
struct Debouncer<T> {
    previous: Option<T>,
    applied: Option<T>,
}

impl<T: Clone + PartialEq> Debouncer<T> {
    fn new() -> Self {
        Self { previous: None, applied: None }
    }

    fn should_apply(&mut self, content: &T, is_forced: bool) -> bool {
        let is_stable = self.previous.replace(content.clone()) == self.previous;
        let is_due = is_forced || (is_stable && self.applied != self.previous);
        if is_due {
            self.applied.clone_from(&self.previous);
        }
        is_due
    }
}

/// Returns the file's content, or `None` if there is no file or it cannot be read.
async fn content(file: Option<PathBuf>) -> Option<Vec<u8>> {
    tokio::fs::read(file?).await.ok()
}

/// Returns the names of the settings that differ between two configurations, ignoring principals.
fn changed_settings(one: &Config, other: &Config) -> Vec<String> {
    let (one, other) = (one.effective(), other.effective());
    let own = one.iter().filter(|setting| setting.name != "principal");
    let differ = own.filter(|setting| {
        let mut others = other.iter().filter(|other| other.name == setting.name);
        others.any(|other| other.value != setting.value)
    });
    differ.map(|setting| setting.name.clone()).collect()
}

fn describe_unknown_names(problems: &[String]) -> Option<String> {
    let list = to_single_line(&problems.join("; "));
    (!problems.is_empty()).then(|| format!("pages file: {list}; correct the name or register it"))
}

fn to_single_line(text: &str) -> String {
    let line = text.lines().collect::<Vec<_>>().join("; ");
    match line.char_indices().nth(CONFIG_ERROR_CHARS) {
        Some((end, _)) => format!("{}...", &line[..end]),
        None => line,
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use refrain_auth::{PrincipalEntry, TokenHash};
    use refrain_base::clock::SystemClock;
    use refrain_domain::Principal;

    use super::*;

    fn config_with(principals: &[&str]) -> Config {
        let mut config = Config::with_data_dir(Path::new("data"));
        for name in principals {
            let token = TokenHash::of(name.as_bytes());
            let name = Principal::parse(name).unwrap();
            let entry = PrincipalEntry::new(name, vec![token], Vec::new());
            config.principals.add(entry).unwrap();
        }
        config
    }

    fn active_config() -> ActiveConfig {
        ActiveConfig::new(&config_with(&["mailer"]), Arc::new(SystemClock), Meters::default())
    }

    /// Returns the value of a setting as reported to other nodes.
    fn reported(active_config: &ActiveConfig, name: &str) -> Option<String> {
        let settings = active_config.settings(&[], &[])();
        let found = settings.into_iter().find(|setting| setting.name == name);
        found.map(|setting| setting.value)
    }

    #[tokio::test]
    async fn reload_applies_principals_and_defers_other_settings() {
        let active_config = active_config();
        let mut changed = config_with(&["mailer", "shop"]);
        changed.max_calls = 7;
        let fingerprint = changed.principals.fingerprint();
        active_config.reload(Ok(changed));
        assert_eq!(active_config.roster().current().len(), 2);
        assert_eq!(reported(&active_config, "principal"), Some(fingerprint));
        assert_eq!(reported(&active_config, "max_calls").as_deref(), Some("4096"));
        assert_eq!(active_config.state().needs_restart, ["max_calls"]);
        active_config.reload(Ok(config_with(&["mailer", "shop"])));
        assert_eq!(active_config.state().needs_restart, [""; 0]);
    }

    #[tokio::test]
    async fn invalid_configuration_is_reported_and_not_applied() {
        let active_config = active_config();
        let args = ServeArgs { max_calls: Some("many".to_owned()), ..ServeArgs::default() };
        let invalid = Config::load_without_env(&args);
        for (loaded, reason) in [
            (invalid, "flag --max-calls"),
            (Ok(config_with(&[])), "the new configuration has no principals"),
        ] {
            active_config.reload(loaded);
            assert_eq!(active_config.roster().current().len(), 1);
            let message = reported(&active_config, CONFIG_REJECTED).unwrap();
            assert!(message.starts_with(reason), "{message}");
        }
        active_config.reload(Ok(config_with(&["mailer"])));
        assert_eq!(reported(&active_config, CONFIG_REJECTED), None);
    }
}
