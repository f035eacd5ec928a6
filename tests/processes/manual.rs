//! Verifies the documentation against the binary. Covers the quick start, the tutorial, the scripts
//! in the guides, and every command and flag that the docs mention.

use std::{
    env, fs,
    path::{Path, PathBuf},
    process::{Command, Output},
};

use test_support::{
    Node, binary, root,
    script::{
        DEFAULT_ADDRESSES, REQUIRES, assert_contains_in_order, blocks, run_script, shell_blocks,
    },
    shown::output_matches,
    skip,
};

/// Returns the path and text of the README, the changelog and every page of the manual.
fn pages() -> Vec<(PathBuf, String)> {
    let docs = ["docs", "docs/design", "docs/guides", "docs/reference"]
        .into_iter()
        .flat_map(|dir| fs::read_dir(root().join(dir)).unwrap());
    let docs = docs.map(|page| page.unwrap().path());
    let docs = docs.filter(|page| page.extension().is_some_and(|extension| extension == "md"));
    let pages = docs.chain([root().join("README.md"), root().join("CHANGELOG.md")]);
    pages.map(|path| (path.clone(), fs::read_to_string(path).unwrap())).collect()
}

/// Runs the `console` blocks of each page in order, against a new node.
#[tokio::test]
async fn shown_output_matches_the_binary() {
    let programs = binary().parent().unwrap().display();
    let path = format!("{programs}:{}", env::var("PATH").unwrap_or_default());
    let mut commands = 0;
    for (page, text) in pages() {
        let blocks = blocks(&text, "console");
        if blocks.is_empty() {
            continue;
        }
        let (data, dir) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let node = Node::start_single(&data).await;
        for step in blocks.concat().chunk_by(|_, next| !next.starts_with("$ ")) {
            let (command, expected) = step.split_first().unwrap();
            let output = Command::new("sh")
                .args(["-c", command.trim_start_matches("$ ")])
                .current_dir(&dir)
                .env("PATH", &path)
                .env("REFRAIN_ENDPOINT", format!("http://{}", node.client))
                .output()
                .unwrap();
            let printed = String::from_utf8(output.stdout).unwrap();
            assert!(output_matches(expected, &printed), "{}: {command}\n{printed}", page.display());
            // Wildcards match a failed command too.
            let is_hidden = expected.iter().all(|line| *line == "...");
            assert!(output.status.success() || !is_hidden, "{}: {command} failed", page.display());
            commands += 1;
        }
    }
    assert!(commands > 0, "the manual shows no output");
}

