//! Checks that every declaration in a proto file has a comment.

use crate::source::File;

/// Returns a violation for each declaration that has no comment on the preceding line.
pub fn uncommented(file: &File) -> Vec<String> {
    let mut violations = Vec::new();
    let mut previous = "";
    for (line_index, line) in file.text.lines().enumerate() {
        let line = line.trim();
        if let Some(declaration) = declared(line)
            && !previous.starts_with("//")
        {
            violations.push(format!(
                "{}:{}: {declaration} has no comment above it",
                file.path,
                line_index + 1
            ));
        }
        previous = line;
    }
    violations
}

/// Returns a description of the declaration on `line`, if there is one.
fn declared(line: &str) -> Option<String> {
    let mut words = line.split(|c: char| c.is_whitespace() || "(){};".contains(c));
    let first = words.next()?;
    let name = words.next().unwrap_or_default();
    match first {
        "service" | "rpc" | "message" | "enum" => return Some(format!("{first} {name}")),
        "syntax" | "package" | "import" | "option" | "reserved" | "oneof" | "" => return None,
        _ if first.starts_with("//") => return None,
        _ => {}
    }
    // A field or an enum value: `... name = number`.
    let (left, right) = line.split_once('=')?;
    let name = left.split_whitespace().last()?;
    let number = right.trim().split(|c: char| !c.is_ascii_digit() && c != '-').next()?;
    (!number.is_empty()).then(|| name.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    const GOOD: &str = "
        syntax = \"proto3\";
        option java_package = \"x\";
        // What it does.
        service Ask {
          // Asks.
          // Twice.
          rpc May(Question) returns (stream Answer);
        }
        // A question.
        message Question {
          // The text, such as `a = 1`.
          string text = 1;
          oneof form {
            // Pairs.
            map<string, int32> pairs = 2 [deprecated = true];
          }
          reserved 3;
          // Inside.
          enum Kind {
            // None.
            KIND_UNSPECIFIED = 0;
          }
        }";

    fn check(text: String) -> Vec<String> {
        let path = "proto/a.proto".to_owned();
        uncommented(&File { path, text })
    }

    #[test]
    fn commented_declarations_pass() {
        assert_eq!(check(GOOD.to_owned()), [""; 0]);
    }

    #[test]
    fn each_missing_comment_is_reported() {
        for (comment, declaration) in [
            ("// What it does.", "service Ask"),
            ("// Twice.", "rpc May"),
            ("// A question.", "message Question"),
            ("// The text, such as `a = 1`.", "text"),
            ("// Pairs.", "pairs"),
            ("// Inside.", "enum Kind"),
            ("// None.", "KIND_UNSPECIFIED"),
        ] {
            let violations = check(GOOD.replace(comment, ""));
            assert_eq!(violations.len(), 1, "{comment}: {violations:?}");
            assert!(violations[0].contains(declaration), "{violations:?}");
        }
    }
}
