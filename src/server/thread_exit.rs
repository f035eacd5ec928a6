//! Keeps log events away from a thread whose thread-local storage is being destroyed.
//!
//! sled defers closures that log to `crossbeam-epoch`, whose thread-local destructor can run them
//! while a thread exits. The formatting layer would then panic, because its thread-local buffer is
//! gone, and a panic at that point aborts the process.

use std::cell::Cell;

use tracing::{Event, Subscriber, span};
use tracing_subscriber::{Layer, layer::Context};

thread_local! {
    /// Has no destructor, so it stays readable until the thread ends.
    static EXITING: Cell<bool> = const { Cell::new(false) };
    static SENTINEL: Sentinel = const { Sentinel };
}

struct Sentinel;

impl Drop for Sentinel {
    fn drop(&mut self) {
        EXITING.set(true);
    }
}

/// Returns whether the formatting layer is unusable on this thread.
pub fn is_exiting() -> bool {
    EXITING.get()
}

/// Wraps a formatting layer, and discards the events of an exiting thread.
pub struct UnlessExiting<L>(pub L);

impl<S: Subscriber, L: Layer<S>> Layer<S> for UnlessExiting<L> {
    fn on_new_span(&self, attributes: &span::Attributes<'_>, id: &span::Id, cx: Context<'_, S>) {
        self.0.on_new_span(attributes, id, cx);
    }

    fn on_record(&self, id: &span::Id, values: &span::Record<'_>, cx: Context<'_, S>) {
        self.0.on_record(id, values, cx);
    }

    fn on_event(&self, event: &Event<'_>, cx: Context<'_, S>) {
        if !is_exiting() {
            self.0.on_event(event, cx);
            // Destructors run in reverse order of first use, so the sentinel is dropped before the
            // layer's buffer.
            SENTINEL.with(|_| {});
        }
    }
}
