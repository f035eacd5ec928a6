//! Runs blocking disk I/O without stalling the async runtime.

use std::{
    any::Any,
    io,
    sync::atomic::{AtomicBool, Ordering},
};

use tokio::{
    runtime::{Handle, RuntimeFlavor},
    task::JoinHandle,
};

static ALWAYS_USE_POOL: AtomicBool = AtomicBool::new(false);

/// Makes [`off_thread`] use the blocking thread pool on every runtime in this process. A server
/// calls this once at startup.
pub fn always_use_blocking_pool() {
    ALWAYS_USE_POOL.store(true, Ordering::Relaxed);
}

/// Runs `work` on Tokio's blocking thread pool.
///
/// On a current-thread runtime, `work` runs inline unless [`always_use_blocking_pool`] was called,
/// because a second thread would make a simulation nondeterministic.
///
/// # Errors
/// Returns an error if `work` panics on the blocking thread.
pub async fn off_thread<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> io::Result<T> {
    if Handle::current().runtime_flavor() == RuntimeFlavor::CurrentThread
        && !ALWAYS_USE_POOL.load(Ordering::Relaxed)
    {
        // Yield first so that other tasks can run, as they would while awaiting `spawn_blocking`.
        tokio::task::yield_now().await;
        return Ok(work());
    }
    let task = spawn_erased(Box::new(|| Box::new(work())));
    match task.await.map_err(io::Error::other)?.downcast() {
        Ok(result) => Ok(*result),
        Err(_) => unreachable!("the task returns the result of `work`"),
    }
}

type Erased = Box<dyn Any + Send>;

/// Not generic, because Tokio compiles about 100 functions for each type of task.
fn spawn_erased(work: Box<dyn FnOnce() -> Erased + Send>) -> JoinHandle<Erased> {
    tokio::task::spawn_blocking(work)
}

#[cfg(test)]
mod tests {
    use std::thread;

    use super::*;

    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn multi_thread_runtime_uses_blocking_pool() {
        let runtime_thread = tokio::spawn(async { thread::current().id() });
        let work_thread = off_thread(|| thread::current().id()).await.unwrap();
        assert_ne!(runtime_thread.await.unwrap(), work_thread);
        assert!(off_thread(|| panic!("intentional panic")).await.is_err());
    }

    #[tokio::test]
    async fn current_thread_runtime_runs_work_inline() {
        let work_thread = off_thread(|| thread::current().id()).await.unwrap();
        assert_eq!(thread::current().id(), work_thread);
    }
}
