//! Limits within and between nodes, and those of the client: sizes, pauses and timeouts that no caller sets.

use std::time::Duration;

use super::{OVERRIDE_SERVICES, OVERRIDES, STAMP_SECONDS};

// Configuration

/// How often a node looks whether its configuration file has changed. A change counts at the second look.
pub const CONFIG_INTERVAL: Duration = Duration::from_secs(2);
/// Characters of what is wrong with a configuration that the other nodes are told.
pub const CONFIG_COMPLAINT_BYTES: usize = 1_000;

// Issuers of tokens

/// How old the token of a client may be before its file is read again.
pub const TOKEN_FILE_AGE: Duration = Duration::from_secs(60);

/// Keys of one issuer that are read.
pub const ISSUER_KEYS: usize = 64;
/// Bytes of one answer of an issuer.
pub const ISSUER_ANSWER_BYTES: u64 = 1 << 20;
/// How long an issuer has for each answer.
pub const ISSUER_TIMEOUT: Duration = Duration::from_secs(5);
/// The shortest pause between two fetches of an issuer's keys, however many unknown ones are asked for.
pub const ISSUER_PAUSE: Duration = Duration::from_secs(5);
/// The shortest and the longest time after which keys are fetched again, whatever the issuer says of them.
pub const ISSUER_KEYS_FRESH: (Duration, Duration) =
    (Duration::from_secs(5 * 60), Duration::from_secs(60 * 60));
/// How long keys are used while their issuer can't be asked.
pub const ISSUER_KEYS_KEPT: Duration = Duration::from_secs(24 * 60 * 60);
/// How long a call waits for the keys of an issuer, at most.
pub const ISSUER_PATIENCE: Duration = Duration::from_secs(5);

// Calls that have to wait

/// How long whoever a node has no room for should leave it alone.
pub const OVERLOAD_PAUSE: Duration = Duration::from_secs(1);
/// Calls of one principal that wait for their turn, at most: those by REST take the places of others meanwhile.
pub const WAITING_FOR_TURN: u32 = 1_024;
/// How long what comes over a stream waits for its turn, at most.
pub const TURN_PATIENCE: Duration = Duration::from_secs(60);

// Connections

/// How long a connection may be idle before it is pinged, and how long the answer may take.
pub const KEEP_ALIVE: Duration = Duration::from_secs(20);
/// How long a connection over HTTP/1.1 may be idle, and how long the headers of a call may take. Longer than the 60 s for which most load
/// balancers keep theirs: one that closes first is answered with an error to a call that is on its way.
pub const HTTP1_IDLE: Duration = Duration::from_secs(75);
/// Connections for probes alone, when all others are taken, and how long each may take.
pub const PROBE_CONNECTIONS: usize = 64;
pub const PROBE_PATIENCE: Duration = Duration::from_secs(5);
/// Bytes of one call's body that a client may send before they are read, beyond what is read ahead: HTTP/2's default.
pub const STREAM_WINDOW_BYTES: u32 = 65_535;
/// Bytes that all calls of one connection may send together before they are read: the maximum of HTTP/2.
///
/// So no call waits for the window of another: 2,048 of them ([`CALLS_PER_CONNECTION`](super::CALLS_PER_CONNECTION)) fill 128 MiB.
///
/// And a call's own window is full before `h2` closes the connection for too many small frames. An unread frame costs some
/// 256 bytes besides its content, so `h2` counts 256 less its length for each shorter one, over all calls, and closes the
/// connection when they exceed half of this window. The shortest question has 21 bytes. A call's window holds 3,121 of them,
/// which count 733,000: half of this window is enough for 1,464 such calls, and a node has 1,024
/// ([`LONG_LIVED_CALLS`](super::LONG_LIVED_CALLS)).
///
/// With what is read ahead ([`READ_AHEAD_SHARED`]), a node holds 1 GiB at most for 1,024 callers who ask and never read an
/// answer. Frames of a single byte, which no library sends, would cost 17 MB a call.
pub const CONNECTION_WINDOW_BYTES: u32 = (1 << 31) - 1;
/// Bytes of a frame at most: HTTP/2's default.
pub const FRAME_BYTES: usize = 16 << 10;
/// Bytes of a page that keeps what a call has read ahead. It is full when another frame might not fit. Each call has one.
pub const READ_AHEAD_PAGE_BYTES: usize = 64 << 10;
/// Pages that one call may read ahead: 3 MiB at least, or 20,000 questions of 150 bytes. Then its sender waits.
pub const READ_AHEAD_PAGES: usize = 64;
/// Pages that the calls of one node share, besides the one of each: 128 MiB. If none is left, senders wait.
pub const READ_AHEAD_SHARED: usize = 2_048;
/// How much of a call's time is reserved, so that the answer, which says whether anything was done, arrives before the caller
/// or the transport gives up. Never more than a tenth of that time.
pub const DEADLINE_MARGIN: Duration = Duration::from_millis(20);

