//! The pages, scenarios and steps of an audit, from the command line and the configuration file.

use std::{fs, io::Read as _, path::Path, time::Duration};

use anyhow::{Context as _, anyhow, bail, ensure};
use refrain_base::clock::duration_ms;
use serde::{Deserialize, de::DeserializeOwned};
use url::Url;

use crate::{
    limits::{MAX_FILE_BYTES, MAX_PAGES},
    purposes::{self, ADVERTISING, ESSENTIAL},
    redact::Redactor,
    scenario::Scenario,
    site::{Site, host, parse_host, registrable_domain},
};

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct File {
    pages: Vec<String>,
    first_party: Vec<String>,
    gpc_purposes: Option<Vec<String>>,
    opt_out_purposes: Option<Vec<String>>,
    allow_cookieless_pings: bool,
    steps: StepsFile,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct StepsFile {
    opt_in: Option<Vec<StepFile>>,
    opt_out: Option<Vec<StepFile>>,
    sign_in: Option<Vec<StepFile>>,
    account_opt_in: Option<Vec<StepFile>>,
    account_opt_out: Option<Vec<StepFile>>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct StepFile {
    open: Option<String>,
    click: Option<String>,
    #[serde(rename = "type")]
    field: Option<String>,
    text: Option<String>,
    env: Option<String>,
    wait: Option<String>,
    #[serde(default)]
    completes: bool,
}

#[derive(Clone)]
pub enum Action {
    Open(Url),
    Click(String),
    Type { selector: String, text: String, is_secret: bool },
    WaitFor(String),
    Pause(Duration),
}

#[derive(Clone)]
pub struct Step {
    pub action: Action,
    /// The step's position in the configuration file, for messages.
    pub label: String,
    /// Whether the step completes its list's task, such as the opt-out. Each list has one.
    pub completes: bool,
}

/// A validated description of an audit. It has no `Debug` output, because steps hold credentials.
pub struct Plan {
    pub(crate) pages: Vec<Url>,
    pub(crate) site: Site,
    pub(crate) redactor: Redactor,
    pub(crate) allow_cookieless_pings: bool,
    /// The scenarios, each with the steps that precede its visits.
    pub(crate) scenarios: Vec<(Scenario, Vec<Step>)>,
    /// The environment variables that hold secrets.
    pub(crate) secret_variables: Vec<String>,
    /// The number of pages that the user has listed. HAR files can add more.
    listed: usize,
    gpc_purposes: Vec<String>,
    opt_out_purposes: Vec<String>,
}

impl Plan {
    /// Plans an audit of `url` and of `pages`, which may be relative to it.
    pub fn new(url: &str, pages: &[String], config: Option<&Path>) -> anyhow::Result<Self> {
        let file: File = config.map(read_toml).transpose()?.unwrap_or_default();
        let start = Url::parse(url).ok().filter(is_web);
        let start = start.context("the URL must start with https:// or http://")?;
        let mut domains = vec![registrable_domain(host(&start)).to_owned()];
        for domain in &file.first_party {
            let is_suffix = |host: &String| {
                psl::suffix(host.as_bytes())
                    .is_some_and(|suffix| suffix.is_known() && suffix == host.as_str())
            };
            let parsed = parse_host(domain).filter(|host| !is_suffix(host));
            domains.push(parsed.with_context(|| {
                format!("first_party: `{domain}` must be a domain of your own, such as cdn.example")
            })?);
        }
        let mut plan = Self {
            pages: vec![start],
            site: Site(domains),
            redactor: Redactor::default(),
            allow_cookieless_pings: file.allow_cookieless_pings,
            scenarios: Vec::new(),
            secret_variables: Vec::new(),
            listed: 0,
            gpc_purposes: covered_purposes("gpc_purposes", file.gpc_purposes)?,
            opt_out_purposes: covered_purposes("opt_out_purposes", file.opt_out_purposes)?,
        };
        for page in pages.iter().chain(&file.pages) {
            let url = plan.resolve(page)?;
            ensure!(
                plan.site.contains(host(&url)),
                "the page {} is on another site; audit it separately, or add its domain to \
                 `first_party`",
                plan.redactor.page(&url)
            );
            if !plan.pages.contains(&url) {
                plan.pages.push(url);
            }
            ensure!(plan.pages.len() <= MAX_PAGES, "an audit can have at most {MAX_PAGES} pages");
        }
        plan.listed = plan.pages.len();
        plan.add_scenarios(file.steps)?;
        Ok(plan)
    }

    /// Returns the host name of the first page.
    pub fn host(&self) -> &str {
        host(&self.pages[0])
    }

    /// Returns the number of listed pages times the number of scenarios.
    pub fn visits(&self) -> usize {
        self.pages.len() * self.scenarios.len()
    }

    /// Returns the purposes whose trackers must stop in a scenario.
    pub(crate) fn denied_purposes(&self, scenario: Scenario) -> &[String] {
        match scenario {
            Scenario::Control | Scenario::AccountControl => &[],
            _ if scenario.sends_gpc() => &self.gpc_purposes,
            _ => &self.opt_out_purposes,
        }
    }

    pub(crate) fn purposes(&self) -> impl Iterator<Item = &String> {
        self.gpc_purposes.iter().chain(&self.opt_out_purposes)
    }

    /// Returns the index of the step after which a scenario's trackers must stop.
    pub(crate) fn completing_step(steps: &[Step]) -> Option<usize> {
        steps.iter().rposition(|step| step.completes)
    }

    /// Returns a redacted and unique name for a listed page.
    pub(crate) fn page_label(&self, index: usize) -> String {
        let redact = |index: usize| {
            let redact = if index < self.listed { Redactor::page } else { Redactor::url };
            redact(&self.redactor, &self.pages[index])
        };
        let label = redact(index);
        if (0..index).any(|earlier| redact(earlier) == label) {
            return format!("{label} (page {})", index + 1);
        }
        label
    }

    fn resolve(&self, page: &str) -> anyhow::Result<Url> {
        let url = self.pages[0].join(page).ok().filter(is_web);
        url.context("a page must be a path such as /cart, or start with https:// or http://")
    }

    fn add_scenarios(&mut self, file: StepsFile) -> anyhow::Result<()> {
        let opt_in = self.steps("opt_in", file.opt_in)?;
        let opt_out = self.steps("opt_out", file.opt_out)?;
        let sign_in = self.steps("sign_in", file.sign_in)?;
        let account_opt_in = self.steps("account_opt_in", file.account_opt_in)?;
        let account_opt_out = self.steps("account_opt_out", file.account_opt_out)?;
        // Where trackers wait for consent, an opt-out proves nothing unless consent came first.
        self.scenarios = vec![(Scenario::Control, opt_in.clone()), (Scenario::Gpc, Vec::new())];
        let returning =
            if opt_in.is_empty() { Scenario::GpcReturning } else { Scenario::GpcAfterConsent };
        self.scenarios.push((returning, opt_in.clone()));
        if sign_in.is_empty() {
            ensure!(
                account_opt_in.is_empty() && account_opt_out.is_empty(),
                "steps.account_opt_in and steps.account_opt_out require steps.sign_in"
            );
        } else {
            let steps = [&account_opt_out, &opt_out].into_iter().find(|steps| !steps.is_empty());
            let sign_in = [&*opt_in, &sign_in].concat();
            let opted_in = [&*sign_in, &account_opt_in].concat();
            self.scenarios.push((Scenario::AccountControl, opted_in.clone()));
            let mut tests = vec![(Scenario::AccountGpc, opted_in)];
            if let Some(steps) = steps {
                tests.push((Scenario::AccountOptOut, [&*sign_in, steps].concat()));
                tests.push((Scenario::SecondDevice, sign_in));
            }
            // A site may store the signal as the account's opt-out, which would hide a broken form.
            // The signal therefore comes last, provided that the form's opt-out can be revoked.
            if !account_opt_in.is_empty() {
                tests.rotate_left(1);
            }
            self.scenarios.extend(tests);
        }
        if !opt_out.is_empty() {
            self.scenarios.push((Scenario::OptOut, [opt_in, opt_out].concat()));
        }
        Ok(())
    }

    /// Converts a list of steps, and makes it start on the first page if necessary.
    fn steps(&mut self, name: &str, file: Option<Vec<StepFile>>) -> anyhow::Result<Vec<Step>> {
        let Some(file) = file else {
            return Ok(Vec::new());
        };
        let mut steps = Vec::new();
        for (step, number) in file.into_iter().zip(1..) {
            let label = format!("step {number} of {name}");
            let completes = step.completes;
            let action = self.action(step).with_context(|| label.clone())?;
            steps.push(Step { action, label, completes });
        }
        let first = steps.first().with_context(|| format!("steps.{name} is empty"))?;
        // A visitor who opts out has usually been tracked on other pages before.
        let is_started = matches!(&first.action, Action::Open(url) if *url == self.pages[0] || !name.ends_with("opt_out"));
        if !is_started {
            let action = Action::Open(self.pages[0].clone());
            let label = format!("the start of {name}");
            steps.insert(0, Step { action, label, completes: false });
        }
        let marked = steps.iter().filter(|step| step.completes).count();
        ensure!(marked <= 1, "only one step of {name} can have `completes`");
        if marked == 0 {
            let input = steps
                .iter()
                .rposition(|step| matches!(step.action, Action::Click(_) | Action::Type { .. }));
            let page = steps.iter().rposition(|step| matches!(step.action, Action::Open(_)));
            steps[input.or(page).unwrap_or(0)].completes = true;
        }
        Ok(steps)
    }

    fn action(&mut self, step: StepFile) -> anyhow::Result<Action> {
        let is_secret = step.env.is_some();
        let text = match (step.text, step.env) {
            (Some(_), Some(_)) => bail!("set either `text` or `env`"),
            (None, Some(name)) => {
                self.secret_variables.push(name.clone());
                let value = std::env::var(&name).ok().filter(|value| !value.is_empty());
                Some(value.with_context(|| format!("the environment variable {name} is not set"))?)
            }
            (text, None) => text,
        };
        Ok(match (step.open, step.click, step.field, step.wait, text) {
            (Some(page), None, None, None, None) => Action::Open(self.resolve(&page)?),
            (None, Some(selector), None, None, None) => Action::Click(selector),
            (None, None, Some(selector), None, Some(text)) => {
                self.redactor.add_secret(&text);
                Action::Type { selector, text, is_secret }
            }
            // A CSS selector cannot start with a digit.
            (None, None, None, Some(time), None) if time.starts_with(char::is_numeric) => {
                let ms = duration_ms(&time, &["ms", "s", "m"]).filter(|ms| *ms <= 300_000);
                let ms =
                    ms.context("`wait` must be a selector or a duration up to 5m, such as 2s")?;
                Action::Pause(Duration::from_millis(ms))
            }
            (None, None, None, Some(selector), None) => Action::WaitFor(selector),
            _ => bail!("expected one of `open`, `click`, `wait`, or `type` with `text` or `env`"),
        })
    }
}

fn is_web(url: &Url) -> bool {
    matches!(url.scheme(), "http" | "https")
}

fn covered_purposes(name: &str, purposes: Option<Vec<String>>) -> anyhow::Result<Vec<String>> {
    let purposes = purposes.unwrap_or_else(|| purposes::to_owned(ADVERTISING));
    ensure!(
        !purposes.is_empty() && !purposes.iter().any(|purpose| purpose == ESSENTIAL),
        "{name} must list at least one purpose, and cannot include `{ESSENTIAL}`"
    );
    Ok(purposes)
}

/// Reads a TOML file. Errors name the line but do not quote it, because it may hold a password.
pub fn read_toml<T: DeserializeOwned>(path: &Path) -> anyhow::Result<T> {
    let (name, mut text) = (path.display(), String::new());
    fs::File::open(path)
        .and_then(|file| file.take(MAX_FILE_BYTES + 1).read_to_string(&mut text))
        .with_context(|| format!("cannot read {name}"))?;
    ensure!(text.len() as u64 <= MAX_FILE_BYTES, "{name} is larger than 1 MiB");
    toml::from_str(&text).map_err(|error| {
        let start = error.span().map_or(0, |span| span.start);
        let line = text.bytes().take(start).filter(|byte| *byte == b'\n').count() + 1;
        match error.message().rsplit_once(", expected") {
            Some((problem, expected)) if problem.starts_with("invalid") => {
                anyhow!("{name}, line {line}: expected{expected}")
            }
            _ => anyhow!("{name}, line {line}: {}", error.message()),
        }
    })
}
