//! Demo nodes: child processes that exit together with the demo.

use std::{
    ffi::OsStr,
    fs::File,
    io::{self, Read as _, Seek as _, SeekFrom},
    path::{Path, PathBuf},
    process::Stdio,
    time::Duration,
};

use refrain_cli_client::CommandError;
use serde::Deserialize;
use tokio::{
    process::{Child, Command},
    time::{Instant, sleep},
};

const START_TIMEOUT: Duration = Duration::from_secs(60);

/// Name of the proxy rules file, which is stored next to the nodes' data directories.
pub const RULES_FILE: &str = "rules.toml";

/// Name of the pages file, which is stored next to the rules file.
pub const PAGES_FILE: &str = "pages.toml";

/// Name of the token key file, which is stored next to the rules file.
pub const TOKEN_KEY_FILE: &str = "token.key";

const LOG_TAIL_BYTES: u64 = 2_048;

pub struct DemoNode {
    pub number: usize,
    /// Client listen address, as `host:port`.
    pub client: String,
    /// Peer listen address, as `host:port`.
    pub peer: String,
    pub data: PathBuf,
    ready_file: PathBuf,
    log: PathBuf,
    pub token_key: PathBuf,
    process: Option<Child>,
}

/// Contents of the `--ready-file` that a node writes once it is listening.
#[derive(Deserialize)]
struct ReadyFile {
    client: String,
    peer: String,
}

impl DemoNode {
    /// Creates a node that will listen on OS-assigned ports. Does not start the process.
    pub fn new(number: usize, dir: &Path, token_key: &Path) -> Self {
        let path_for = |suffix: &str| dir.join(format!("node-{number}{suffix}"));
        Self {
            number,
            client: "127.0.0.1:0".to_owned(),
            peer: "127.0.0.1:0".to_owned(),
            data: path_for(""),
            ready_file: path_for(".ready"),
            log: path_for(".log"),
            token_key: token_key.to_owned(),
            process: None,
        }
    }

    /// Starts the process. A restart reuses the same data directory and ports.
    pub fn start(&mut self) -> io::Result<()> {
        match std::fs::remove_file(&self.ready_file) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            _ => {}
        }
        let mut command = command(std::env::current_exe()?, &self.log)?;
        command.args(["demo", "--node"]).arg(&self.data).args([&self.client, &self.peer]);
        self.process = Some(command.spawn()?);
        Ok(())
    }

    /// Waits until the node is listening, and stores the addresses that it bound.
    pub async fn wait_until_listening(&mut self) -> Result<(), CommandError> {
        let deadline = Instant::now() + START_TIMEOUT;
        loop {
            // A missing or partially written file fails to parse and is read again on the next
            // iteration.
            let ready = std::fs::read(&self.ready_file).unwrap_or_default();
            if let Ok(ready) = serde_json::from_slice::<ReadyFile>(&ready) {
                self.client = ready.client;
                self.peer = ready.peer;
                return Ok(());
            }
            if let Some(status) =
                self.process.as_mut().and_then(|process| process.try_wait().transpose())
            {
                let status = status?;
                return Err(self.failure_with_log(&format!("exited unexpectedly ({status})")));
            }
            if Instant::now() >= deadline {
                return Err(self.failure_with_log("did not start in time"));
            }
            sleep(Duration::from_millis(20)).await;
        }
    }

    /// Kills the process with SIGKILL.
    pub async fn kill(&mut self) -> io::Result<()> {
        match self.process.take() {
            Some(mut process) => process.kill().await,
            None => Ok(()),
        }
    }

    pub fn uri(&self) -> String {
        format!("http://{}", self.client)
    }

    fn failure_with_log(&self, problem: &str) -> CommandError {
        let failure = CommandError::other(format!("node {} {problem}", self.number));
        match tail(&self.log) {
            Ok(text) if !text.is_empty() => {
                failure.advise(format!("last lines of the node's log:\n{text}"))
            }
            _ => failure,
        }
    }
}

/// Builds a command that appends its output to `log`, inherits no `REFRAIN_*` variables and is
/// killed on drop.
pub fn command(program: impl AsRef<OsStr>, log: &Path) -> io::Result<Command> {
    let log = File::options().create(true).append(true).open(log)?;
    let mut command = Command::new(program);
    command
        .stdin(Stdio::null())
        .stdout(log.try_clone()?)
        .stderr(log)
        // Use a separate process group, so that Ctrl-C reaches only the demo, which then stops its
        // children.
        .process_group(0)
        .kill_on_drop(true);
    for (name, _) in std::env::vars_os().filter(|(name, _)| is_refrain_variable(name)) {
        command.env_remove(name);
    }
    Ok(command)
}

fn is_refrain_variable(name: &OsStr) -> bool {
    name.to_string_lossy().starts_with("REFRAIN_")
}

fn tail(path: &Path) -> io::Result<String> {
    let mut file = File::open(path)?;
    let length = file.metadata()?.len();
    file.seek(SeekFrom::Start(length.saturating_sub(LOG_TAIL_BYTES)))?;
    let mut bytes = Vec::new();
    file.take(LOG_TAIL_BYTES).read_to_end(&mut bytes)?;
    Ok(String::from_utf8_lossy(&bytes).trim().to_owned())
}
