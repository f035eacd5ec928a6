//! `refrain audit site`: flags, report files and the report to the cluster.

use std::{
    cell::Cell,
    fs,
    io::Write as _,
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use clap::Args;
use refrain_base::clock::{Clock as _, SystemClock};
use refrain_cli_client::{
    ClientArgs, CommandError, CommandResult, Output, exit, print_stderr, shutdown_signal, spinner,
    time,
};
use refrain_client::Client;
use refrain_domain::ServiceName;
use refrain_formats::site_audit::{SiteAudit, Verdict};
use refrain_site_audit::{
    Browser, Inventory, Method, Plan, Report, Run, Scenario, Timing, evaluate, read_har,
};
use serde_json::json;

use super::summary;

const INSTALL_ADVICE: &str = "install one with `sudo apt install chromium`, `sudo dnf install \
    chromium` or `brew install --cask google-chrome`, or pass its path with --browser";

/// Test whether a website stops its trackers for visitors who opt out
///
/// Opens the pages in Chrome or Chromium with and without an opt-out, compares the requests and
/// cookies, and writes an HTML and a JSON report. Needs no cluster. Audit only sites that you
/// operate.
///
/// Exits with 0 for pass, 3 for fail and 2 for inconclusive.
#[derive(Debug, Args)]
pub struct SiteArgs {
    /// The site's first page
    url: String,

    /// Another page to visit, such as /cart; can be repeated
    #[arg(long, value_name = "PAGE")]
    page: Vec<String>,

    /// TOML file with more pages, and the steps that opt out and sign in
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,

    /// TOML file that assigns hosts and cookies to purposes [default: HOST.inventory.toml, which
    /// the first run drafts]
    #[arg(long, value_name = "FILE")]
    inventory: Option<PathBuf>,

    /// Directory for the dated reports
    #[arg(long, value_name = "DIR", default_value = "site-audits")]
    out: PathBuf,

    /// The audit's location, such as "California", for the report
    #[arg(long, value_name = "PLACE")]
    location: Option<String>,

    /// Visit as an Android phone instead of a desktop; adds "-phone" to the names of the report
    /// files and of the result in the cluster
    #[arg(long, conflicts_with = "har")]
    phone: bool,

    /// Read a recording instead of using a browser; repeat for `control` and at least one of `gpc`
    /// and `opt-out`
    #[arg(
        long,
        value_name = "SCENARIO=FILE",
        value_parser = parse_har,
        conflicts_with_all = ["browser_arg", "watch", "page_timeout", "interval", "time_limit"]
    )]
    har: Vec<(Scenario, PathBuf)>,

    /// Chrome or Chromium executable [default: the first one found]
    #[arg(long, env = "REFRAIN_BROWSER", value_name = "FILE")]
    browser: Option<PathBuf>,

    /// Extra flag for the browser, such as --browser-arg=--proxy-server=HOST:PORT; can be repeated
    #[arg(long, value_name = "FLAG", allow_hyphen_values = true)]
    browser_arg: Vec<String>,

    /// Time to watch each page after it has loaded
    #[arg(long, value_name = "TIME", default_value = "5s", value_parser = time::parse_timeout)]
    watch: Duration,

    /// Time for a page to load, or for a step's element to appear
    #[arg(long, value_name = "TIME", default_value = "30s", value_parser = time::parse_timeout)]
    page_timeout: Duration,

    /// Minimum time between two page loads
    #[arg(long, value_name = "TIME", default_value = "1s", value_parser = time::parse_timeout)]
    interval: Duration,

    /// Time for the whole audit, after which it is inconclusive
    #[arg(long, value_name = "TIME", default_value = "2h", value_parser = time::parse_long_duration)]
    time_limit: Duration,

    /// Leave screenshots out of the report
    #[arg(long)]
    no_screenshots: bool,

    /// Report the result to the cluster, for the console and alerts; needs the `watch` permission
    #[arg(long)]
    report: bool,

    /// With --report, the site's name [default: its host name]
    #[arg(long, requires = "report", value_name = "NAME")]
    name: Option<String>,

    /// With --report, the time after which the next audit is overdue
    #[arg(
        long,
        requires = "report",
        value_name = "TIME",
        default_value = "2d",
        value_parser = time::parse_long_duration
    )]
    overdue_after: Duration,
}

fn parse_har(text: &str) -> Result<(Scenario, PathBuf), String> {
    let parts = text.split_once('=');
    let (scenario, path) = parts.ok_or("expected SCENARIO=FILE, such as control=control.har")?;
    Ok((scenario.parse()?, path.into()))
}