// Waiting for the cluster

/// How long a change that was acknowledged waits for its receipt. Longer: the answer comes without one.
pub const RECEIPT_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a watcher whose grant is for some purposes waits for the place of a subject's event before. Longer: it is told none.
pub const EARLIER_EVENT_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a caller who wants a stamp or a checkpoint waits for the node's first key. Longer: the answer comes without one.
pub const STAMP_KEY_TIMEOUT: Duration = Duration::from_millis(500);
/// How long a quorum round for reads may take before a new one begins.
pub const READ_ROUND_TIMEOUT: Duration = Duration::from_secs(1);
/// How long a leader waits for the voters that it asked for a confirmation until it asks the others, too.
pub const CONFIRM_PATIENCE: Duration = Duration::from_millis(5);
/// The pause before a call that found no leader is repeated.
pub const RETRY_PAUSE: Duration = Duration::from_millis(25);
/// How long a call waits for a leader that cannot take changes to hand over to a node that can.
pub const HAND_OVER_PATIENCE: Duration = Duration::from_secs(5);
/// How long the rows of an import wait for more to share a command with, while their sender is silent.
pub const IMPORT_LINGER: Duration = Duration::from_millis(100);

/// How long before it expires a certificate is an alarm.
pub const CERTIFICATE_SOON_MS: u64 = 14 * 24 * 60 * 60 * 1_000;

// The log, the journal and snapshots

/// Bytes of an encoded event: the length prefix of an entry in a tile log has 16 bits.
pub const LEAF_BYTES: usize = 65_535;
/// Identifiers that one command links, of those that earlier events named together: the event fits a leaf of the journal.
pub const RECALLED_IDENTIFIERS: usize = 1_024;
/// Purposes that a cluster can be created with: their event must fit a leaf.
pub const PURPOSES_AT_CREATION: usize = 48;
/// Namespaces that a cluster can be created with: their event must fit a leaf.
pub const NAMESPACES_AT_CREATION: usize = 16;
/// Log entries that are kept behind a snapshot, so that a follower which is a little late needs no snapshot.
pub const LOG_ENTRIES_KEPT: u64 = 512;
/// Revisions between two kept hashes of the state.
pub const HASH_POINT_EVERY: u64 = 1_024;
/// Kept hashes of the state.
pub const HASH_POINTS: usize = 64;
/// Bytes of one chunk of a snapshot, at most.
pub const SNAPSHOT_CHUNK_BYTES: usize = 1 << 20;
/// Bytes of the log from which on a snapshot is worth it: a start reads it in less than half a second.
pub const SNAPSHOT_WORTH: u64 = 1 << 20;
/// After a snapshot, so many times as long as it took passes until the next, unless nothing is written: a twentieth of the time goes into them.
pub const SNAPSHOT_REST: u32 = 20;
/// The pause before a snapshot is tried again for which the disk had no room although there seemed to be some.
pub const SNAPSHOT_PAUSE: Duration = Duration::from_secs(5);
/// Bytes of events that one read of the journal brings for a watcher, if there is more than one event.
pub const FEED_READ_BYTES: usize = 256 << 10;
/// Reads of the journal for one answer of an export that finds nothing.
pub const EXPORT_READS: usize = 64;
/// Events that a search looks through for one page.
pub const SEARCHED: u64 = 200_000;
/// Those that it reads at a time.
pub const SEARCHED_AT_ONCE: u64 = 512;

