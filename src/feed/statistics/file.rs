//! The file that preserves the index across restarts.
//!
//! The file is only a cache. It names the last counted event by its leaf hash, and is discarded if
//! it is damaged or belongs to another journal. Change its format number whenever the encoding or a
//! counting rule changes.

use std::{borrow::Cow, collections::BTreeMap, fmt, io, sync::Arc};

use refrain_domain::{
    Change, Channel, EventId, ListName, Millis, Namespace, Principal, PurposeName, RequestId,
    ServiceName, Signal, ViolationKind,
};
use refrain_proof::merkle::Hash;
use refrain_storage::envelope::Envelope;
use serde::{
    Deserialize, Deserializer, Serialize,
    de::{SeqAccess, Visitor},
};
use uuid::Uuid;

use super::index::{
    ApprovedOverride, Day, Index, OverrideDescription, RequestKey, RequestTally, Scope,
    ViolatedRequest, texts,
};

pub const FILE: &str = "statistics";
pub const ENVELOPE: Envelope = Envelope { kind: b"RFST", format: 2 };

const MAX_VARINT_BYTES: usize = 10;

/// A namespace and its purposes.
type StoredScope = (String, Vec<String>);
/// A signal and a channel.
type Source = (i32, Option<i32>);
/// A count and a time.
type Sum = (u64, u64);
/// A list, an import ID and a principal.
type Import = (Option<String>, Option<u128>, String);

#[derive(Serialize, Deserialize)]
struct StoredIndex<'a> {
    revision: u64,
    leaf_hash: Hash,
    first_day: u64,
    days: Vec<(u64, StoredDay)>,
    overrides: Vec<StoredOverride>,
    id_ranges: Vec<(u64, u64)>,
    #[serde(deserialize_with = "deserialize_mentions")]
    mentions: Cow<'a, [u64]>,
    skipped: Vec<u64>,
    time_resets: BTreeMap<u64, u64>,
}

/// Reads millions of mentions into one allocation. The allocator would retain the copies of a
/// growing vector.
fn deserialize_mentions<'de, D: Deserializer<'de>>(
    input: D,
) -> Result<Cow<'static, [u64]>, D::Error> {
    struct Mentions;

    impl<'de> Visitor<'de> for Mentions {
        type Value = Vec<u64>;

        fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            f.write_str("a list of mentions")
        }

        fn visit_seq<A: SeqAccess<'de>>(self, mut entries: A) -> Result<Vec<u64>, A::Error> {
            // The hint is absent if the input is too short for the length.
            let mut all = Vec::with_capacity(entries.size_hint().unwrap_or(0));
            while let Some(entry) = entries.next_element()? {
                all.push(entry);
            }
            Ok(all)
        }
    }

    input.deserialize_seq(Mentions).map(Cow::Owned)
}

#[derive(Serialize, Deserialize)]
struct StoredDay {
    requests: Vec<StoredRequests>,
    violated: Vec<(u128, StoredScope, Source)>,
    has_untraced: bool,
    imports: Vec<(StoredScope, Import, Sum)>,
    violations: Vec<(StoredScope, String, i32, Sum)>,
    undone: Vec<u128>,
    erasures: Vec<(StoredScope, u64)>,
}

#[derive(Serialize, Deserialize)]
struct StoredRequests {
    scope: StoredScope,
    is_opt_in: bool,
    source: Source,
    delay: u64,
    count: u64,
    delay_sum: u128,
}

#[derive(Serialize, Deserialize)]
struct StoredOverride {
    id: u128,
    scope: StoredScope,
    description: OverrideDescription,
    began_at: u64,
    ends_at: u64,
    checks_allowed: Option<u64>,
}

fn store_scope(scope: &Scope) -> StoredScope {
    (scope.namespace.to_string(), texts(&scope.purposes))
}

fn store_source(signal: Signal, channel: Option<Channel>) -> Source {
    (signal.into(), channel.map(i32::from))
}

fn load_source((signal, channel): Source) -> Option<(Signal, Option<Channel>)> {
    Some((signal.try_into().ok()?, channel.map(Channel::try_from).transpose().ok()?))
}

fn load_request_id(id: u128) -> RequestId {
    RequestId(Uuid::from_u128(id))
}

fn store_day(day: &Day) -> StoredDay {
    let requests = day.requests.iter().map(|(key, tally)| StoredRequests {
        scope: store_scope(&key.scope),
        is_opt_in: key.change == Change::OptIn,
        source: store_source(key.signal, key.channel),
        delay: key.delay,
        count: tally.count,
        delay_sum: tally.delay_sum,
    });
    let violated = day.violated.iter().map(|(id, request)| {
        (id.0.as_u128(), store_scope(&request.scope), store_source(request.signal, request.channel))
    });
    let imports = day.imports.iter().map(|((scope, (list, id, principal)), (rows, at))| {
        let import = (
            list.as_ref().map(ListName::to_string),
            id.map(|id| id.0.as_u128()),
            principal.to_string(),
        );
        (store_scope(scope), import, (*rows, at.0))
    });
    let violations = day.violations.iter().map(|((scope, service, kind), (count, at))| {
        (store_scope(scope), service.to_string(), i32::from(*kind), (*count, at.0))
    });
    let erasures = day.erasures.iter().map(|(scope, count)| (store_scope(scope), *count));
    StoredDay {
        requests: requests.collect(),
        violated: violated.collect(),
        has_untraced: day.has_untraced,
        imports: imports.collect(),
        violations: violations.collect(),
        undone: day.undone.iter().map(|id| id.0.as_u128()).collect(),
        erasures: erasures.collect(),
    }
}

