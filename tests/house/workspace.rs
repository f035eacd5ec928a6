//! Checks that the workspace is installable, fully tested by `cargo test`, and built with one set of features.

use std::{collections::BTreeSet, process::Command};

use serde_json::Value;

use crate::{
    hold,
    source::{files, root},
};

fn cargo(args: &[&str]) -> String {
    let cargo = std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into());
    let output = Command::new(cargo)
        .current_dir(root())
        .args(args)
        .args(["--offline", "--locked"])
        .output()
        .expect("cargo runs");
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "cargo {args:?} failed:\n{stderr}");
    String::from_utf8(output.stdout).expect("UTF-8")
}

/// Returns one line for each package that `cargo tree` lists: name, version and enabled features.
pub fn tree(args: &[&str]) -> BTreeSet<String> {
    let output = cargo(&[&["tree", "--prefix=none", "--format={p} [{f}]"], args].concat());
    let lines = output.lines().filter(|line| !line.is_empty());
    lines
        .map(|line| line.trim_end_matches(" (*)").to_owned())
        .collect()
}

fn metadata() -> Value {
    serde_json::from_str(&cargo(&["metadata", "--format-version=1", "--no-deps"])).expect("JSON")
}

fn list<'a>(value: &'a Value, key: &str) -> &'a [Value] {
    value[key].as_array().expect("a list")
}

/// `cargo install --git` needs a package name if more than one package has a binary.
#[test]
fn workspace_has_one_binary() {
    let metadata = metadata();
    let packages = list(&metadata, "packages").iter();
    let binaries: Vec<&Value> = packages
        .flat_map(|package| list(package, "targets"))
        .filter(|target| target["kind"][0] == "bin")
        .map(|target| &target["name"])
        .collect();
    assert_eq!(binaries, ["refrain"]);
}

/// `cargo test` silently leaves out any other package.
#[test]
fn every_package_is_a_default_member() {
    let metadata = metadata();
    let tested = list(&metadata, "workspace_default_members");
    let manifests: Vec<&Value> = list(&metadata, "packages")
        .iter()
        .filter(|package| tested.contains(&package["id"]))
        .map(|package| &package["manifest_path"])
        .collect();
    let untested = files().into_iter().filter(|file| {
        let path = root().join(&file.path);
        path.ends_with("Cargo.toml") && !manifests.contains(&&Value::from(path.to_str()))
    });
    hold(untested.map(|file| format!("{} is not in `default-members`", file.path)));
}

/// A package that is built with other features is built again, with everything that depends on it.
#[test]
fn run_and_per_crate_tests_reuse_the_test_build() {
    let all = tree(&[]);
    let metadata = metadata();
    let mut selections = vec![("--edges=no-dev".to_owned(), "")];
    for package in list(&metadata, "packages") {
        let name = package["name"].as_str().expect("a name");
        // These two have no dependencies to share.
        if !["refrain-house", "workspace-hack"].contains(&name) {
            selections.push((format!("--package={name}"), name));
        }
    }
    let mut violations = Vec::new();
    for (selection, selected) in &selections {
        for line in tree(&[selection]).difference(&all) {
            let name = line.split(' ').next().expect("a name");
            if name != *selected {
                let prefix = format!("{name} ");
                let expected: Vec<_> = all
                    .iter()
                    .filter(|line| line.starts_with(&prefix))
                    .collect();
                violations.push(format!(
                    "{selection} builds {line}, but `cargo test` builds {expected:?}; enable the missing features in \
                     tests/workspace-hack/Cargo.toml, or `test-util` in the crate's dev-dependencies"
                ));
            }
        }
    }
    hold(violations);
}