// Between nodes

/// How long connecting to another node may take.
pub const PEER_CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// Bytes of a message between nodes. Longer ones are refused by the receiver.
pub const PEER_MESSAGE_BYTES: usize = 16 << 20;
/// Bytes of log entries in one message to a follower, if there is more than one entry.
pub const APPEND_BYTES: usize = 256 << 10;
/// Log entries in one message to a follower.
pub const APPEND_ENTRIES: u64 = 1_024;
/// How long a message with log entries may take to a follower and onto its disk before it is sent again. Far longer than a
/// heartbeat: a slow link would otherwise send the same message for ever.
pub const APPEND_TIMEOUT: Duration = Duration::from_secs(10);
/// How long sending a snapshot may take before it begins anew.
pub const SNAPSHOT_SEND_TIMEOUT: Duration = Duration::from_secs(600);
/// How long a peer may take to send a bundle of its journal.
pub const BACKFILL_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a node may take to describe itself.
pub const DESCRIBE_TIMEOUT: Duration = Duration::from_secs(2);
/// How often a node asks the others for their clocks and their state.
pub const CLOCKS_INTERVAL: Duration = Duration::from_secs(3);
/// Milliseconds that a leader's clock may be behind the members' median. More: it hands over if it can, since it would take
/// ids that were made by good clocks as coming from the future.
pub const CLOCK_BEHIND_MS: u64 = 5_000;
/// Milliseconds that ids which a node makes may differ from the members' median.
pub const CLOCK_NEAR_MS: u64 = 1_000;

// Members, and nodes that recover

/// How long forming a cluster of one may take on a node's first start.
pub const FORM_TIMEOUT: Duration = Duration::from_secs(60);
/// How long a step of adding a node may take on the leader.
pub const ADD_STEP_TIMEOUT: Duration = Duration::from_secs(30);
/// How often the progress of adding a node is reported.
pub const ADD_REPORT_INTERVAL: Duration = Duration::from_millis(200);
/// Revisions that a node may lag behind and still count as caught up, while the others go on.
pub const CAUGHT_UP_REVISIONS: u64 = 1_000;
/// Bytes of a member's address as it is recorded: a name of 253, a port, and some room. The rest is cut off.
pub const MEMBER_ADDRESS_BYTES: usize = 300;
/// How long recording a change of a member may take; then the leader records it later, as the cluster.
pub const MEMBERSHIP_RECORD_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a change of the membership stays half done before the leader takes the second step by itself.
pub const HALF_DONE_FOR: Duration = Duration::from_secs(5);
/// How long a member may differ from its record before the leader records it as the cluster.
pub const UNRECORDED_FOR: Duration = Duration::from_secs(5);
/// How often a node writes down how far the others have applied the log.
pub const HEARD_SAVE_INTERVAL: Duration = Duration::from_secs(10);
/// How long a leader may take to commit the entry by which a node recovers that lost part of its log.
pub const RECOVERY_STEP_TIMEOUT: Duration = Duration::from_secs(5);
/// How long such a node may take to reach that entry before it asks again. Longer than sending most snapshots takes.
pub const RECOVERY_PATIENCE: Duration = Duration::from_secs(60);

// What a node does by itself

/// How often a node checks whether it serves.
pub const HEALTH_INTERVAL: Duration = Duration::from_millis(500);
/// How long that check may take before the node counts as unready.
pub const HEALTH_PROBE_TIMEOUT: Duration = Duration::from_secs(2);
/// How often a node checks whether it has a duty.
pub const DUTY_INTERVAL: Duration = Duration::from_millis(500);
/// How often a node looks for news of the cluster to log.
pub const NEWS_INTERVAL: Duration = Duration::from_millis(200);
/// How often a leader looks for keys of nodes that have left.
pub const LEFT_BEHIND_INTERVAL: Duration = Duration::from_secs(10);

