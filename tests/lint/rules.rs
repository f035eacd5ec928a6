//! Lints for Rust files: file and type names, comment width, wall clock access, unbounded
//! channels and tests of old feature levels.

use crate::source::{File, Token, tokens};

/// Words that are too generic for a file or directory name.
const GENERIC_NAMES: [&str; 7] =
    ["utils", "util", "common", "manager", "helpers", "helper", "misc"];

/// Rejects file and directory names that contain a generic word or a version suffix.
pub fn check_path(file: &File) -> Vec<String> {
    let parts = file.path.trim_end_matches(".rs").split('/');
    let violations = parts.filter(|part| {
        let words = || part.split('_');
        let numbered = |word: &str| {
            let digits = word.strip_prefix('v').unwrap_or_default();
            !digits.is_empty() && digits.bytes().all(|byte| byte.is_ascii_digit())
        };
        words().any(|word| GENERIC_NAMES.contains(&word)) || words().any(numbered)
    });
    violations
        .map(|part| {
            format!(
                "{}: `{part}` is too generic; choose a name that describes the contents",
                file.path
            )
        })
        .collect()
}

/// Rejects comment lines that exceed rustfmt's maximum width, because rustfmt does not wrap
/// comments. Table rows are exempt, as are lines with a single long word, such as a URL.
pub fn check_comment_width(file: &File) -> Vec<String> {
    let too_wide = |line: &str| {
        let is_prose = line.trim_start().starts_with("//") && line.split_whitespace().count() > 2;
        is_prose && !line.ends_with('|') && line.chars().count() > 100
    };
    let lines = file.text.lines().zip(1..).filter(|(line, _)| too_wide(line));
    lines.map(|(_, number)| format!("{}:{number}: wider than 100 columns", file.path)).collect()
}

/// Rejects names that end in `Manager`, and wall clock reads outside `src/base/clock.rs`.
pub fn check_tokens(file: &File) -> Vec<String> {
    let tokens = tokens(&file.text);
    let mut violations = Vec::new();
    for token in &tokens {
        if token.is_word() && token.text.ends_with("Manager") {
            let line = token.line;
            violations.push(format!(
                "{}:{line}: `{}` is too generic; choose a more specific name",
                file.path, token.text
            ));
        }
    }
    if file.path.starts_with("src/") && file.path != "src/base/clock.rs" {
        for clock in ["SystemTime", "Utc", "Local"] {
            for line in find_sequence(&tokens, &[clock, "::", "now"]) {
                violations.push(format!(
                    "{}:{line}: reads the wall clock directly; use a `Clock` instead",
                    file.path
                ));
            }
        }
    }
    violations
}

/// Rejects unbounded channels outside of test code.
pub fn check_channels(file: &File) -> Vec<String> {
    let tests = file.path.contains("/tests/") || file.path.ends_with("tests.rs");
    if tests || !file.path.starts_with("src/") {
        return Vec::new();
    }
    let tokens = tokens(&file.text);
    let text = |at: usize| tokens.get(at).map_or("", |token| token.text.as_str());
    let is_unbounded = |at: usize| {
        let from_mpsc = at >= 2 && text(at - 1) == "::" && text(at - 2) == "mpsc";
        match text(at) {
            "unbounded_channel" => true,
            "unbounded" => from_mpsc || text(at + 1) == "(",
            // `std::sync::mpsc::channel` is unbounded. Unlike the bounded `channel` functions, it
            // takes no arguments.
            "channel" => {
                let unqualified = at == 0 || !["::", ".", "fn"].contains(&text(at - 1));
                let mut open = at + 1;
                if text(open) == "::" && text(open + 1) == "<" {
                    while !["(", ""].contains(&text(open)) {
                        open += 1;
                    }
                }
                (from_mpsc || unqualified) && text(open) == "(" && text(open + 1) == ")"
            }
            _ => false,
        }
    };
    (0..tokens.len())
        .filter(|at| is_unbounded(*at))
        .map(|at| {
            format!("{}:{}: unbounded channel; use a bounded one", file.path, tokens[at].line)
        })
        .collect()
}

