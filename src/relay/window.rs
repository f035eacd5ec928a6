//! The messages that the relay has received but not yet acknowledged.
//!
//! Messages that share an ordering key must not be in flight together: the broker could reject the
//! first and store the second, and the retry would reorder them. Messages with other keys may
//! overtake a waiting message, but all are acknowledged in their original order.

use std::collections::{HashSet, VecDeque};

use super::{
    broker::{MAX_WINDOW_MESSAGES, Message},
    extract::Extracted,
};

const MAX_WINDOW_BYTES: usize = 32 << 20;

pub struct Entry<M> {
    pub message: M,
    pub extracted: Extracted,
    /// The reason code, if the output topic has permanently rejected the message.
    pub rejected: Option<&'static str>,
    /// Whether to omit the relay's headers, because they may make the message too large.
    pub omit_headers: bool,
    pub done: bool,
}

pub struct Window<M> {
    pub entries: VecDeque<Entry<M>>,
    bytes: usize,
}

impl<M: Message> Window<M> {
    pub fn new() -> Self {
        Self { entries: VecDeque::new(), bytes: 0 }
    }

    pub fn has_room(&self) -> bool {
        self.entries.len() < MAX_WINDOW_MESSAGES.into() && self.bytes < MAX_WINDOW_BYTES
    }

    pub fn push(&mut self, message: M, extracted: Extracted) {
        self.bytes += message.body().len();
        self.entries.push_back(Entry {
            message,
            extracted,
            rejected: None,
            omit_headers: false,
            done: false,
        });
    }

    /// Returns the positions of up to `limit` messages that can be published together, oldest
    /// first.
    pub fn ready(&self, limit: usize) -> Vec<usize> {
        let (mut ready, mut busy) = (Vec::new(), HashSet::<u64>::new());
        let pending = self.entries.iter().enumerate().filter(|(_, entry)| !entry.done);
        let have_row_keys = pending.clone().all(|(_, entry)| entry.extracted.has_row_key);
        for (index, Entry { extracted, .. }) in pending {
            // A delete's identifier may be a placeholder. Unless row keys tell which messages it
            // refers to, it keeps its place.
            if extracted.bypass.is_some() && !have_row_keys {
                return if ready.is_empty() { vec![index] } else { ready };
            }
            let before = busy.len();
            busy.extend(&extracted.keys);
            if busy.len() == before + extracted.keys.len() {
                ready.push(index);
            }
            if ready.len() == limit {
                break;
            }
        }
        ready
    }

    /// Removes and returns the messages that can be acknowledged.
    pub fn pop_done(&mut self) -> Vec<M> {
        let count = self.entries.iter().take_while(|entry| entry.done).count();
        let done: Vec<M> = self.entries.drain(..count).map(|entry| entry.message).collect();
        self.bytes -= done.iter().map(|message| message.body().len()).sum::<usize>();
        done
    }

    /// Drops the messages that the broker has reassigned, and returns whether there were any.
    pub fn drop_revoked(&mut self) -> bool {
        let before = self.entries.len();
        self.entries.retain(|Entry { message, .. }| {
            let revoked = message.is_revoked();
            self.bytes -= if revoked { message.body().len() } else { 0 };
            !revoked
        });
        self.entries.len() < before
    }

    /// Drops all messages after the last published one. Finishing the rest avoids duplicates.
    pub fn drop_tail(&mut self) {
        let last = self.entries.iter().rposition(|entry| entry.done);
        for entry in self.entries.drain(last.map_or(0, |index| index + 1)..) {
            self.bytes -= entry.message.body().len();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::extract::Bypass;

    /// Returns the batches in which messages with these keys are published. A message without keys
    /// or with the key 0 represents a delete, and the keys from 10 are row keys.
    fn batches(keys: &[&[u64]]) -> Vec<Vec<usize>> {
        let mut window = Window::<(&str, &[(&str, &str)])>::new();
        for keys in keys {
            let bypass = keys.first().is_none_or(|key| *key == 0).then_some(Bypass::Condition(0));
            let has_row_key = keys.iter().any(|key| *key >= 10);
            window.push(
                ("body", &[]),
                Extracted { keys: keys.to_vec(), has_row_key, bypass, ..Extracted::default() },
            );
        }
        let (mut batches, mut acknowledged) = (Vec::new(), 0);
        while !window.entries.is_empty() {
            let batch = window.ready(3);
            for index in &batch {
                window.entries[*index].done = true;
            }
            batches.push(batch.iter().map(|index| index + acknowledged).collect());
            acknowledged += window.pop_done().len();
        }
        assert_eq!(window.bytes, 0);
        batches
    }

    #[test]
    fn other_keys_overtake_a_run() {
        assert_eq!(batches(&[&[1], &[1], &[2], &[2], &[3], &[4]]), [[0, 2, 4], [1, 3, 5]]);
    }

    #[test]
    fn waiting_message_blocks_all_of_its_keys() {
        assert_eq!(batches(&[&[1], &[1, 2], &[2]]), [[0], [1], [2]]);
    }

    #[test]
    fn delete_without_keys_keeps_its_place() {
        assert_eq!(batches(&[&[1], &[1], &[], &[2]]), [[0], [1], [2], [3]]);
    }

    #[test]
    fn delete_overtakes_only_if_all_messages_have_row_keys() {
        assert_eq!(batches(&[&[1], &[1], &[0]]), [[0], [1], [2]]);
        assert_eq!(batches(&[&[1], &[1], &[0, 10]]), [[0], [1], [2]]);
        assert_eq!(batches(&[&[11], &[11], &[0, 10], &[0, 11]]), [&[0, 2][..], &[1], &[3]]);
    }
}
