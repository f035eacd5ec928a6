//! Checker results: the violations with the operations that demonstrate them, and the sub-histories
//! that were not checked.

use std::fmt;

use super::history::{Call, Change, Changes, Entry, Operation, Outcome};

/// Maximum number of history lines shown per violation.
const MAX_EXCERPT_LINES: usize = 12;
/// Maximum number of violations shown per invariant. All violations are counted.
const MAX_VIOLATIONS_SHOWN: usize = 5;

/// A violation of an invariant.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Violation {
    /// A one-sentence description.
    pub message: String,
    /// The operations and events that demonstrate the violation.
    pub excerpt: Vec<String>,
}

/// The results of checking one invariant.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Findings {
    pub violations: Vec<Violation>,
    /// Sub-histories that were too expensive to check. They neither pass nor fail.
    pub gave_up: Vec<String>,
}

/// The results of checking all invariants.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Report {
    /// The identifier, description and findings of each invariant.
    pub findings: Vec<(&'static str, &'static str, Findings)>,
}

impl Findings {
    /// Records a violation, truncating its excerpt.
    pub fn violation(
        &mut self,
        message: impl Into<String>,
        excerpt: impl IntoIterator<Item = impl fmt::Display>,
    ) {
        let mut lines: Vec<String> = excerpt.into_iter().map(|line| line.to_string()).collect();
        let more = lines.len().saturating_sub(MAX_EXCERPT_LINES);
        if more > 0 {
            lines.truncate(MAX_EXCERPT_LINES);
            lines.push(format!("and {more} more"));
        }
        self.violations.push(Violation { message: message.into(), excerpt: lines });
    }
}

impl Report {
    /// Returns the identifiers of the violated invariants.
    pub fn violated(&self) -> Vec<&'static str> {
        let bad = self.findings.iter().filter(|(.., findings)| !findings.violations.is_empty());
        bad.map(|(number, ..)| *number).collect()
    }

    /// Returns the number of sub-histories that were not checked.
    pub fn gave_up(&self) -> usize {
        self.findings.iter().map(|(.., findings)| findings.gave_up.len()).sum()
    }

    /// Panics with the full report if any invariant is violated.
    #[track_caller]
    pub fn assert_holds(&self) {
        assert!(self.violated().is_empty(), "{self}");
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (number, description, findings) in &self.findings {
            let violations = &findings.violations;
            if !violations.is_empty() {
                let count = violations.len();
                writeln!(f, "\n{number} is violated {count} times: {description}")?;
            }
            for violation in violations.iter().take(MAX_VIOLATIONS_SHOWN) {
                writeln!(f, "  {}", violation.message)?;
                for line in &violation.excerpt {
                    writeln!(f, "    {line}")?;
                }
            }
            for message in findings.gave_up.iter().take(MAX_VIOLATIONS_SHOWN) {
                writeln!(f, "{number} was not checked for {message}")?;
            }
        }
        Ok(())
    }
}

impl fmt::Display for Operation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { client, node, begun, .. } = self;
        write!(f, "[{begun}..")?;
        if let Some(ended) = self.ended {
            write!(f, "{ended}")?;
        }
        write!(f, "] client {client}, node {node}: {} -> {}", self.call, self.outcome)
    }
}

impl fmt::Display for Call {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Set { request_id, changes } => {
                write!(f, "{} (request {request_id})", DisplayChanges(changes))
            }
            Self::Check { namespace, tokens, purpose } => {
                write!(f, "check {namespace}/{}/{purpose}", tokens.join("+"))
            }
            Self::Preferences { namespace, tokens } => {
                write!(f, "preferences {namespace}/{}", tokens.join("+"))
            }
        }
    }
}

impl fmt::Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Done { revision, event_id, changed } => {
                let status = if *changed { "done" } else { "unchanged" };
                write!(f, "{status}: event {event_id} at revision {revision}")
            }
            Self::Decided { allow, revision } => {
                let message = if *allow { "ALLOW" } else { "DENY" };
                write!(f, "{message} at revision {revision}")
            }
            Self::Preferences { records, revision } => {
                let changes = records.iter().map(|(key, (change, _))| (key, change));
                let changes = changes.map(|(key, change)| (key.clone(), *change));
                let changes = changes.collect::<Changes>();
                write!(f, "{} at revision {revision}", DisplayChanges(&changes))
            }
            Self::Failed => f.write_str("failed"),
            Self::Unknown => f.write_str("unknown"),
        }
    }
}

impl fmt::Display for Entry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let message = DisplayChanges(&self.changes);
        write!(f, "revision {}, event {}: {message}", self.revision, self.event_id)?;
        match &self.request_id {
            Some(id) => write!(f, " (request {id})"),
            None => Ok(()),
        }
    }
}

/// Formats a set of changes for reports.
struct DisplayChanges<'a>(&'a Changes);

impl fmt::Display for DisplayChanges<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.0.is_empty() {
            f.write_str("nothing")?;
        }
        for (at, (key, change)) in self.0.iter().enumerate() {
            let separator = if at > 0 { ", " } else { "" };
            let change = match change {
                Change::OptOut => "opt-out",
                Change::OptIn => "opt-in",
            };
            let (namespace, token) = key.subject();
            write!(f, "{separator}{change} {namespace}/{token}/{}", key.purpose)?;
        }
        Ok(())
    }
}
