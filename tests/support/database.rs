//! A Postgres server in a temporary directory.

use std::{
    fs,
    io::{self, BufRead as _, BufReader, PipeReader, Write as _},
    os::unix::{fs::chown, process::CommandExt as _},
    path::PathBuf,
    process::{Child, Command, Output, Stdio},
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

/// A `psql` process that keeps its connection between statements. Killed on drop.
pub struct Session {
    psql: Child,
    output: BufReader<PipeReader>,
}

impl Drop for Session {
    fn drop(&mut self) {
        let _ = self.psql.kill();
        let _ = self.psql.wait();
    }
}

impl Session {
    /// Sends statements without waiting for their results.
    pub fn send(&mut self, script: &str) {
        let input = self.psql.stdin.as_mut().unwrap();
        writeln!(input, "{script};\n\\echo END").unwrap();
    }

    /// Returns the rows and errors of the statements that were sent, separated by spaces.
    pub fn receive(&mut self) -> String {
        let lines = (&mut self.output).lines().map(Result::unwrap);
        let lines: Vec<_> = lines.take_while(|line| line != "END").collect();
        lines.join(" ")
    }

    pub fn run(&mut self, script: &str) -> String {
        self.send(script);
        self.receive()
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
        let database = Self { port: free_port(), programs, dir: tempfile::tempdir().unwrap() };
        database.give_to_server("");
        database.run("initdb", "-D data -U postgres -A trust -E UTF8 --locale=C --no-sync");
        database.configure(&format!(
            "port = {}\nlisten_addresses = '127.0.0.1'\nunix_socket_directories = ''\nfsync = off",
            database.port
        ));
        database.run("pg_ctl", "start -D data -l log");
        Some(database)
    }

    /// Starts a streaming replica.
    #[must_use]
    pub fn replica(&self) -> Self {
        let replica = Self {
            port: free_port(),
            programs: self.programs.clone(),
            dir: tempfile::tempdir().unwrap(),
        };
        replica.give_to_server("");
        let args = format!("-h 127.0.0.1 -p {} -U postgres -D data -RN -c fast", self.port);
        replica.run("pg_basebackup", &args);
        replica.configure(&format!("port = {}", replica.port));
        replica.run("pg_ctl", "start -D data -l log");
        replica
    }

    /// Returns the output of `pg_dump`.
    pub fn dump(&self) -> String {
        let args = format!("-h 127.0.0.1 -p {} -U postgres postgres", self.port);
        expect(&self.command("pg_dump", &args).output().unwrap(), 0)
    }

    pub fn session(&self, role: &str) -> Session {
        let args = format!("-XqtA -h 127.0.0.1 -p {} -U {role} postgres", self.port);
        let (reader, writer) = io::pipe().unwrap();
        let mut psql = self.command("psql", &args);
        psql.stdin(Stdio::piped()).stdout(writer.try_clone().unwrap()).stderr(writer);
        Session { psql: psql.spawn().unwrap(), output: BufReader::new(reader) }
    }

    /// Appends settings, which take effect with the next start.
    pub fn configure(&self, settings: &str) {
        let path = self.dir.path().join("data/postgresql.conf");
        writeln!(fs::File::options().append(true).open(path).unwrap(), "{settings}").unwrap();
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
        let args =
            format!("-XqtA -v ON_ERROR_STOP=1 -h 127.0.0.1 -p {} -U {role} postgres", self.port);
        let mut psql = self.command("psql", &args);
        psql.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut psql = psql.spawn().unwrap();
        psql.stdin.take().unwrap().write_all(script.as_bytes()).unwrap();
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
        command.args(args.split(' ')).current_dir(&self.dir).env("HOME", self.dir.path());
        if rustix::process::geteuid().is_root() {
            command.uid(NOBODY).gid(NOBODY);
        }
        command
    }
}
