//! Runs a real Prometheus against the test nodes, using the shipped rules with shortened delays.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use serde_json::{Value, json};
use test_support::{KillOnDrop, eventually, http::get, root};

/// Factor by which alert delays are shortened. `MAX_DELAY_SECS` caps the result.
const SPEEDUP: u64 = 10;
const MAX_DELAY_SECS: u64 = 8;
/// Range used for `rate()` queries.
pub const RATE: &str = "15s";

/// Returns the absolute path of a file under `deploy`.
pub fn shipped(path: &str) -> PathBuf {
    root().join("deploy").join(path)
}

/// A Prometheus process that is killed on drop.
pub struct Prometheus {
    _child: KillOnDrop,
    address: String,
    targets: PathBuf,
}

impl Prometheus {
    /// Returns whether `prometheus` and `promtool` are installed.
    pub fn is_installed() -> bool {
        ["prometheus", "promtool"].into_iter().all(|program| {
            let version = Command::new(program).arg("--version").output();
            version.is_ok_and(|output| output.status.success())
        })
    }

    /// Starts Prometheus with its configuration, data and log in `dir`.
    pub async fn start(dir: &Path) -> Self {
        fs::create_dir_all(dir).unwrap();
        let rules = fs::read_to_string(shipped("prometheus/refrain.rules.yaml")).unwrap();
        fs::write(dir.join("rules.yaml"), shorten_delays(&rules)).unwrap();
        let targets = dir.join("targets.json");
        fs::write(&targets, "[]").unwrap();
        let config = "global: {scrape_interval: 1s, scrape_timeout: 1s, evaluation_interval: 1s}\n\
             rule_files: [rules.yaml]\n\
             scrape_configs:\n\
             - job_name: refrain\n  \
               file_sd_configs: [{files: [targets.json], refresh_interval: 1s}]\n";
        fs::write(dir.join("prometheus.yaml"), config).unwrap();
        let log = dir.join("prometheus.log");
        let output = fs::File::create(&log).unwrap();
        let child = Command::new("prometheus")
            .args(["--config.file=prometheus.yaml", "--storage.tsdb.path=data"])
            .arg("--web.listen-address=127.0.0.1:0")
            .current_dir(dir)
            .stdin(Stdio::null())
            .stdout(output.try_clone().unwrap())
            .stderr(output)
            .spawn()
            .unwrap();
        let mut prometheus = Self { _child: KillOnDrop(child), address: String::new(), targets };
        prometheus.address = eventually("Prometheus listens", || async {
            let contents = fs::read_to_string(&log).unwrap();
            let line = contents.lines().find(|line| line.contains("msg=\"Listening on\""))?;
            Some(line.split_once("address=")?.1.trim().to_owned())
        })
        .await;
        eventually("Prometheus is ready", || async {
            let ready = get(prometheus.address.as_str(), "/-/ready").await;
            (ready.status == 200).then_some(())
        })
        .await;
        prometheus
    }

    /// Sets the scrape targets, given as (name, address) pairs.
    pub fn scrape(&self, nodes: &[(String, String)]) {
        let targets = nodes
            .iter()
            .map(|(name, address)| json!({ "targets": [address], "labels": { "instance": name } }));
        let targets = targets.collect::<Value>().to_string();
        let temp = self.targets.with_extension("new");
        fs::write(&temp, targets).unwrap();
        fs::rename(temp, &self.targets).unwrap();
    }

    /// Returns the names of the alerts that are firing.
    pub async fn firing(&self) -> BTreeSet<String> {
        let response = self.json("/api/v1/alerts").await;
        let alerts = response["data"]["alerts"].as_array().unwrap();
        let firing = alerts.iter().filter(|alert| alert["state"] == "firing");
        firing.map(|alert| alert["labels"]["alertname"].as_str().unwrap().to_owned()).collect()
    }

    /// Runs an instant query and returns the value of each series as a string.
    pub async fn query(&self, expression: &str) -> Vec<String> {
        let encoded: String = form_urlencoded::byte_serialize(expression.as_bytes()).collect();
        let response = self.json(&format!("/api/v1/query?query={encoded}")).await;
        assert_eq!(response["status"], "success", "{expression}: {response}");
        let series = response["data"]["result"].as_array().unwrap();
        series.iter().map(|one| one["value"][1].as_str().unwrap().to_owned()).collect()
    }

    async fn json(&self, path: &str) -> Value {
        get(self.address.as_str(), path).await.json()
    }
}

/// Shortens the `for` delays and range selectors in `rules`.
fn shorten_delays(rules: &str) -> String {
    let line = |line: &str| {
        let Some((indent, time)) = line.split_once("for: ") else {
            return line.replace("[5m]", &format!("[{RATE}]"));
        };
        let seconds = seconds(time).as_secs() / SPEEDUP;
        format!("{indent}for: {}s", seconds.clamp(2, MAX_DELAY_SECS))
    };
    rules.lines().map(|text| line(text) + "\n").collect::<String>()
}

fn seconds(time: &str) -> Duration {
    let (number, unit) = time.trim().split_at(time.trim().len() - 1);
    let each = match unit {
        "s" => 1,
        "m" => 60,
        "h" => 3_600,
        "d" => 86_400,
        other => panic!("{time}: unknown unit {other}"),
    };
    Duration::from_secs(number.parse::<u64>().unwrap() * each)
}