/// Kept opt-outs that are brought in before they are forgotten on the disk, all at once.
pub const KEPT_AT_ONCE: usize = 1_024;
/// Of those, how many are under way at a time.
pub const KEPT_UNDER_WAY: usize = 32;
/// How long bringing one in may take, and the pause after one that failed.
pub const KEPT_TIMEOUT: Duration = Duration::from_secs(5);

// Usage and overrides

/// Milliseconds after the end of an override in which nodes may still report what it allowed; then its last event is made.
pub const OVERRIDE_GATHER_MS: u64 = 150_000;
/// Overrides that are over and still known, to judge what was processed under one.
pub const OVERRIDES_ENDED: usize = 256;
/// Services, each at one schema version, that are remembered. A new one replaces one that has not asked within a day, or else
/// the one that has asked least.
pub const SERVICES: usize = 4_096;
/// Milliseconds for which a service counts as one that asks: a dry run of a schema floor lists these.
pub const SERVICE_SEEN_MS: u64 = 24 * 60 * 60 * 1_000;
/// Entries of each list in one report of usage. Services that a node counts beyond them are counted without a name.
pub const USAGE_ENTRIES: usize = 256;
/// Overrides with a service that a node counts between two reports: all that exist, with all that they name, and as many
/// again, since a new one may have replaced one that is over. More are sent in several reports.
pub const USAGE_LIFTED: usize = 2 * OVERRIDES * OVERRIDE_SERVICES;
/// How long a report of usage may take before it is kept for the next time.
pub const USAGE_REPORT_TIMEOUT: Duration = Duration::from_secs(5);
/// Nodes whose last report of usage is remembered; a new one replaces the one with the smallest id.
pub const USAGE_REPORTERS: usize = 1_024;

// Stamps

/// How long registering a key for stamps or checkpoints may take, and the pause after it failed.
pub const STAMP_KEY_PAUSE: Duration = Duration::from_secs(5);
/// Milliseconds for which a retired key's stamps are still accepted: the life of a stamp, and some time for clocks.
pub const STAMP_KEY_OVERLAP_MS: u64 = 20 * 60 * 1_000;
/// Milliseconds for which a retired key is known after that, to judge what was done under its stamps: as long as counts are
/// kept.
pub const STAMP_KEYS_KEPT_MS: u64 = MONITOR_HOURS * 60 * 60 * 1_000;
/// Such keys at once. A new one replaces the one that was added first.
pub const STAMP_KEYS_KEPT: usize = 256;
/// The default milliseconds between two heartbeats of the watch with which a client checks stamps.
pub const STAMP_HEARTBEAT_MS: u64 = 1_000;
/// Heartbeats of that watch that may be missing while stamps are a go-ahead.
pub const STAMP_HEARTBEATS: u32 = 3;
/// How old a client's knowledge of the cluster may be for a stamp to be a go-ahead.
pub const STAMP_WORD_AGE: Duration = Duration::from_secs(5);
/// Changed tokens that such a client remembers. For more, the oldest are forgotten, and older stamps denied.
pub const STAMP_CHANGES: usize = 1 << 18;
/// How long it remembers them: a little longer than stamps live, so that only expired ones are denied for this.
pub const STAMP_MEMORY: Duration = Duration::from_secs(STAMP_SECONDS + 120);
/// How old the stamp keys that a client has cached may be.
pub const STAMP_KEYS_MAX_AGE: Duration = Duration::from_secs(60);
/// The shortest pause between two requests of a client for the stamp keys.
pub const STAMP_KEYS_PAUSE: Duration = Duration::from_secs(1);

// Violations and anomalies

