//! Counts the nodes' log messages, and prints them if `SIMULATION_LOG` is set.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, Mutex, PoisonError};

use tracing::field::{Field, Visit};
use tracing::subscriber::DefaultGuard;
use tracing::{Event, Subscriber};
use tracing_subscriber::layer::{Context, Layer, SubscriberExt as _};
use tracing_subscriber::{EnvFilter, fmt as printing};

type Counts = Arc<Mutex<BTreeMap<String, usize>>>;

/// Occurrence counts of log messages.
pub struct LogCounter {
    counts: Counts,
    _guard: DefaultGuard,
}

impl LogCounter {
    /// Installs a subscriber on the current thread until the returned value is dropped.
    pub fn install() -> Self {
        let counts = Counts::default();
        let filter = std::env::var("SIMULATION_LOG").ok();
        let print = filter.is_some().then(|| {
            printing::layer().without_time().with_writer(std::io::stderr).with_ansi(false)
        });
        let filter = filter.unwrap_or_else(|| "off,refrain=info,node=info".to_owned());
        let subscriber = tracing_subscriber::registry()
            .with(EnvFilter::new(filter))
            .with(CountingLayer(counts.clone()))
            .with(print);
        Self { counts, _guard: tracing::subscriber::set_default(subscriber) }
    }

    /// Returns the number of times that exactly this message was logged.
    pub fn count(&self, message: &str) -> usize {
        count(&self.counts, message)
    }

    /// Returns a closure that reads the live counts without borrowing `self`.
    pub fn reader(&self) -> impl Fn(&str) -> usize + Clone + use<> {
        let counts = self.counts.clone();
        move |message| count(&counts, message)
    }
}

fn count(counts: &Counts, message: &str) -> usize {
    let counts = counts.lock().unwrap_or_else(PoisonError::into_inner);
    counts.get(message).copied().unwrap_or(0)
}

struct CountingLayer(Counts);

struct Message(String);

impl Visit for Message {
    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        if field.name() == "message" {
            self.0 = format!("{value:?}");
        }
    }
}

impl<S: Subscriber> Layer<S> for CountingLayer {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        let mut message = Message(String::new());
        event.record(&mut message);
        let mut counts = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        *counts.entry(message.0).or_default() += 1;
    }
}
