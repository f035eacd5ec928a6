//! Checks that the files, headings and tests referenced in the docs exist, and that the example
//! configuration lists every setting.

use std::path::Path;

use crate::source::{File, has_extension};

/// Extensions that mark a code span as a file reference.
const FILE_EXTENSIONS: [&str; 9] = ["c", "csv", "json", "md", "proto", "py", "rs", "toml", "yaml"];

/// Returns a violation for each broken relative link in `file`.
///
/// `exists` and `read` take paths relative to the project root.
pub fn dead_links(
    file: &File,
    exists: &dyn Fn(&str) -> bool,
    read: &dyn Fn(&str) -> Option<String>,
) -> Vec<String> {
    let mut violations = Vec::new();
    for (line, target) in links(&file.text) {
        if target.contains("://") || target.starts_with("mailto:") {
            continue;
        }
        let (path, anchor) = target.split_once('#').unwrap_or((target, ""));
        let path = if path.is_empty() { file.path.clone() } else { resolve_path(&file.path, path) };
        let problem = if !exists(&path) {
            "does not exist"
        } else if !anchor.is_empty() && !read(&path).is_some_and(|text| has_heading(&text, anchor))
        {
            "refers to a missing heading"
        } else {
            continue;
        };
        violations.push(format!("{}:{line}: {target} {problem}", file.path));
    }
    violations
}

/// Returns a violation for each code span of the form `tests/a.rs: name` that refers to a
/// nonexistent test.
pub fn missing_tests(file: &File, read: &dyn Fn(&str) -> Option<String>) -> Vec<String> {
    let mut violations = Vec::new();
    for (line_index, line) in file.text.lines().enumerate() {
        for span in line.split('`').skip(1).step_by(2) {
            let Some((path, name)) = span.split_once(": ") else {
                continue;
            };
            if !has_extension(path, "rs") {
                continue;
            }
            let declared = format!("fn {name}(");
            if !read(path).is_some_and(|text| text.contains(&declared)) {
                violations.push(format!(
                    "{}:{}: test `{span}` does not exist",
                    file.path,
                    line_index + 1
                ));
            }
        }
    }
    violations
}

/// Returns a violation for each code span that refers to a nonexistent file.
///
/// Paths may be relative to the project root, to `src`, or to the document's directory.
pub fn missing_files(file: &File, exists: &dyn Fn(&str) -> bool) -> Vec<String> {
    let is_file_reference = |span: &&str| {
        let path = span.contains('/') && !span.starts_with(['/', '~']);
        path && !span.contains([' ', '{', '<', '*', ':'])
            && FILE_EXTENSIONS.iter().any(|end| has_extension(span, end))
    };
    let mut violations = Vec::new();
    for (line_index, line) in file.text.lines().enumerate() {
        for span in line.split('`').skip(1).step_by(2).filter(is_file_reference) {
            let candidates =
                [span.to_owned(), format!("src/{span}"), resolve_path(&file.path, span)];
            if !candidates.iter().any(|path| exists(path)) {
                violations.push(format!(
                    "{}:{}: file `{span}` does not exist",
                    file.path,
                    line_index + 1
                ));
            }
        }
    }
    violations
}

/// Returns a violation for each setting that is missing from the example configuration.
///
/// The setting names are the string literals in a list in `source`. The `table` argument is the
/// text that precedes that list.
pub fn undocumented_settings(source: &str, table: &str, example: &str) -> Vec<String> {
    let keys = source.split_once(table).and_then(|(_, rest)| {
        // The first pattern ends a constant array; the second ends a list returned by a function.
        let ends = ["];", "\n        ]"].map(|end| rest.find(end));
        Some(&rest[..ends.into_iter().flatten().min()?])
    });
    let Some(keys) = keys else {
        return vec![format!("cannot find the settings table `{table}` in the source")];
    };
    let keys: Vec<&str> = keys.split('"').skip(1).step_by(2).collect();
    let is_documented = |key: &str| {
        let defines_key = |line: &str| {
            let line = line.trim_start_matches("# ");
            let table = line.trim_matches(['[', ']']);
            line.split_once(" = ").is_some_and(|(name, _)| name == key)
                // A setting can also appear as a TOML table header, such as `[[key]]` or
                // `[parent.key]`.
                || ((line.starts_with("[[") || line.starts_with('[') && table.contains('.'))
                    && table.rsplit('.').next() == Some(key))
        };
        example.lines().any(defines_key)
    };
    keys.iter()
        .filter(|key| !is_documented(key))
        .map(|key| format!("the example configuration is missing `{key}`"))
        .collect()
}

