//! Polls futures on the blocking pool, so that their CPU time does not stall the runtime.

use std::{
    collections::BTreeMap,
    io,
    sync::{Arc, Mutex, PoisonError},
    task::{Context, Poll, Wake, Waker},
};

use refrain_storage::off_thread;
use tokio::{
    runtime::Handle,
    sync::{Notify, Semaphore},
};
use tracing::Instrument as _;

/// An executor for CPU-intensive futures. A future occupies a thread only while it is being polled.
///
/// A future that holds the state lock still stalls the runtime, which waits for that lock to apply
/// log entries.
#[derive(Clone)]
pub struct Offload(Arc<Semaphore>);

/// One executor per owner, so that a principal's slow calls never queue ahead of another's.
#[derive(Default)]
pub struct Offloads(Mutex<BTreeMap<String, Offload>>);

impl Offloads {
    /// Returns the owner's executor, which has one more thread than the runtime has workers.
    pub fn of(&self, owner: &str) -> Offload {
        let mut executors = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(executor) = executors.get(owner) {
            return executor.clone();
        }
        executors.retain(|_, executor| Arc::strong_count(&executor.0) > 1);
        let executor = Offload::new(Handle::current().metrics().num_workers() + 1);
        executors.insert(owner.to_owned(), executor.clone());
        executor
    }
}

struct Wakeup(Notify);

impl Wake for Wakeup {
    fn wake(self: Arc<Self>) {
        self.0.notify_one();
    }
}

impl Offload {
    pub fn new(threads: usize) -> Self {
        Self(Arc::new(Semaphore::new(threads)))
    }

    /// Runs `future` to completion. Dropping the returned future cancels `future` at its next await
    /// point.
    ///
    /// # Errors
    /// Returns an error if `future` panics.
    pub async fn run<T: Send + 'static>(
        self,
        future: impl Future<Output = T> + Send + 'static,
    ) -> io::Result<T> {
        let mut future = Box::pin(future.in_current_span());
        let wakeup = Arc::new(Wakeup(Notify::new()));
        loop {
            let permit = Arc::clone(&self.0).acquire_owned().await;
            let permit = permit.map_err(io::Error::other)?;
            let waker = Waker::from(Arc::clone(&wakeup));
            let polled = off_thread(move || {
                let _permit = permit;
                match future.as_mut().poll(&mut Context::from_waker(&waker)) {
                    Poll::Ready(output) => Ok(output),
                    Poll::Pending => Err(future),
                }
            });
            future = match polled.await? {
                Ok(output) => return Ok(output),
                Err(pending) => pending,
            };
            wakeup.0.notified().await;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::thread;

    use tokio::sync::oneshot;

    use super::*;

    #[tokio::test]
    async fn busy_owner_leaves_threads_for_others() {
        let offloads = Offloads::default();
        let _busy = offloads.of("greedy").0.try_acquire_many_owned(2).unwrap();
        assert_eq!(offloads.of("other").run(async { 7 }).await.unwrap(), 7);
        assert_eq!(offloads.of("greedy").0.available_permits(), 0);
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn waiting_future_frees_its_thread_and_resumes_off_the_runtime() {
        let (offload, (sender, receiver)) = (Offload::new(1), oneshot::channel());
        let both = tokio::spawn(async move {
            let waiting = offload.clone().run(async move {
                let sent_on = receiver.await.unwrap();
                [sent_on, thread::current().id()]
            });
            let sending = offload.run(async move { sender.send(thread::current().id()) });
            let (threads, _) = tokio::try_join!(waiting, sending).unwrap();
            assert!(!threads.contains(&thread::current().id()));
        });
        both.await.unwrap();
    }
}
