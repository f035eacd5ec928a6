//! Polls futures on the blocking pool, so that their CPU time does not stall the runtime.

use std::{
    collections::{BTreeMap, VecDeque},
    io,
    panic::{AssertUnwindSafe, catch_unwind},
    sync::{Arc, Mutex, MutexGuard, Weak},
    task::{Context, Poll, Wake, Waker},
};

use futures::FutureExt as _;
use refrain_base::{ignore_poison, off_thread};
use tokio::{
    runtime::Handle,
    sync::{Notify, oneshot},
};
use tracing::Instrument as _;

/// An executor for CPU-intensive futures. A future occupies a thread only while it is being polled.
///
/// A future that holds the state lock still stalls the runtime, which waits for that lock to apply
/// log entries.
#[derive(Clone)]
pub struct Offload(Arc<Mutex<Queue>>);

/// One poll of a future.
type Job = Mutex<Option<Box<dyn FnOnce() + Send>>>;

struct Queue {
    /// A job belongs to its caller, so that a canceled call frees its memory immediately.
    jobs: VecDeque<Weak<Job>>,
    unused_threads: usize,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    ignore_poison(mutex.lock())
}

/// One executor per owner, so that a principal's slow calls never queue ahead of another's.
#[derive(Default)]
pub struct Offloads(Mutex<BTreeMap<String, Offload>>);

impl Offloads {
    /// Returns the owner's executor, which has one more thread than the runtime has workers.
    pub fn of(&self, owner: &str) -> Offload {
        let mut executors = lock(&self.0);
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
        Self(Arc::new(Mutex::new(Queue { jobs: VecDeque::new(), unused_threads: threads })))
    }

    /// Returns whether another call or a thread is using this result of [`Offloads::of`], which
    /// keeps one reference itself.
    pub fn is_shared(&self) -> bool {
        Arc::strong_count(&self.0) > 2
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
        let (wakeup, caller) = (Arc::new(Wakeup(Notify::new())), Arc::new(()));
        loop {
            let waker = Waker::from(Arc::clone(&wakeup));
            let (woken, queue, caller) =
                (Arc::clone(&wakeup), Arc::downgrade(&self.0), Arc::downgrade(&caller));
            let polled = self.execute(move || {
                loop {
                    if let Poll::Ready(output) =
                        future.as_mut().poll(&mut Context::from_waker(&waker))
                    {
                        return Ok(output);
                    }
                    // A future that only yielded keeps an uncontended thread, because the runtime
                    // may be too busy to reschedule it.
                    let is_idle = queue.upgrade().is_some_and(|queue| lock(&queue).jobs.is_empty());
                    if !is_idle
                        || caller.strong_count() == 0
                        || woken.0.notified().now_or_never().is_none()
                    {
                        return Err(future);
                    }
                }
            });
            future = match polled.await? {
                Ok(output) => return Ok(output),
                Err(pending) => pending,
            };
            wakeup.0.notified().await;
        }
    }

    async fn execute<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> io::Result<T> {
        let (sender, result) = oneshot::channel();
        // The receiver is gone if the call was canceled.
        let job: Arc<Job> = Arc::new(Mutex::new(Some(Box::new(|| drop(sender.send(work()))))));
        {
            let mut queue = lock(&self.0);
            queue.jobs.push_back(Arc::downgrade(&job));
            if queue.unused_threads > 0 {
                queue.unused_threads -= 1;
                let executor = self.clone();
                tokio::spawn(off_thread(move || executor.drain()));
            }
        }
        result.await.map_err(|_| io::Error::other("a task panicked"))
    }

    /// Runs jobs until the queue is empty. Under load, this saves waking a thread for each job.
    fn drain(&self) {
        loop {
            let mut queue = lock(&self.0);
            let Some(job) = queue.jobs.pop_front() else {
                queue.unused_threads += 1;
                return;
            };
            drop(queue);
            if let Some(work) = job.upgrade().and_then(|job| lock(&job).take()) {
                // A panic drops the job's sender, which fails the call.
                drop(catch_unwind(AssertUnwindSafe(work)));
            }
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
        let greedy = offloads.of("greedy");
        lock(&greedy.0).unused_threads = 0;
        assert_eq!(offloads.of("other").run(async { 7 }).await.unwrap(), 7);
        assert_eq!(lock(&offloads.of("greedy").0).unused_threads, 0);
    }

    #[tokio::test]
    async fn panic_fails_only_its_own_call() {
        let offload = Offload::new(1);
        let panics = offload.clone().run(async { panic!("intentional panic") });
        let (panicked, queued) = tokio::join!(panics, offload.clone().run(async { 7 }));
        assert!(panicked.is_err());
        assert_eq!(queued.unwrap(), 7);
        assert_eq!(offload.run(async { 8 }).await.unwrap(), 8);
    }

    #[tokio::test]
    async fn yielding_future_shares_its_thread_and_can_be_canceled() {
        let offload = Offload::new(1);
        let (started, is_started) = oneshot::channel();
        let (held, is_dropped) = oneshot::channel::<()>();
        let endless = tokio::spawn(offload.clone().run(async move {
            started.send(()).unwrap();
            while !held.is_closed() {
                tokio::task::yield_now().await;
            }
        }));
        is_started.await.unwrap();
        assert_eq!(offload.run(async { 7 }).await.unwrap(), 7);
        endless.abort();
        assert!(is_dropped.await.is_err());
    }

    #[tokio::test]
    async fn canceled_call_is_freed_while_it_is_queued() {
        let (offload, request) = (Offload::new(0), Arc::new(()));
        let held = Arc::clone(&request);
        let call = offload.clone().run(async move { drop(held) });
        assert!(futures::FutureExt::now_or_never(call).is_none());
        assert_eq!(lock(&offload.0).jobs.len(), 1);
        assert_eq!(Arc::strong_count(&request), 1);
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
