//! Help layout: command groups, examples and the visibility of the global options.

use std::fmt::Write as _;

use clap::Command;

/// The commands in the short help.
const EVERYDAY: [(&str, &str); 1] = [(
    "Common commands",
    "demo serve context check opt-out opt-in history import scrub purpose cluster health",
)];

/// The top-level commands, grouped by task.
const GROUPS: [(&str, &str); 8] = [
    ("Get started", "demo serve context"),
    (
        "Decisions and preferences",
        "check opt-out opt-in preferences history identifiers evidence erase link page-link",
    ),
    ("Lists", "import imports scrub migrate drop"),
    ("Enforcement", "gate gates relay sync stamp watch"),
    ("Purposes and approvals", "purpose namespace apply schema services changes override"),
    (
        "Compliance and audit",
        "statistics report processing violations score anomalies receipt verify journal audit",
    ),
    ("Operations", "cluster health doctor backup restore principal cert probe bench"),
    ("Shell integration", "completions man"),
];

/// Example arguments for the most common commands.
const EXAMPLES: [(&str, &[&str]); 12] = [
    ("serve", &["--data ./refrain-data", "--config refrain.toml"]),
    (
        "check",
        &[
            "--email ada@example.com --purpose marketing.email",
            "--id account:4711 --purpose sale --output json",
        ],
    ),
    ("opt-out", &["--email ada@example.com --purpose marketing", "--phone +12025550123 --all"]),
    (
        "opt-in",
        &["--email ada@example.com --purpose marketing --said-at 7d \\\n    \
             --evidence-file form.txt"],
    ),
    ("history", &["--email ada@example.com --linked"]),
    (
        "import",
        &[
            "unsubscribed.csv --purpose marketing.email --dry-run",
            "unsubscribed.csv --purpose marketing.email --list newsletter",
        ],
    ),
    ("scrub", &["campaign.csv --purpose marketing.email --allowed send.csv --denied skip.csv"]),
    ("apply", &["--export", "-f registry.toml --dry-run", "-f registry.toml"]),
    ("watch", &["--from 1 --output json"]),
    ("receipt", &["8011 --out receipt.json"]),
    ("cluster", &["init --with node2:7401,node3:7401", "add node4:7401", "status"]),
    ("purpose", &["list", "put marketing.push --default-deny=false"]),
];

/// Applies the help layout to the top-level command.
pub fn apply(cli: Command) -> Command {
    let mut cli = hide_empty_defaults(cli).mut_args(|arg| {
        let is_global = arg.is_global_set();
        arg.hide_short_help(is_global)
    });
    let header = *cli.get_styles().get_header();
    for (name, examples) in EXAMPLES {
        cli = cli.mut_subcommand(name, |command| {
            let mut text = format!("{header}Examples:{header:#}");
            text.extend(examples.iter().map(|args| format!("\n  refrain {name} {args}")));
            text.extend(command.get_after_help().map(|rest| format!("\n\n{rest}")));
            command.after_help(text)
        });
    }
    // The lists use `before-help`, which can differ between `-h` and `--help`.
    let template = format!(
        "{{about-with-newline}}\n{{usage-heading}} {{usage}}\n{{before-help}}\
         {header}Options:{header:#}\n{{options}}{{after-help}}"
    );
    let (everyday, all) = (command_list(&cli, &EVERYDAY), command_list(&cli, &GROUPS));
    cli.help_template(template)
        .before_help(everyday)
        .before_long_help(all)
        .after_help("Run `refrain --help` for all commands, and `refrain COMMAND --help` for one.")
}

/// Renders the command groups manually, because clap lists all subcommands under a single heading.
fn command_list(cli: &Command, groups: &[(&str, &str)]) -> String {
    let styles = cli.get_styles();
    let (header, literal) = (styles.get_header(), styles.get_literal());
    let mut list = String::new();
    // Writing to a `String` cannot fail.
    for (heading, names) in groups {
        let _ = writeln!(list, "\n{header}{heading}:{header:#}");
        for command in names.split(' ').filter_map(|name| cli.find_subcommand(name)) {
            let (name, about) = (command.get_name(), command.get_about().unwrap_or_default());
            let _ = writeln!(list, "  {literal}{name:<11}{literal:#}  {about}");
        }
    }
    list.trim_end().to_owned()
}

fn hide_empty_defaults(command: Command) -> Command {
    let command = command.mut_args(|arg| match arg.get_default_values() {
        [default] if default.is_empty() || default == "0" => arg.hide_default_value(true),
        _ => arg,
    });
    command.mut_subcommands(hide_empty_defaults)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::build_cli;

    #[test]
    fn every_command_is_in_one_group() {
        let cli = build_cli();
        let mut commands: Vec<&str> = cli.get_subcommands().map(Command::get_name).collect();
        let mut grouped: Vec<&str> = GROUPS.iter().flat_map(|group| group.1.split(' ')).collect();
        commands.sort_unstable();
        grouped.sort_unstable();
        assert_eq!(grouped, commands);
    }

    #[test]
    fn short_help_fits_one_screen() {
        let short = build_cli().term_width(0).render_help().to_string();
        assert!(short.lines().count() < 24, "{short}");
        assert!(short.lines().all(|line| line.len() <= 80), "{short}");
        for name in EVERYDAY[0].1.split(' ') {
            assert!(short.contains(&format!("\n  {name} ")), "{short}");
        }
        let long = build_cli().render_long_help().to_string();
        assert!(long.contains("\n  gates "), "{long}");
    }

    #[test]
    fn examples_parse() {
        for (name, examples) in EXAMPLES {
            for args in examples {
                let line = format!("refrain {name} {args}").replace("\\\n    ", "");
                if let Err(error) = build_cli().try_get_matches_from(line.split(' ')) {
                    panic!("{line}: {error}");
                }
            }
        }
    }

    #[test]
    fn global_options_come_last_and_only_in_long_help() {
        fn visit(command: &mut Command) {
            let (name, long) = (command.to_string(), command.render_long_help().to_string());
            let (_, global) = long.split_once("\nClient options:").expect(&name);
            let mut after =
                global.lines().skip_while(|line| line.is_empty() || line.starts_with(' '));
            let is_option = |line: &str| line.starts_with("      --") || line.starts_with("  -h,");
            assert!(!after.any(is_option), "{name}");
            assert!(!command.render_help().to_string().contains("Client options:"), "{name}");
            let subcommands = command.get_subcommands_mut();
            subcommands.filter(|sub| sub.get_name() != "help").for_each(visit);
        }
        let mut cli = build_cli();
        cli.build();
        let subcommands = cli.get_subcommands_mut();
        subcommands.filter(|sub| sub.get_name() != "help").for_each(visit);
    }
}