/// Returns the features of `MIN_SERVED_LEVEL` and lower, given the text of `feature.rs`.
pub fn replay_features(table: &str) -> Vec<String> {
    let tokens = tokens(table);
    let level = |token: &Token| token.text.parse::<u32>().ok();
    let mut definition = tokens.windows(5).filter(|window| window[0].text == "MIN_SERVED_LEVEL");
    let served = definition.find_map(|window| level(&window[4])).expect("MIN_SERVED_LEVEL");
    let rows = tokens.windows(4).filter(|row| row[1].text == "=" && row[3].text == ",");
    let old = rows.filter(|row| level(&row[2]).is_some_and(|level| level <= served));
    old.map(|row| row[0].text.clone()).collect()
}

/// Rejects these features outside the domain crate. A node that serves requests has all of them.
pub fn check_features(file: &File, features: &[String]) -> Vec<String> {
    if !file.path.starts_with("src/") || file.path.starts_with("src/domain/") {
        return Vec::new();
    }
    let tokens = tokens(&file.text);
    let lines = features.iter().flat_map(|name| find_sequence(&tokens, &["Feature", "::", name]));
    lines.map(|line| format!("{}:{line}: this feature is always in effect", file.path)).collect()
}

/// Returns the line number of each occurrence of the given token sequence.
fn find_sequence(tokens: &[Token], pattern: &[&str]) -> Vec<usize> {
    tokens
        .windows(pattern.len())
        .filter(|window| {
            window.iter().zip(pattern).all(|(token, expected)| token.text == *expected)
        })
        .map(|window| window[0].line)
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn file(path: &str, text: &str) -> File {
        File { path: path.to_owned(), text: text.to_owned() }
    }

    #[test]
    fn generic_file_name_is_reported() {
        for path in ["src/utils.rs", "src/common/mod.rs", "src/log_manager.rs", "src/codec_v2.rs"] {
            assert_eq!(check_path(&file(path, "")).len(), 1, "{path}");
        }
        for path in ["src/storage/log/mod.rs", "src/uncommon.rs", "src/view.rs", "src/vote.rs"] {
            assert!(check_path(&file(path, "")).is_empty(), "{path}");
        }
    }

    #[test]
    fn direct_wall_clock_read_is_reported() {
        let reads = "fn f() { std::time::SystemTime::now(); }";
        assert_eq!(check_tokens(&file("src/feed.rs", reads)).len(), 1);
        assert_eq!(check_tokens(&file("src/feed.rs", "let t = chrono::Utc::now();")).len(), 1);
        assert_eq!(check_tokens(&file("src/base/clock.rs", reads)), [""; 0]);
        assert_eq!(
            check_tokens(&file("src/feed.rs", "// SystemTime::now()\nInstant::now()")),
            [""; 0]
        );
    }

    #[test]
    fn replay_feature_is_reported_outside_domain() {
        let table = "features! { Old = 19, New = 20, } const MIN_SERVED_LEVEL: u32 = 19;";
        let features = replay_features(table);
        assert_eq!(features, ["Old"]);
        let count = |path, text| check_features(&file(path, text), &features).len();
        assert_eq!(count("src/api/lib.rs", "state.supports(Feature::Old)"), 1);
        assert_eq!(count("src/api/lib.rs", "state.supports(Feature::New)"), 0);
        assert_eq!(count("src/domain/lib.rs", "state.supports(Feature::Old)"), 0);
    }

    #[test]
    fn manager_type_name_is_reported() {
        assert_eq!(check_tokens(&file("src/feed.rs", "struct FeedManager;")).len(), 1);
        assert_eq!(check_tokens(&file("src/feed.rs", "struct Manage;")), [""; 0]);
    }

    #[test]
    fn unbounded_channel_is_reported() {
        for text in [
            "mpsc::unbounded_channel()",
            "use futures::channel::mpsc::unbounded;",
            "let (a, b) = unbounded();",
            "std::sync::mpsc::channel()",
            "mpsc::channel::<u8>()",
            "let (a, b) = channel();",
        ] {
            assert_eq!(check_channels(&file("src/a.rs", text)).len(), 1, "{text}");
        }
        for text in [
            "mpsc::channel(8)",
            "mpsc::channel::<u8>(8)",
            "sync_channel(1)",
            "x.channel()",
            "// unbounded()",
        ] {
            assert!(check_channels(&file("src/a.rs", text)).is_empty(), "{text}");
        }
    }
}
