//! API tests that run a real server in process, on an ephemeral port, and call it through the
//! generated client.

#![allow(clippy::too_many_lines)]
// Test helpers may panic too, but clippy only exempts the test functions.
#![allow(clippy::expect_used, clippy::unwrap_used)]

mod anomalies;
mod audit;
mod brands;
mod cli;
mod cli_administration;
mod cli_apply;
mod cli_lists;
mod cli_questions;
mod client;
mod cluster;
mod consent;
mod console;
mod console_connectors;
mod console_documents;
mod console_lists;
mod decision;
mod erasure;
mod evidence;
mod grants;
mod health;
mod history;
mod identifiers;
mod import;
mod journal;
mod late_opt_in;
mod lists;
mod membership;
mod metrics;
mod monitor;
mod parent_namespace;
mod preference;
mod preference_center;
mod principals;
mod processing;
mod proxies;
mod rate_limit;
mod registry;
mod reload;
mod renamed;
mod rest;
mod shared_limits;
mod slow_reader;
mod spellings;
mod sso;
mod stamp;
mod stamp_keys;
mod stamp_subject;
mod statistics;
mod stop;
mod stream;
mod support;
mod sync;
mod tokens;
mod transport;
mod two_person_approval;
mod unsubscribe_link;
mod violated_requests;
mod walk;
mod watch;
mod website;