/// Returns the line number and target of each Markdown link outside code blocks and code spans.
fn links(text: &str) -> Vec<(usize, &str)> {
    let mut fenced = false;
    let mut found = Vec::new();
    for (line_index, line) in text.lines().enumerate() {
        if line.trim_start().starts_with("```") {
            fenced = !fenced;
        }
        if fenced {
            continue;
        }
        for (index, prose) in line.split('`').enumerate() {
            // After splitting on backticks, the parts at even indexes are outside code spans.
            // Search only those parts. A link's text may be in a code span, but the link's target
            // never is.
            if index % 2 == 0 {
                let targets = prose.split("](").skip(1);
                found.extend(
                    targets.filter_map(|rest| Some((line_index + 1, rest.split(')').next()?))),
                );
            }
        }
    }
    found
}

/// Resolves `target` against the directory of `document`, returning a path relative to the project
/// root.
fn resolve_path(document: &str, target: &str) -> String {
    let mut parts: Vec<&str> = document.split('/').collect();
    parts.pop();
    for part in Path::new(target).iter().filter_map(|part| part.to_str()) {
        match part {
            "." => {}
            ".." => {
                parts.pop();
            }
            _ => parts.push(part),
        }
    }
    parts.join("/")
}

fn has_heading(text: &str, anchor: &str) -> bool {
    text.lines()
        .filter(|line| line.starts_with('#'))
        .any(|line| slug(line.trim_start_matches('#').trim()) == anchor)
}

/// Returns the anchor that common Markdown renderers generate for a heading.
fn slug(heading: &str) -> String {
    let chars = heading.chars().filter(|c| c.is_alphanumeric() || " -_".contains(*c));
    chars.collect::<String>().to_lowercase().replace(' ', "-")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn document(text: &str) -> File {
        File { path: "deploy/README.md".to_owned(), text: text.to_owned() }
    }

    fn dead(text: &str) -> Vec<String> {
        let existing = ["deploy/README.md", "deploy/compose.yaml", "README.md", "src"];
        let read = |path: &str| existing.contains(&path).then(|| "# Two `words`\n".to_owned());
        dead_links(&document(text), &|path| existing.contains(&path), &read)
    }

    #[test]
    fn broken_link_is_reported() {
        assert_eq!(dead("[a](none.md)").len(), 1);
        assert_eq!(dead("[`a`](../none) and [b](compose.yaml)").len(), 1);
        assert_eq!(dead("[a](#nothing)").len(), 1);
        assert_eq!(dead("[a](../README.md#nothing)").len(), 1);
    }

    #[test]
    fn valid_links_pass() {
        let text = "[a](compose.yaml) [b](../src/) [c](https://x.org/y) [d](#two-words)\n\
             ```\n\
             [e](none)\n\
             ```\n\
             `[f](none)`";
        assert_eq!(dead(text), [""; 0]);
    }

    #[test]
    fn missing_test_is_reported() {
        let read = |path: &str| (path == "tests/a.rs").then(|| "fn held() {}".to_owned());
        let check = |text: &str| missing_tests(&document(text), &read);
        assert_eq!(check("| x | `tests/a.rs: lost` |").len(), 1);
        assert_eq!(check("| x | `tests/b.rs: held` |").len(), 1);
        assert_eq!(check("| x | `tests/a.rs: held`, `a: b` |"), [""; 0]);
    }

    #[test]
    fn missing_file_is_reported() {
        let existing = ["src/api/gate.rs", "deploy/compose.yaml", "tests/a.rs"];
        let check = |text: &str| missing_files(&document(text), &|path| existing.contains(&path));
        assert_eq!(check("see `api/gone.rs` and `./none.yaml`").len(), 2);
        let text =
            "`api/gate.rs`, `./compose.yaml`, `tests/a.rs`, `/openapi.json`, `src/*/a.rs`, `a.rs`";
        assert_eq!(check(text), [""; 0]);
    }

    #[test]
    fn undocumented_setting_is_reported() {
        let layers = "pub const KEYS: [&str; 2] = [\n \"data\",\n \"listen\",\n];";
        assert_eq!(
            undocumented_settings(layers, "KEYS: [", "# data = \"x\"\nlisten = \"y\""),
            [""; 0]
        );
        assert_eq!(undocumented_settings(layers, "KEYS: [", "listen_not = 1\ndata = 2").len(), 1);
        assert_eq!(undocumented_settings("", "KEYS: [", "").len(), 1);
        let function =
            "fn table() {\n        vec![\n a(\"data\", x[1]),\n b(\"listen\")\n        ]\n \"b\"";
        assert_eq!(undocumented_settings(function, "fn table(", "data = 2").len(), 1);
        let tables = "const TABLES: [&str; 2] = [\"principal\", \"grant\"];";
        let example = "# [[principal]]\n# [[principal.grant]]";
        assert_eq!(undocumented_settings(tables, "TABLES: [", example), [""; 0]);
        let near_misses = "[[principals]]\n# [grant]\n# a grant";
        assert_eq!(undocumented_settings(tables, "TABLES: [", near_misses).len(), 2);
    }
}