/// Reports that are judged while the state is locked.
pub const REPORTS_AT_ONCE: usize = 100;
/// How many times as long as judging took the node then leaves to others.
pub const REPORT_PAUSE: u32 = 19;
/// How long a node collects violations that are alike before it commits them.
pub const FOUND_INTERVAL: Duration = Duration::from_secs(1);
/// People whom one event of violations names.
pub const VIOLATION_SAMPLES: usize = 64;
/// The same before feature level 7, when it named some of them.
pub const VIOLATION_SAMPLES_BEFORE: usize = 4;
/// People whom the events of one command name.
pub const VIOLATION_SAMPLES_PER_REPORT: usize = 256;
/// Kinds of violations, by service and purpose, in one command. More wait for the next.
pub const VIOLATIONS_PER_REPORT: usize = 64;
/// Events of violations that can be listed without reading the journal from its beginning; older ones are in the journal.
pub const VIOLATIONS_LISTED: usize = 10_000;
/// Events of anomalies that can be listed in the same way.
pub const ANOMALIES_LISTED: usize = 10_000;
/// Services that are counted by name for their scores. More are counted together, without a name.
pub const MONITOR_SERVICES: usize = 256;
/// Hours for which the counts behind the scores are kept: two spans of a week.
pub const MONITOR_HOURS: u64 = 2 * 7 * 24;
/// Milliseconds without a row after which an import counts as over.
pub const IMPORT_OVER_MS: u64 = 10 * 60 * 1_000;
/// The same before the next import of the same caller, from feature level 7 on.
pub const IMPORT_OVER_BEFORE_NEXT_MS: u64 = 5_000;
/// Imports whose length is followed at a time. When one more begins, the one that began first counts as over.
pub const IMPORTS_MEASURED: usize = 64;
/// Callers in namespaces whose last import is remembered, to compare the next with it.
pub const IMPORTERS_MEASURED: usize = 1_024;

// Keys of evidence

/// Keys that one command wraps again.
pub const REWRAPPED_KEYS: usize = 256;
/// Keys that are examined while the state is locked, to find those that are wrapped under a certain one.
pub const KEYS_LOOKED_AT: usize = 16_384;
/// Destroyed wrapping keys that are still known, so that what comes late is refused.
pub const RETIRED_WRAPPING_KEYS: usize = 1_024;
/// Wrapping keys that a node holds at a time: one in use, and those that are being replaced.
pub const WRAPPING_KEYS_HELD: usize = 64;
/// Nodes whose last replacement of their wrapping key is known.
pub const ROTATIONS: usize = 1_024;
/// The pause between two rounds of a snapshot and a new wrapping key that are made only because evidence was erased; the
/// first erasure does not wait.
pub const ERASURE_INTERVAL: Duration = Duration::from_secs(10 * 60);
/// How long a command that wraps keys again may take, and the pause after one that failed.
pub const REWRAP_TIMEOUT: Duration = Duration::from_secs(5);

// Log lines and traces

/// Lines of the log that wait for their reader. More: they are lost, and the log says how many.
pub const LOG_LINES_WAITING: usize = 8_192;
/// How long the end of the process waits until its log is written.
pub const LOG_FLUSH_TIMEOUT: Duration = Duration::from_secs(1);
/// Bytes of a caller's `tracestate` that is passed on. Longer: it is left out, and the trace goes on without.
pub const TRACE_STATE_BYTES: usize = 512;
/// Spans that wait for the collector. More: they are lost, and counted.
pub const SPANS_WAITING: usize = 8_192;
/// Spans in one message to the collector.
pub const SPANS_PER_EXPORT: usize = 512;
/// How long a span waits for others to share a message with.
pub const SPAN_LINGER: Duration = Duration::from_millis(200);
/// How long connecting to the collector may take.
pub const COLLECTOR_CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// How long the collector may take for one message. Longer: its spans are lost.
pub const EXPORT_TIMEOUT: Duration = Duration::from_secs(5);
/// The pause after a message that the collector refused.
pub const EXPORT_PAUSE: Duration = Duration::from_secs(1);
/// How often the log says that spans are being lost.
pub const SPANS_LOST_INTERVAL: Duration = Duration::from_secs(60);
/// How long the end of the process waits until its spans are with the collector. Longer: they are lost.
pub const SPANS_FLUSH_TIMEOUT: Duration = Duration::from_secs(2);