#[allow(clippy::needless_pass_by_value, reason = "an argument of `map_err`")]
fn usage(error: anyhow::Error) -> CommandError {
    CommandError::usage(format!("{error:#}"))
}

fn milliseconds(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

impl SiteArgs {
    pub async fn run(
        self,
        mut flags: ClientArgs,
        output: &Output,
        on_command_line: impl Fn(&str) -> bool,
    ) -> CommandResult {
        let site = Plan::new(&self.url, &[], None).map_err(usage)?;
        if !self.report {
            let cluster_flags = ["endpoint", "context", "timeout", "token_file", "ca_file"];
            if let Some(flag) = cluster_flags.into_iter().find(|flag| on_command_line(flag)) {
                let flag = flag.replace('_', "-");
                return Err(CommandError::usage(format!(
                    "--{flag} is a setting for the cluster, and requires --report"
                )));
            }
            return Ok(self.audit(output).await?.2);
        }
        let name = self.name.clone().unwrap_or_else(|| site.host().to_owned());
        if !ServiceName::parse(&name).is_ok_and(|name| !name.is_none()) {
            return Err(CommandError::usage(
                "--name must have 1 to 128 characters from a-z A-Z 0-9 . _ -",
            ));
        }
        let name = format!("{name}{}", self.name_suffix());
        if ServiceName::parse(&name).is_err() {
            return Err(CommandError::usage(
                "with --phone, --name can have at most 122 characters",
            ));
        }
        flags.resolve(on_command_line)?;
        let client = flags.long_lived_builder()?.build()?;
        let audited = self.audit(output).await;
        // An audit that could not run must replace an earlier pass.
        let (verdict, summary) = match &audited {
            Ok((verdict, summary, _)) => (*verdict, &**summary),
            Err(_) => (Verdict::Inconclusive, "The audit could not run. See its output."),
        };
        match (self.send(&client, &name, verdict, summary).await, verdict) {
            (Ok(()), _) => {
                output.note(format_args!("Reported the result to the cluster as {name}."));
            }
            (Err(failure), Verdict::Pass) => return Err(failure),
            // The audit's own exit status is more important.
            (Err(failure), _) => print_stderr(&failure.text()),
        }
        Ok(audited?.2)
    }

    /// Returns the suffix that separates a phone's results from the desktop's.
    fn name_suffix(&self) -> &'static str {
        if self.phone { "-phone" } else { "" }
    }

    /// Runs the audit and writes its reports. Returns its result, summary and exit status.
    async fn audit(&self, output: &Output) -> Result<(Verdict, String, u8), CommandError> {
        let plan = &mut Plan::new(&self.url, &self.page, self.config.as_deref()).map_err(usage)?;
        let default_path = PathBuf::from(format!("{}.inventory.toml", plan.host()));
        let path = self.inventory.as_ref().or(default_path.exists().then_some(&default_path));
        let inventory = Inventory::load(path.map(PathBuf::as_path), plan).map_err(usage)?;
        fs::create_dir_all(&self.out).map_err(CommandError::file("create", &self.out))?;
        tempfile::tempfile_in(&self.out).map_err(CommandError::file("write to", &self.out))?;

        let (started, mut started_at) = (Instant::now(), SystemClock.now().timestamp());
        started_at.nanos = 0;
        let has_browser = self.har.is_empty();
        let runs = if has_browser {
            self.browse(plan, output).await?
        } else {
            self.read_recordings(plan)?
        };
        let method = Method {
            started_at: started_at.to_string(),
            duration_ms: milliseconds(started.elapsed()),
            browser: runs.first().filter(|_| has_browser).map(|run| run.browser.clone()),
            device: has_browser.then_some(if self.phone { "phone" } else { "desktop" }),
            watch_ms: has_browser.then(|| milliseconds(self.watch)),
            location: self.location.clone(),
        };
        let report = evaluate(plan, &inventory, &runs, method);

        let mut json = json!(report);
        let name = format!("{}{}", report.site, self.name_suffix());
        let [html_path, json_path] = save(&self.out, &name, &report, &format!("{json:#}\n"))?;
        let mut text = summary::text(&report, output.paint);
        text = format!("{text}\n{}", output.paint.field("Report", html_path.display()));
        json["files"] =
            json!({ "html": html_path.to_string_lossy(), "json": json_path.to_string_lossy() });
        if let (None, Some(draft)) = (path, Inventory::draft(&report)) {
            match refrain_base::atomic_file::write(&default_path, 0o644, draft) {
                Ok(()) => {
                    let hint =
                        format!("{} (a draft; review it for the next run)", default_path.display());
                    text = format!("{text}\n{}", output.paint.field("Inventory", hint));
                    json["files"]["inventory"] = json!(default_path.to_string_lossy());
                }
                Err(error) => {
                    print_stderr(&CommandError::file("write", &default_path)(error).text());
                }
            }
        }
        output.show(text, json)?;
        let status = match report.result {
            Verdict::Pass => exit::OK,
            Verdict::Fail => exit::DENIED,
            Verdict::Inconclusive => exit::ALARM,
        };
        Ok((report.result, report.summary, status))
    }

    fn read_recordings(&self, plan: &mut Plan) -> Result<Vec<Run>, CommandError> {
        let mut runs = Vec::new();
        for (index, (scenario, path)) in self.har.iter().enumerate() {
            if self.har[..index].iter().any(|(other, _)| other == scenario) {
                return Err(CommandError::usage(format!(
                    "--har names the {} scenario twice",
                    scenario.name()
                ))
                .advise("record all pages of a scenario in one file"));
            }
            let run = read_har(path, *scenario, plan);
            runs.push(run.map_err(|error| CommandError::data(format!("{error:#}")))?);
        }
        Ok(runs)
    }

    async fn browse(&self, plan: &Plan, output: &Output) -> Result<Vec<Run>, CommandError> {
        let program = Browser::find(self.browser.as_deref()).ok_or_else(|| {
            let message = match &self.browser {
                Some(path) => format!("the browser {} is not an executable file", path.display()),
                None => "cannot find Chrome or Chromium".to_owned(),
            };
            CommandError::other(message).advise(INSTALL_ADVICE)
        })?;
        let mut arguments = self.browser_arg.clone();
        if rustix::process::geteuid().is_root()
            && !arguments.iter().any(|flag| flag == "--no-sandbox")
        {
            output.note("The browser runs without its sandbox, which does not work for root.");
            arguments.push("--no-sandbox".to_owned());
        }
        let browser = Browser {
            program,
            arguments,
            timing: Timing {
                watch: self.watch,
                page_timeout: self.page_timeout,
                interval: self.interval,
                time_limit: self.time_limit,
            },
            takes_screenshots: !self.no_screenshots,
            is_phone: self.phone,
        };
        let (spinner, visits) = (spinner(), Cell::new(0));
        spinner.set_message(format!("Opening {}", plan.host()));
        let progress = |scenario: Scenario, page: &str| {
            visits.set(visits.get() + 1);
            let line = format!("[{}/{}] {}: {page}", visits.get(), plan.visits(), scenario.title());
            if spinner.is_hidden() {
                output.note(line);
            } else {
                spinner.set_message(line);
            }
        };
        let stop = shutdown_signal()?;
        let result = tokio::select! {
            runs = browser.record(plan, &progress) => runs.map_err(|error| {
                let failure = CommandError::other(format!("{error:#}"));
                if format!("{error:#}").contains("sandbox") {
                    return failure.advise("in a disposable container, use --browser-arg=--no-sandbox");
                }
                failure
            }),
            () = stop => Err(CommandError::other("the audit was interrupted")),
        };
        spinner.finish_and_clear();
        result
    }

    async fn send(
        &self,
        client: &Client,
        name: &str,
        verdict: Verdict,
        summary: &str,
    ) -> Result<(), CommandError> {
        let audit = SiteAudit {
            name,
            verdict,
            summary,
            finished_at: Some(SystemClock.now().timestamp()),
            age_ms: 0,
            max_age_ms: milliseconds(self.overdue_after),
        };
        let sent = client.report_connector(audit.to_status()).await;
        sent.map_err(|error| {
            CommandError::from(error).advise("the result may not have reached the cluster")
        })
    }
}

/// Writes the HTML and the JSON report under a dated name. Never replaces an earlier report.
fn save(
    directory: &Path,
    name: &str,
    report: &Report,
    json: &str,
) -> Result<[PathBuf; 2], CommandError> {
    let stem = format!("{name}-{}", report.method.started_at).replace(':', "");
    let mut number = 1;
    loop {
        let suffix = if number == 1 { String::new() } else { format!("-{number}") };
        let paths = ["html", "json"].map(|kind| directory.join(format!("{stem}{suffix}.{kind}")));
        let write = |path: &Path, contents: &str| {
            let mut file = fs::File::create_new(path)?;
            file.write_all(contents.as_bytes()).and_then(|()| file.sync_all())
        };
        match write(&paths[0], &report.html()).and_then(|()| write(&paths[1], json)) {
            Ok(()) => return Ok(paths),
            Err(error) if error.kind() == std::io::ErrorKind::AlreadyExists && number < 100 => {
                number += 1;
            }
            Err(error) => return Err(CommandError::file("write to", directory)(error)),
        }
    }
}
