//! Sorts the rows of a list by the answers about them.

use prost_types::Timestamp;
use refrain_formats::words::word;
use refrain_proto::v1::{CheckRequest, CheckResponse};

use super::{Form, Person, Refused, Row};

/// Rows that are asked about at once: with 16 identifiers of 512 bytes each, under the 4 MiB that a node accepts.
pub const AT_ONCE: usize = 400;

/// What became of some rows.
#[derive(Default)]
pub struct Sorted {
    /// The rows that may be used, as they were.
    pub allowed: Vec<u8>,
    /// The others, each with the reason.
    pub denied: Vec<u8>,
    /// In neither.
    pub refused: Vec<Refused>,
    pub counts: Counts,
}

#[derive(Debug, Clone, Default)]
pub struct Counts {
    pub allowed: u64,
    pub denied: u64,
    pub refused: u64,
    pub comments: u64,
    /// The lowest revision of any answer, and its time.
    pub oldest: Option<(u64, Timestamp)>,
}

impl Counts {
    pub fn rows(&self) -> u64 {
        self.allowed + self.denied + self.refused
    }

    pub fn add(&mut self, other: &Self) {
        self.allowed += other.allowed;
        self.denied += other.denied;
        self.refused += other.refused;
        self.comments += other.comments;
        let both = self.oldest.into_iter().chain(other.oldest);
        self.oldest = both.min_by_key(|it| it.0);
    }
}

/// Whether it allows, with the decision; or the reason and the message of what is wrong with a row.
pub type Answer = Result<(bool, CheckResponse), (String, String)>;

/// `question`, about each person in turn.
pub fn questions(rows: &mut [Row], question: &CheckRequest) -> Vec<CheckRequest> {
    let ask = |row: &mut Row| match row {
        Row::Person(person) => Some(CheckRequest {
            identifiers: std::mem::take(&mut person.identifiers),
            ..question.clone()
        }),
        Row::Refused(_) | Row::Comment => None,
    };
    rows.iter_mut().filter_map(ask).collect()
}

/// Whether an error is about whom a row names. Any other, such as an unknown purpose, concerns them all.
pub fn is_of_the_row(reason: &str) -> bool {
    reason.contains("IDENTIFIER")
}

impl Sorted {
    /// Takes rows in, with the answers to their [`questions`].
    pub fn add(&mut self, rows: Vec<Row>, answers: Vec<Answer>, form: Form) {
        let missing = || {
            Err((
                "ANSWER_MISSING".to_owned(),
                "the cluster gave no answer".to_owned(),
            ))
        };
        let mut answers = answers.into_iter();
        for row in rows {
            match row {
                Row::Comment => self.counts.comments += 1,
                Row::Refused(refused) => self.refuse(refused),
                Row::Person(person) => match answers.next().unwrap_or_else(missing) {
                    Ok((allowed, answer)) => self.take(person, allowed, &answer, form),
                    Err((reason, message)) => self.refuse(Refused {
                        line: person.line,
                        reason,
                        message,
                    }),
                },
            }
        }
    }

    fn refuse(&mut self, refused: Refused) {
        self.counts.refused += 1;
        self.refused.push(refused);
    }

    fn take(&mut self, person: Person, allowed: bool, answer: &CheckResponse, form: Form) {
        let at = answer.evaluated_at.unwrap_or_default();
        let counts = Counts {
            oldest: Some((answer.revision, at)),
            ..Counts::default()
        };
        self.counts.add(&counts);
        match (allowed, person.doubt) {
            (true, None) => {
                self.counts.allowed += 1;
                self.allowed.extend(person.raw);
            }
            (true, Some(why)) => self.refuse(Refused {
                line: person.line,
                reason: "IDENTIFIER_INVALID".to_owned(),
                message: format!(
                    "one of its identifiers can't be used, and may be the one that is out: {why}"
                ),
            }),
            (false, _) => {
                self.counts.denied += 1;
                let reason = word(answer.reason().as_str_name(), "REASON_");
                let mut decided = format!("at revision {} on {at}", answer.revision);
                if !answer.event_id.is_empty() {
                    decided.push_str(" by event ");
                    decided.push_str(&answer.event_id);
                }
                let row = form.with(&person.raw, person.fields, [reason, &decided]);
                self.denied.extend(row);
            }
        }
    }
}
