//! A Postgres server in a temporary directory.

use std::{
    fs,
    io::Write as _,
    os::unix::{fs::chown, process::CommandExt as _},
    path::PathBuf,
    process::{Command, Output, Stdio},
};

use tempfile::TempDir;

use crate::expect;
use crate::free_port;
use crate::skip;
use crate::write_secret;

/// The user and group ID of `nobody`. The server cannot run as root.
const NOBODY: u32 = 65_534;

pub struct Database {
    pub port: u16,
    pub programs: PathBuf,
    dir: TempDir,
}

impl Drop for Database {
    fn drop(&mut self) {
        let _ = self.command("pg_ctl", "stop -D data -m immediate").output();
    }
}

impl Database {
    /// Starts a server, or returns `None` with a notice if Postgres is not installed.
    pub fn start() -> Option<Self> {
        let versions = fs::read_dir("/usr/lib/postgresql").into_iter().flatten();
        let programs = versions.map(|entry| entry.unwrap().path().join("bin"));
        let Some(programs) = programs.filter(|bin| bin.join("postgres").exists()).max() else {
            skip("postgres", "Debian's postgresql package is not installed");
            return None;
        };
        let database = Self {
            port: free_port(),
            programs,
            dir: tempfile::tempdir().unwrap(),
        };
        database.give_to_server("");
        database.run(
            "initdb",
            "-D data -U postgres -A trust -E UTF8 --locale=C --no-sync",
        );
        database.configure(&format!(
            "port = {}\nlisten_addresses = '127.0.0.1'\nunix_socket_directories = ''\nfsync = off",
            database.port
        ));
        database.run("pg_ctl", "start -D data -l log");
        Some(database)
    }

    /// Appends settings, which take effect with the next start.
    pub fn configure(&self, settings: &str) {
        let path = self.dir.path().join("data/postgresql.conf");
        writeln!(
            fs::File::options().append(true).open(path).unwrap(),
            "{settings}"
        )
        .unwrap();
    }

    /// Writes a private file into the data directory.
    pub fn write_secret(&self, name: &str, content: &str) {
        let name = format!("data/{name}");
        write_secret(&self.dir.path().join(&name), content);
        self.give_to_server(&name);
    }

    pub fn restart(&self) {
        self.run("pg_ctl", "restart -D data -l log -m immediate");
    }

    /// Runs a script as `role` and returns its rows, separated by spaces.
    pub fn sql(&self, role: &str, script: &str) -> String {
        let output = expect(&self.psql(role, script), 0);
        output.trim_end().replace('\n', " ")
    }

    pub fn psql(&self, role: &str, script: &str) -> Output {
        let args = format!(
            "-XqtA -v ON_ERROR_STOP=1 -h 127.0.0.1 -p {} -U {role} postgres",
            self.port
        );
        let mut psql = self.command("psql", &args);
        psql.stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped());
        let mut psql = psql.spawn().unwrap();
        psql.stdin
            .take()
            .unwrap()
            .write_all(script.as_bytes())
            .unwrap();
        psql.wait_with_output().unwrap()
    }

    fn give_to_server(&self, name: &str) {
        if rustix::process::geteuid().is_root() {
            chown(self.dir.path().join(name), Some(NOBODY), Some(NOBODY)).unwrap();
        }
    }

    fn run(&self, program: &str, args: &str) {
        expect(&self.command(program, args).output().unwrap(), 0);
    }

    fn command(&self, program: &str, args: &str) -> Command {
        let mut command = Command::new(self.programs.join(program));
        command
            .args(args.split(' '))
            .current_dir(&self.dir)
            .env("HOME", self.dir.path());
        if rustix::process::geteuid().is_root() {
            command.uid(NOBODY).gid(NOBODY);
        }
        command
    }
}
