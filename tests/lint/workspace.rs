//! Checks that `cargo install` works on the workspace, that `cargo test` covers every package, and
//! that all builds use the same set of features.

use std::{collections::BTreeSet, process::Command};

use serde_json::Value;

use crate::{
    assert_no_violations,
    source::{files, root},
};

fn cargo(args: &[&str]) -> String {
    let cargo = std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into());
    let output = Command::new(cargo)
        .current_dir(root())
        .args(args)
        .args(["--offline", "--locked"])
        .output()
        .expect("failed to run cargo");
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "cargo {args:?} failed:\n{stderr}");
    String::from_utf8(output.stdout).expect("UTF-8")
}

/// Returns one line for each package that `cargo tree` lists: name, version and enabled features.
pub fn tree(args: &[&str]) -> BTreeSet<String> {
    let output = cargo(&[&["tree", "--prefix=none", "--format={p} [{f}]"], args].concat());
    let lines = output.lines().filter(|line| !line.is_empty());
    lines.map(|line| line.trim_end_matches(" (*)").to_owned()).collect()
}

fn metadata() -> Value {
    serde_json::from_str(&cargo(&["metadata", "--format-version=1", "--no-deps"])).expect("JSON")
}

fn list<'a>(value: &'a Value, key: &str) -> &'a [Value] {
    value[key].as_array().expect("expected a JSON array")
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

/// `cargo test` silently skips packages that are not default members.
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
    assert_no_violations(untested.map(|file| format!("{} is not in `default-members`", file.path)));
}

/// Cargo rebuilds a package and all of its dependents whenever the package's feature set changes.
#[test]
fn workspace_hack_enables_every_feature_of_the_test_build() {
    // Exclude build dependencies and proc macros, whose features are resolved separately.
    let all = tree(&["--edges=normal,dev,no-proc-macro"]);
    let shared = tree(&["--edges=normal,no-proc-macro", "--package=workspace-hack"]);
    let run = tree(&["--edges=normal,no-proc-macro"]);
    let differing = shared.union(&run).filter(|line| !all.contains(*line));
    assert_no_violations(differing.map(|line| {
        let name = line.split_inclusive(' ').next().expect("line starts with a package name");
        let tested: Vec<_> = all.iter().filter(|line| line.starts_with(name)).collect();
        format!(
            "{line} differs from {tested:?}: add the missing features to \
             tests/workspace-hack/Cargo.toml"
        )
    }));
}

/// Without these dev-dependencies, `cargo test -p NAME` would rebuild the crate's dependencies.
#[test]
fn crate_tests_enable_workspace_hack_and_test_util() {
    let metadata = metadata();
    let packages = list(&metadata, "packages");
    let mut violations = Vec::new();
    for package in packages {
        let name = package["name"].as_str().expect("package has a name");
        if ["refrain-lint", "workspace-hack"].contains(&name) {
            continue;
        }
        let direct = list(package, "dependencies");
        if !direct.iter().any(|dependency| dependency["name"] == "workspace-hack") {
            violations.push(format!("{name} needs workspace-hack as a dev-dependency"));
        }
        // Collect the workspace members that this package depends on, directly or transitively.
        let mut reached = vec![package];
        let mut next = 0;
        while let Some(from) = reached.get(next).copied() {
            next += 1;
            for dependency in list(from, "dependencies") {
                let member = packages.iter().find(|member| member["name"] == dependency["name"]);
                reached.extend(member.filter(|member| !reached.contains(member)));
            }
        }
        for member in &reached[1..] {
            let enables = |dependency: &Value| {
                dependency["name"] == member["name"] && dependency["uses_default_features"] == true
            };
            if member["features"].get("test-util").is_some() && !direct.iter().any(enables) {
                violations.push(format!(
                    "{name} needs {} as a dev-dependency with `default-features = true`",
                    member["name"]
                ));
            }
        }
    }
    assert_no_violations(violations);
}
