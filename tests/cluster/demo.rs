//! Runs `refrain demo` and opens the links that it prints.

use std::{
    io::{BufRead as _, BufReader},
    process::{Child, Command, Stdio},
};

use rustix::process::{Pid, Signal, kill_process};
use test_support::{binary, get_page};

/// A demo process that gets SIGINT on drop, because SIGKILL would leave its temporary directory
/// behind.
struct Demo(Child);

impl Drop for Demo {
    fn drop(&mut self) {
        kill_process(Pid::from_child(&self.0), Signal::INT).unwrap();
        self.0.wait().unwrap();
    }
}

#[test]
#[ignore = "slow: .ci/run full cluster"]
fn demo_links_open_console_and_preference_center() {
    let mut command = Command::new(binary());
    let mut demo = Demo(command.arg("demo").stdout(Stdio::piped()).spawn().unwrap());
    let lines = BufReader::new(demo.0.stdout.as_mut().unwrap()).lines();
    let lines = lines.map(Result::unwrap);
    let output: Vec<_> = lines.take_while(|line| !line.starts_with("Ctrl-C")).collect();
    let output = output.join("\n");
    let open_link = |path: &str| {
        let mut words = output.split_whitespace();
        let link = words.find(|word| word.starts_with("http://") && word.contains(path));
        let link = link.unwrap_or_else(|| panic!("no link to {path}:\n{output}"));
        get_page(link).unwrap()
    };
    assert!(open_link("/console").contains("Needs attention"));
    assert!(open_link("/console/person").contains("Email, phone number or account ID"));
    let declared = r#"<option value="ctv""#;
    assert!(open_link("/console/person").contains(declared));
    assert!(open_link("/u/").contains(r#"role="switch""#));
}

#[test]
#[ignore = "slow: .ci/run full cluster"]
fn provider_demo_suppresses_the_linked_address() {
    let output = Command::new(binary()).args(["demo", "--providers"]).output();
    let output = output.unwrap();
    let printed = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success(), "{output:?}");
    assert!(printed.contains("suppresses her address"), "{printed}");
}
