//! Reads the configuration again while a node runs: principals are replaced, other changes wait for a restart.

use std::{
    path::PathBuf,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use refrain_admission::{NobodyLeft, Roster};
use refrain_base::clock::Clock;
use refrain_config::{Config, ConfigError, PROXIED, ServeArgs};
use refrain_consensus::{CONFIG_REFUSED, Setting, Settings};
use refrain_telemetry::metrics::Meters;
use tokio::{signal::unix::Signal, time::MissedTickBehavior};
use tokio_util::task::AbortOnDropHandle;

use super::issuers;
use crate::limits::{CONFIG_COMPLAINT_BYTES, CONFIG_INTERVAL};

/// The configuration in force on a running node. Clones share it.
#[derive(Clone)]
pub struct InForce(Arc<Shared>);

struct Shared {
    roster: Arc<Roster>,
    _issuers: AbortOnDropHandle<()>,
    meters: Meters,
    state: Mutex<State>,
}

struct State {
    config: Config,
    /// Of `config`.
    settings: Vec<Setting>,
    /// Why the configuration that was read last is not in force.
    refused: Option<String>,
    /// Settings that were changed and wait for a restart.
    waiting: Vec<String>,
}

/// Why a configuration is not put in force.
#[derive(Debug, thiserror::Error)]
enum Refused {
    #[error("{0}")]
    Invalid(#[from] ConfigError),
    #[error("{0}")]
    NobodyLeft(#[from] NobodyLeft),
}

impl InForce {
    pub(super) fn new(config: &Config, clock: Arc<dyn Clock>, meters: Meters) -> Self {
        let roster = Arc::new(Roster::new(config.principals.clone(), clock));
        let keeping = issuers::keep_keys(Arc::clone(&roster));
        Self(Arc::new(Shared {
            roster,
            _issuers: AbortOnDropHandle::new(tokio::spawn(keeping)),
            meters,
            state: Mutex::new(State {
                settings: super::settings(config),
                config: config.clone(),
                refused: None,
                waiting: Vec::new(),
            }),
        }))
    }

    pub(super) fn roster(&self) -> Arc<Roster> {
        Arc::clone(&self.0.roster)
    }

    /// What the other nodes learn of it.
    pub(super) fn settings(&self) -> Settings {
        let this = self.clone();
        Arc::new(move || {
            let state = this.state();
            let refused = state.refused.as_ref().map(|why| Setting {
                name: CONFIG_REFUSED.to_owned(),
                value: why.clone(),
                own: true,
            });
            let proxied = this.0.roster.refused_proxied().then(|| Setting {
                name: PROXIED.to_owned(),
                value: "refused".to_owned(),
                own: true,
            });
            let settings = state.settings.iter().cloned();
            settings.chain(refused).chain(proxied).collect()
        })
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Puts in force what can be, of a configuration that was read again. One that is refused changes nothing.
    pub fn reload(&self, read: Result<Config, ConfigError>) {
        let mut state = self.state();
        let refused = match read.map_err(Refused::from) {
            Ok(config) => self.replace(&mut state, &config).err(),
            Err(refused) => Some(refused),
        };
        self.0.meters.config_refused(refused.is_some());
        let refused = refused.map(|why| in_one_line(&why.to_string()));
        if let Some(why) = &refused
            && state.refused != refused
        {
            tracing::error!(
                "the configuration is refused, and the former one stays in force: {why}"
            );
        } else if refused.is_none() && state.refused.is_some() {
            tracing::info!("the configuration is valid again");
        }
        state.refused = refused;
    }

    fn replace(&self, state: &mut State, config: &Config) -> Result<(), Refused> {
        if config.principals != state.config.principals {
            self.0.roster.replace(config.principals.clone())?;
            state.config.principals = config.principals.clone();
            state.settings = super::settings(&state.config);
            let principals = config.principals.len();
            tracing::info!(
                principals,
                "put the principals of the configuration in force"
            );
        }
        let waiting = differing(&state.config, config);
        if waiting != state.waiting && !waiting.is_empty() {
            tracing::warn!(
                "these settings were changed, and take effect when the node is restarted: {}",
                waiting.join(", ")
            );
        }
        state.waiting = waiting;
        Ok(())
    }

    /// Reads the configuration again on SIGHUP, and when its file has changed.
    pub(super) async fn keep_reloading(self, args: ServeArgs, mut hangup: Option<Signal>) {
        let file = args.file();
        let mut ticks = tokio::time::interval(CONFIG_INTERVAL);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let (mut applied, mut before) = (None, None);
        loop {
            let asked = async {
                match &mut hangup {
                    Some(hangup) => hangup.recv().await,
                    None => std::future::pending().await,
                }
            };
            tokio::select! {
                _ = ticks.tick() => {
                    // A file that is being written may be valid without its end: it counts once it has stood for a while.
                    // Kubernetes replaces a link and no file, so only the content tells.
                    let now = content(file.clone()).await;
                    let stands = before.replace(now) == before;
                    if !stands || applied == before {
                        continue;
                    }
                }
                _ = asked => {
                    tracing::info!("SIGHUP: reading the configuration again");
                    before = Some(content(file.clone()).await);
                }
            }
            applied.clone_from(&before);
            let args = args.clone();
            let read = tokio::task::spawn_blocking(move || Config::load(&args));
            if let Ok(read) = read.await {
                self.reload(read);
            }
        }
    }
}

/// What is in the file; none if there is no file, or it can't be read.
async fn content(file: Option<PathBuf>) -> Option<Vec<u8>> {
    tokio::fs::read(file?).await.ok()
}

/// The settings, but for the principals, that are not the same.
fn differing(one: &Config, other: &Config) -> Vec<String> {
    let (one, other) = (one.effective(), other.effective());
    let own = one.iter().filter(|it| it.name != "principal");
    let differ = own.filter(|it| {
        let mut others = other.iter().filter(|other| other.name == it.name);
        others.any(|other| other.value != it.value)
    });
    differ.map(|it| it.name.clone()).collect()
}

fn in_one_line(text: &str) -> String {
    let line = text.lines().collect::<Vec<_>>().join("; ");
    match line.char_indices().nth(CONFIG_COMPLAINT_BYTES) {
        Some((end, _)) => format!("{}...", &line[..end]),
        None => line,
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use refrain_admission::{Entry, TokenHash};
    use refrain_base::clock::SystemClock;
    use refrain_domain::Principal;

    use super::*;

    fn with(principals: &[&str]) -> Config {
        let mut config = Config::in_folder(Path::new("data"));
        for name in principals {
            let token = TokenHash::of(name.as_bytes());
            let name = Principal::parse(name).unwrap();
            let entry = Entry::new(name, vec![token], Vec::new());
            config.principals.add(entry).unwrap();
        }
        config
    }

    fn in_force() -> InForce {
        InForce::new(&with(&["mailer"]), Arc::new(SystemClock), Meters::default())
    }

    /// The setting as the other nodes are told it.
    fn told(in_force: &InForce, name: &str) -> Option<String> {
        let settings = in_force.settings()();
        let found = settings.into_iter().find(|it| it.name == name);
        found.map(|it| it.value)
    }

    #[tokio::test]
    async fn principals_are_replaced_and_other_settings_wait() {
        let in_force = in_force();
        let mut changed = with(&["mailer", "shop"]);
        changed.max_calls = 7;
        let fingerprint = changed.principals.fingerprint();
        in_force.reload(Ok(changed));
        assert_eq!(in_force.roster().now().len(), 2);
        assert_eq!(told(&in_force, "principal"), Some(fingerprint));
        assert_eq!(told(&in_force, "max_calls").as_deref(), Some("4096"));
        assert_eq!(in_force.state().waiting, ["max_calls"]);
        in_force.reload(Ok(with(&["mailer", "shop"])));
        assert_eq!(in_force.state().waiting, [""; 0]);
    }

    #[tokio::test]
    async fn a_configuration_that_is_refused_changes_nothing_and_is_told() {
        let in_force = in_force();
        let args = ServeArgs {
            max_calls: Some("many".to_owned()),
            ..ServeArgs::default()
        };
        let invalid = Config::of_file(&args);
        for (refused, why) in [
            (invalid, "flag --max-calls"),
            (Ok(with(&[])), "no principal"),
        ] {
            in_force.reload(refused);
            assert_eq!(in_force.roster().now().len(), 1);
            let said = told(&in_force, CONFIG_REFUSED).unwrap();
            assert!(said.starts_with(why), "{said}");
        }
        in_force.reload(Ok(with(&["mailer"])));
        assert_eq!(told(&in_force, CONFIG_REFUSED), None);
    }
}
