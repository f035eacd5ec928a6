//! `refrain demo`, as somebody runs it who then follows its links.

use std::{
    io::{BufRead as _, BufReader},
    process::{Child, Command, Stdio},
};

use rustix::process::{Pid, Signal, kill_process};

use crate::support::{REFRAIN, get_page};

/// Ended as by Ctrl-C, since a killed demo would leave its folder.
struct Demo(Child);

impl Drop for Demo {
    fn drop(&mut self) {
        kill_process(Pid::from_child(&self.0), Signal::INT).unwrap();
        self.0.wait().unwrap();
    }
}

#[test]
#[ignore = "slow: .ci/run"]
fn the_links_of_the_demo_open_the_console_and_a_persons_page() {
    let mut command = Command::new(REFRAIN);
    let mut demo = Demo(command.arg("demo").stdout(Stdio::piped()).spawn().unwrap());
    let lines = BufReader::new(demo.0.stdout.as_mut().unwrap()).lines();
    let lines = lines.map(Result::unwrap);
    let said: Vec<_> = lines.take_while(|it| !it.starts_with("Ctrl-C")).collect();
    let said = said.join("\n");
    let opened = |path: &str| {
        let mut words = said.split_whitespace();
        let link = words.find(|it| it.starts_with("http://") && it.contains(path));
        let link = link.unwrap_or_else(|| panic!("no link to {path}:\n{said}"));
        get_page(link).unwrap()
    };
    assert!(opened("/console").contains("Services that broke the rules"));
    assert!(opened("/console/person").contains("Address, number or account"));
    assert!(opened("/u/").contains(r#"role="switch""#));
}