#[test]
fn readme_cluster_denies_over_grpc() {
    if Command::new("grpcurl").arg("-version").output().is_err() {
        return skip("grpcurl", "grpcurl is not installed");
    }
    let script = DEFAULT_ADDRESSES.to_owned() + &shell_blocks("../README.md")[1];
    assert_contains_in_order(&run_script(&script, &[]), &["DECISION_DENY", r#""SERVING""#]);
}

#[test]
fn readme_backup_restores_a_deleted_directory() {
    let example = shell_blocks("../README.md")[2].replace("# DENY", "|| test $? = 3");
    let script = DEFAULT_ADDRESSES.to_owned() + &example;
    assert_contains_in_order(&run_script(&script, &[]), &["restored", "signup form", "DENY"]);
}

#[test]
fn pages_with_unmarked_shell_blocks_have_tests() {
    for (path, text) in pages() {
        if blocks(&text, "sh").iter().all(|block| block[0].starts_with(REQUIRES)) {
            continue;
        }
        let name = format!(r#"["/]{}""#, path.file_name().unwrap().display());
        let mut search = Command::new("grep");
        search.args([
            "-rq",
            "--include=*.rs",
            "--include=*.py",
            &name,
            "tests",
            "clients/python/tests",
        ]);
        assert!(
            search.current_dir(root()).status().unwrap().success(),
            "no test reads {}",
            path.display()
        );
    }
}

#[test]
fn documented_cluster_setup_works_in_ten_commands() {
    let setup = shell_blocks("guides/deploy.md").remove(0);
    // Indented lines continue the previous command.
    let commands = setup.lines().filter(|line| !line.starts_with(' ')).count();
    assert_eq!(commands, 10, "{setup}");
    let declare = shell_blocks("guides/deploy.md").remove(1);
    assert!(declare.contains("--identifier-types"), "{declare}");
    let script = setup
        + &declare
        + "refrain opt-out --email ada@example.com --purpose sale\n\
           refrain check --email ada@example.com --purpose sale || test $? = 3\n\
           refrain backup verify backups --key backup.key\n";
    let printed = run_script(&script, &[]);
    assert!(printed.contains("DENY"), "{printed}");
}

#[test]
fn tutorial_works_as_typed() {
    let Some(python) = env::var_os("TEST_PYTHON") else {
        return skip("python", "TEST_PYTHON is not set");
    };
    let steps = shell_blocks("tutorial.md");
    let script = format!(
        "{DEFAULT_ADDRESSES}PATH={}:$PATH\n{}cat node.log\n",
        Path::new(&python).parent().unwrap().display(),
        steps.concat()
    );
    let printed = run_script(&script, &[]);
    assert_contains_in_order(
        &printed,
        &[
            "DEFAULT_ALLOW",
            "Recommended for you: green tea",
            "Personalization is turned off",
            "Recommendations are unavailable",
            "the console is at http://127.0.0.1:",
        ],
    );
}

#[test]
fn phone_number_check_logs_no_library_warnings() {
    let script = format!(
        "{DEFAULT_ADDRESSES}refrain serve > node.log 2>&1 &\n\
         refrain check --phone +80012345678 --purpose sale\n\
         kill $!\nwait $!\ncat node.log\n"
    );
    let printed = run_script(&script, &[]);
    assert!(printed.contains("listening") && !printed.contains("region code"), "{printed}");
}

/// Runs `refrain` with the given subcommands and `--help`.
fn help(commands: &[&str]) -> Output {
    let mut refrain = Command::new(binary());
    refrain.args(commands).arg("--help").output().unwrap()
}

/// Extracts the `refrain` invocations from a page's shell blocks and inline code.
fn calls(text: &str) -> Vec<&str> {
    let mut calls = Vec::new();
    for line in blocks(text, "sh").concat() {
        let code = line.split('#').next().unwrap_or_default();
        let call = code.strip_prefix("refrain ");
        calls.extend(call.or_else(|| Some(code.split_once(" /refrain ")?.1)));
    }
    let prose = text.lines().filter(|line| !line.starts_with("```"));
    for line in prose {
        let spans = line.split('`').skip(1).step_by(2);
        calls.extend(spans.filter_map(|span| span.strip_prefix("refrain ")));
    }
    calls
}

#[test]
fn documented_commands_and_flags_exist() {
    let mut bad = Vec::new();
    let mut seen = 0;
    for (path, text) in pages() {
        for call in calls(&text) {
            let call = call.split(['#', ';', '|', '>']).next().unwrap_or_default();
            let args: Vec<&str> = call.split_whitespace().collect();
            let commands = args.iter().copied().take_while(|word| {
                word.bytes().all(|byte| byte.is_ascii_lowercase() || byte == b'-')
                    && !word.starts_with('-')
            });
            // The `help` subcommand does not accept `--help`.
            let commands: Vec<&str> = commands.filter(|word| *word != "help").collect();
            let output = help(&commands);
            let help = String::from_utf8_lossy(&output.stdout).into_owned();
            let flags = args.iter().filter(|word| word.starts_with("--"));
            let missing: Vec<_> = flags.filter(|flag| !help.contains(**flag)).collect();
            if !output.status.success() || !missing.is_empty() {
                bad.push(format!("{}: refrain {call} {missing:?}", path.display()));
            }
            seen += 1;
        }
    }
    assert!(bad.is_empty(), "\n{}", bad.join("\n"));
    assert!(seen > 20, "found only {seen} invocations");
}
