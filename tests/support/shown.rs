//! Compares a command's output with the output that the manual shows for it.

/// Returns whether `line` matches `expected`, in which `...` matches any text.
fn line_matches(expected: &str, line: &str) -> bool {
    let Some((start, expected)) = expected.split_once("...") else {
        return expected == line;
    };
    line.strip_prefix(start).is_some_and(|rest| {
        (0..=rest.len()).filter_map(|at| rest.get(at..)).any(|rest| line_matches(expected, rest))
    })
}

/// Returns whether `printed` matches `expected`, in which a line `...` matches any number of lines.
fn lines_match(expected: &[String], printed: &[String]) -> bool {
    match (expected.split_first(), printed.split_first()) {
        (None, None) => true,
        (Some((line, rest)), _) if line == "..." => {
            (0..=printed.len()).any(|skipped| lines_match(rest, &printed[skipped..]))
        }
        (Some((line, expected)), Some((same, printed))) => {
            line_matches(line, same) && lines_match(expected, printed)
        }
        _ => false,
    }
}

/// Returns whether `printed` is the output that the manual shows. `...` stands for any part of a
/// line, or for any number of lines if it is alone on its line. The amount of space between words
/// is ignored, because the width of a table's columns depends on IDs, ports and times.
pub fn output_matches(shown: &[&str], printed: &str) -> bool {
    let words = |line: &str| line.split_whitespace().collect::<Vec<_>>().join(" ");
    let shown: Vec<String> = shown.iter().copied().map(words).collect();
    let printed: Vec<String> = printed.lines().map(words).collect();
    lines_match(&shown, &printed)
}

#[test]
fn only_ellipses_and_spacing_may_differ() {
    let printed = "DENY  sale\nrevision 7\nexpired on Monday UTC\n";
    assert!(output_matches(&["DENY sale", "...", "expired on ... UTC"], printed));
    assert!(!output_matches(&["ALLOW sale", "..."], printed));
    assert!(!output_matches(&["DENY sale", "expired on ... UTC"], printed));
    assert!(!output_matches(&["DENY sale", "revision ..."], printed));
}