impl Index {
    /// Encodes the index. `leaf_hash` is the hash of the last counted event.
    pub fn encode(&self, leaf_hash: Hash) -> io::Result<Vec<u8>> {
        let overrides = self.overrides.iter().map(|(id, entry)| StoredOverride {
            id: id.0.as_u128(),
            scope: store_scope(&entry.scope),
            description: entry.description.clone(),
            began_at: entry.began_at.0,
            ends_at: entry.ends_at.0,
            checks_allowed: entry.checks_allowed,
        });
        let stored = StoredIndex {
            revision: self.revision,
            leaf_hash,
            first_day: self.first_day,
            days: self.days.iter().map(|(number, day)| (*number, store_day(day))).collect(),
            overrides: overrides.collect(),
            id_ranges: self.id_ranges.0.iter().map(|(first, last)| (first.0, last.0)).collect(),
            mentions: Cow::Borrowed(&self.mentions.0),
            skipped: self.skipped.iter().copied().collect(),
            time_resets: self.time_resets.clone(),
        };
        let mut bytes = Vec::with_capacity(self.mentions.0.len() * MAX_VARINT_BYTES);
        postcard::to_extend(&stored, &mut bytes).map_err(io::Error::other)?;
        Ok(bytes)
    }

    pub fn decode(bytes: &[u8]) -> Option<(Self, Hash)> {
        let stored: StoredIndex<'_> = postcard::from_bytes(bytes).ok()?;
        let mut index = Self::default();
        (index.revision, index.first_day) = (stored.revision, stored.first_day);
        for (number, day) in stored.days {
            let day = index.load_day(day)?;
            index.update(number, |empty| *empty = day);
        }
        for entry in stored.overrides {
            let approved = ApprovedOverride {
                scope: index.load_scope(&entry.scope)?,
                description: entry.description,
                began_at: Millis(entry.began_at),
                ends_at: Millis(entry.ends_at),
                checks_allowed: entry.checks_allowed,
            };
            index.overrides.insert(EventId(Uuid::from_u128(entry.id)), approved);
        }
        let ranges = stored.id_ranges.into_iter();
        index.id_ranges.0 = ranges.map(|(first, last)| (Millis(first), Millis(last))).collect();
        index.mentions.0 = stored.mentions.into_owned();
        index.skipped = stored.skipped.into_iter().collect();
        index.time_resets = stored.time_resets;
        Some((index, stored.leaf_hash))
    }

    fn load_scope(&mut self, (namespace, purposes): &StoredScope) -> Option<Arc<Scope>> {
        let purposes = purposes.iter().map(|name| PurposeName::parse(name).ok());
        Some(self.scope(&Namespace::parse(namespace).ok()?, purposes.collect::<Option<_>>()?))
    }

    fn load_day(&mut self, stored: StoredDay) -> Option<Day> {
        let mut day = Day {
            has_untraced: stored.has_untraced,
            undone: stored.undone.into_iter().map(load_request_id).collect(),
            ..Day::default()
        };
        for row in stored.requests {
            let (scope, (signal, channel)) =
                (self.load_scope(&row.scope)?, load_source(row.source)?);
            let change = if row.is_opt_in { Change::OptIn } else { Change::OptOut };
            let key = RequestKey { scope, change, signal, channel, delay: row.delay };
            day.requests.insert(key, RequestTally { count: row.count, delay_sum: row.delay_sum });
        }
        for (id, scope, source) in stored.violated {
            let (scope, (signal, channel)) = (self.load_scope(&scope)?, load_source(source)?);
            day.violated
                .insert(EventId(Uuid::from_u128(id)), ViolatedRequest { scope, signal, channel });
        }
        for (scope, (list, id, principal), (rows, at)) in stored.imports {
            let list = list.as_deref().map(ListName::parse).transpose().ok()?;
            let import = (list, id.map(load_request_id), Principal::parse(&principal).ok()?);
            day.imports.insert((self.load_scope(&scope)?, import), (rows, Millis(at)));
        }
        for (scope, service, kind, (count, at)) in stored.violations {
            let (service, kind) =
                (ServiceName::parse(&service).ok()?, ViolationKind::try_from(kind).ok()?);
            day.violations.insert((self.load_scope(&scope)?, service, kind), (count, Millis(at)));
        }
        for (scope, count) in stored.erasures {
            day.erasures.insert(self.load_scope(&scope)?, count);
        }
        Some(day)
    }
}
