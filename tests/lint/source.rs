//! Source file discovery and a minimal Rust tokenizer.

use std::{
    fs,
    path::{Path, PathBuf},
};

/// Directories that the lints skip.
const IGNORED_DIRS: [&str; 4] = ["target", ".git", "refrain-data", "node_modules"];

/// A text file in the project.
pub struct File {
    /// Path relative to the project root, with `/` separators.
    pub path: String,
    pub text: String,
}

/// Returns the project root.
pub fn root() -> &'static Path {
    let package = Path::new(env!("CARGO_MANIFEST_DIR"));
    package.ancestors().nth(2).expect("tests/lint is two levels below the root")
}

/// Returns all text files in the project, sorted by path.
pub fn files() -> Vec<File> {
    let mut found = Vec::new();
    walk(root(), &mut found);
    found.sort();
    found
        .into_iter()
        .filter_map(|path| {
            // Skip files that are not valid UTF-8.
            let text = fs::read_to_string(&path).ok()?;
            let path = path.strip_prefix(root()).expect("path is under the project root");
            let path = path.to_str().expect("path is valid UTF-8").to_owned();
            Some(File { path, text })
        })
        .collect()
}

/// Returns the Rust files to lint, sorted by path.
pub fn rust_files() -> Vec<File> {
    let mut files = files();
    files.retain(|file| {
        let (top, rest) = file.path.split_once('/').unwrap_or((&file.path, ""));
        let linted = ["src", "tests", "benches", "examples"].contains(&top) || rest.is_empty();
        // Golden files are never edited, so they are exempt.
        let frozen = file.path.starts_with("tests/golden/");
        linted && !frozen && has_extension(&file.path, "rs")
    });
    files
}

pub fn has_extension(path: &str, extension: &str) -> bool {
    Path::new(path).extension().is_some_and(|found| found == extension)
}

fn walk(dir: &Path, found: &mut Vec<PathBuf>) {
    for entry in fs::read_dir(dir).expect("failed to read the directory") {
        let path = entry.expect("failed to read a directory entry").path();
        let name = path.file_name().and_then(|name| name.to_str());
        if name.is_none_or(|name| IGNORED_DIRS.contains(&name)) || path.is_symlink() {
            continue;
        }
        if path.is_dir() {
            walk(&path, found);
        } else {
            found.push(path);
        }
    }
}

/// A token of Rust source code.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Token {
    /// The 1-based line on which the token starts.
    pub line: usize,
    /// An identifier, keyword, number or punctuation mark. String and character literals are
    /// represented by `"`.
    pub text: String,
}

impl Token {
    /// Returns whether the token is an identifier or a keyword.
    pub fn is_word(&self) -> bool {
        self.text.starts_with(|c: char| c.is_alphabetic() || c == '_')
    }
}

/// Tokenizes Rust source, dropping comments and the contents of literals. `::` is a single token.
pub fn tokens(text: &str) -> Vec<Token> {
    let mut rest = text;
    let mut line = 1;
    let mut tokens = Vec::new();
    while let Some(first) = rest.chars().next() {
        let (length, token) = if first.is_whitespace() {
            (first.len_utf8(), None)
        } else if rest.starts_with("//") {
            (rest.find('\n').unwrap_or(rest.len()), None)
        } else if rest.starts_with("/*") {
            (block_comment_len(rest), None)
        } else if let Some(length) = literal_len(rest) {
            (length, Some("\""))
        } else if first.is_alphanumeric() || first == '_' {
            let end = rest.find(|c: char| !c.is_alphanumeric() && c != '_');
            let length = end.unwrap_or(rest.len());
            (length, Some(&rest[..length]))
        } else if rest.starts_with("::") {
            (2, Some("::"))
        } else {
            (first.len_utf8(), Some(&rest[..first.len_utf8()]))
        };
        if let Some(token) = token {
            tokens.push(Token { line, text: token.to_owned() });
        }
        line += rest[..length].matches('\n').count();
        rest = &rest[length..];
    }
    tokens
}

/// Returns the length of the block comment at the start of `text`, including nested comments.
fn block_comment_len(text: &str) -> usize {
    let (mut depth, mut at) = (0_usize, 0);
    while at < text.len() {
        let here = &text.as_bytes()[at..];
        if here.starts_with(b"/*") {
            depth += 1;
            at += 2;
        } else if here.starts_with(b"*/") {
            depth -= 1;
            at += 2;
            if depth == 0 {
                return at;
            }
        } else {
            at += 1;
        }
    }
    text.len()
}

/// Returns the length of the string or character literal at the start of `text`, if there is one.
fn literal_len(text: &str) -> Option<usize> {
    let unprefixed = text
        .strip_prefix("br")
        .or_else(|| text.strip_prefix("cr"))
        .or_else(|| text.strip_prefix('r'))
        .filter(|rest| rest.trim_start_matches('#').starts_with('"'));
    if let Some(rest) = unprefixed {
        let fence = rest.len() - rest.trim_start_matches('#').len();
        let end = format!("\"{}", "#".repeat(fence));
        let opened = text.len() - rest.len() + fence + 1;
        let closed = text[opened..].find(&end)?;
        return Some(opened + closed + end.len());
    }
    let rest = text.strip_prefix('b').filter(|rest| rest.starts_with(['"', '\''])).unwrap_or(text);
    let before = text.len() - rest.len();
    match rest.as_bytes().first()? {
        b'"' => Some(before + quoted_len(rest, b'"')?),
        b'\'' => {
            // A single quote starts either a character literal or a lifetime.
            let second = rest[1..].chars().next()?;
            let quote = 1 + second.len_utf8();
            if second == '\\' {
                Some(before + quoted_len(rest, b'\'')?)
            } else if rest[quote..].starts_with('\'') {
                Some(before + quote + 1)
            } else {
                None
            }
        }
        _ => None,
    }
}

/// Returns the length of `text` up to and including the first unescaped closing `quote`.
fn quoted_len(text: &str, quote: u8) -> Option<usize> {
    let mut bytes = text.bytes().enumerate().skip(1);
    while let Some((at, byte)) = bytes.next() {
        if byte == b'\\' {
            bytes.next();
        } else if byte == quote {
            return Some(at + 1);
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    fn token_texts(text: &str) -> Vec<String> {
        tokens(text).into_iter().map(|token| token.text).collect()
    }

    #[test]
    fn tokenizer_skips_comments_and_literal_contents() {
        assert_eq!(token_texts("a // use x\n/* b /* c */ d */ e"), ["a", "e"]);
        assert_eq!(token_texts(r##"f("sled::x", r#"a " b"#, b"\"y", 'z', '\'', '"')"##).len(), 14);
        assert_eq!(token_texts("&'a str"), ["&", "'", "a", "str"]);
        assert_eq!(token_texts("r#type::x"), ["r", "#", "type", "::", "x"]);
    }

    #[test]
    fn line_numbers_account_for_multiline_comments_and_literals() {
        let found = tokens("a\n/*\n*/ b \"\n\n\" c");
        let lines: Vec<usize> = found.iter().map(|token| token.line).collect();
        assert_eq!(lines, [1, 3, 3, 5]);
    }

    #[test]
    fn rust_files_includes_this_file() {
        let files = rust_files();
        assert!(files.iter().any(|file| file.path == "tests/lint/source.rs"));
        assert!(files.iter().all(|file| !file.path.starts_with("target/")));
    }
}
