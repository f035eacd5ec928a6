//! A `refrain sync` process.

use std::{
    fs::{self, File},
    path::PathBuf,
    process::{Child, Command, Output, Stdio},
};

use tempfile::TempDir;

use crate::Node;
use crate::binary;
use crate::eventually;

/// A configuration file, and the `refrain sync` process that runs it. Killed on drop.
pub struct Connector {
    dir: TempDir,
    pub child: Option<Child>,
}

impl Drop for Connector {
    fn drop(&mut self) {
        self.kill();
    }
}

impl Connector {
    pub fn new(nodes: &[Node], config: &str) -> Self {
        let connector = Self { dir: tempfile::tempdir().unwrap(), child: None };
        let endpoints: Vec<_> = nodes.iter().map(|node| &node.client).collect();
        let config = match nodes {
            [] => config.to_owned(),
            _ => format!("cluster.endpoints = {endpoints:?}\n{config}"),
        };
        fs::write(connector.path("refrain-sync.toml"), config).unwrap();
        connector
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    fn command(&self) -> Command {
        let mut command = Command::new(binary());
        command.arg("sync").current_dir(&self.dir).stdin(Stdio::null());
        command
    }

    pub fn run(&self, args: &[&str]) -> Output {
        self.command().args(args).output().unwrap()
    }

    pub fn start(&mut self) {
        let log = File::create(self.path("log")).unwrap();
        let child = self.command().args(["--timeout", "2s"]).stderr(log).spawn();
        self.child = Some(child.unwrap());
    }

    pub fn kill(&mut self) {
        if let Some(mut child) = self.child.take() {
            child.kill().unwrap();
            child.wait().unwrap();
        }
    }

    pub fn log(&self) -> String {
        fs::read_to_string(self.path("log")).unwrap()
    }

    pub async fn until_logged(&self, text: &str) {
        eventually(text, || async { self.log().contains(text).then_some(()) }).await;
    }
}
