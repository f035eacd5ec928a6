//! Runs a Postgres primary and one synchronous standby in a temporary directory.

use std::fs::{self, File};
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use rustix::process::{Pid, Signal, geteuid, kill_process};
use tempfile::TempDir;
use tokio::time::{Instant, sleep};
use tokio_postgres::{Client, NoTls};

use super::{free_ports, procfs};

const PROGRAMS: [&str; 3] = ["initdb", "pg_basebackup", "postgres"];

/// Handle to both servers. Stops them on drop.
pub struct Servers {
    postmasters: Vec<Child>,
    primary_port: u16,
    /// The directory that contains `PROGRAMS`.
    programs: PathBuf,
    /// The user and group IDs for the servers, which cannot run as root.
    user: Option<(u32, u32)>,
    dir: TempDir,
}

impl Drop for Servers {
    fn drop(&mut self) {
        for postmaster in self.postmasters.iter_mut().rev() {
            // Unlike SIGKILL, an immediate shutdown also ends the children and frees shared memory.
            let _ = kill_process(Pid::from_child(postmaster), Signal::QUIT);
            let _ = postmaster.wait();
        }
    }
}

impl Servers {
    /// Starts both servers and waits until replication is synchronous. Returns `None` if Postgres
    /// is not installed.
    pub async fn start() -> anyhow::Result<Option<Self>> {
        let Some(programs) = find_programs() else {
            return Ok(None);
        };
        let ports = free_ports(2)?;
        let mut servers = Self {
            postmasters: Vec::new(),
            primary_port: ports[0],
            programs,
            user: geteuid().is_root().then(unprivileged_user).transpose()?,
            dir: tempfile::tempdir()?,
        };
        if let Some((user, group)) = servers.user {
            std::os::unix::fs::chown(servers.dir.path(), Some(user), Some(group))?;
        }
        servers.run("initdb", "-D primary -U bench -A trust -E UTF8 --locale=C")?;
        servers.spawn("primary", ports[0], "*")?;
        servers.wait_for_row("SELECT 1").await?;
        let backup = format!("-D standby -U bench -h 127.0.0.1 -p {} -R -c fast", ports[0]);
        servers.run("pg_basebackup", &backup)?;
        servers.spawn("standby", ports[1], "")?;
        let synchronous = "SELECT 1 FROM pg_stat_replication WHERE sync_state = 'sync'";
        servers.wait_for_row(synchronous).await?;
        Ok(Some(servers))
    }

    /// Opens a connection to the primary.
    pub async fn connect(&self) -> anyhow::Result<Client> {
        let port = self.primary_port;
        let config = format!("host=127.0.0.1 port={port} user=bench dbname=postgres");
        let (client, connection) = tokio_postgres::connect(&config, NoTls).await?;
        tokio::spawn(connection);
        Ok(client)
    }

    /// Returns the process IDs of the postmasters and their current children.
    pub fn processes(&self) -> Vec<u32> {
        let postmasters: Vec<u32> = self.postmasters.iter().map(Child::id).collect();
        procfs::with_children(&postmasters)
    }

    /// Builds a command from space-separated `arguments`. Its output goes to the shared log.
    fn command(&self, program: &str, arguments: &str) -> anyhow::Result<Command> {
        let path = self.dir.path().join("log");
        let log = File::options().create(true).append(true).open(path)?;
        let mut command = Command::new(self.programs.join(program));
        command
            .args(arguments.split(' '))
            .current_dir(self.dir.path())
            .stdin(Stdio::null())
            .stdout(log.try_clone()?)
            .stderr(log);
        if let Some((user, group)) = self.user {
            command.uid(user).gid(group);
        }
        Ok(command)
    }

    fn run(&self, program: &str, arguments: &str) -> anyhow::Result<()> {
        let status = self.command(program, arguments)?.status();
        let status = status.with_context(|| format!("cannot run {program}"))?;
        ensure!(status.success(), "{program} failed:\n{}", self.log());
        Ok(())
    }

    fn spawn(&mut self, data: &str, port: u16, standbys: &str) -> anyhow::Result<()> {
        let arguments = format!(
            "-D {data} -h 127.0.0.1 -p {port} -c unix_socket_directories= \
             -c synchronous_commit=on -c synchronous_standby_names={standbys}"
        );
        let postmaster = self.command("postgres", &arguments)?.spawn()?;
        self.postmasters.push(postmaster);
        Ok(())
    }

    async fn wait_for_row(&self, query: &str) -> anyhow::Result<()> {
        let deadline = Instant::now() + Duration::from_secs(30);
        while Instant::now() < deadline {
            if let Ok(client) = self.connect().await
                && client.query_one(query, &[]).await.is_ok()
            {
                return Ok(());
            }
            sleep(Duration::from_millis(100)).await;
        }
        bail!("PostgreSQL did not become ready:\n{}", self.log())
    }

    fn log(&self) -> String {
        fs::read_to_string(self.dir.path().join("log")).unwrap_or_default()
    }
}

/// Searches `PATH` and then Debian's directories, newest version first.
fn find_programs() -> Option<PathBuf> {
    let versions = fs::read_dir("/usr/lib/postgresql").into_iter().flatten();
    let mut debian: Vec<PathBuf> =
        versions.flatten().map(|entry| entry.path().join("bin")).collect();
    debian.sort();
    let path = std::env::var_os("PATH").unwrap_or_default();
    let mut directories = std::env::split_paths(&path).chain(debian.into_iter().rev());
    directories.find(|directory| has_programs(directory))
}

fn has_programs(directory: &Path) -> bool {
    PROGRAMS.iter().all(|program| directory.join(program).is_file())
}

/// Returns the user and group IDs of `postgres`, or else of `nobody`.
fn unprivileged_user() -> anyhow::Result<(u32, u32)> {
    let users = fs::read_to_string("/etc/passwd")?;
    let find = |prefix: &str| -> Option<(u32, u32)> {
        let line = users.lines().find(|line| line.starts_with(prefix))?;
        let mut ids = line.split(':').skip(2);
        Some((ids.next()?.parse().ok()?, ids.next()?.parse().ok()?))
    };
    find("postgres:")
        .or_else(|| find("nobody:"))
        .context("PostgreSQL cannot run as root; create the user postgres or use another account")
}
