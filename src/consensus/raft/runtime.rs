//! Async runtime for openraft: Tokio with the node's injected entropy source.

use std::{fmt, future::Future, sync::Arc, time::Duration};

use futures::FutureExt as _;
use openraft::{
    OptionalSend,
    rt::{AsyncRuntime, deterministic_rng::DeterministicRng},
};
use openraft_rt_tokio::TokioRuntime;
use refrain_base::clock::{Entropy, SystemEntropy};

tokio::task_local! {
    /// Entropy source of the current Raft node. Spawned tasks inherit it.
    static ENTROPY: Arc<dyn Entropy>;
}

/// Runs `future` so that openraft uses `entropy` for randomness, both in `future` and in all tasks
/// that it spawns.
pub async fn with_entropy<F: Future>(entropy: Arc<dyn Entropy>, future: F) -> F::Output {
    ENTROPY.scope(entropy, future).await
}

/// Tokio runtime that uses the injected entropy source.
pub struct Runtime(TokioRuntime);

/// openraft's own seeded random number generator.
type Seeded = DeterministicRng<TokioRuntime>;

impl fmt::Debug for Runtime {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl AsyncRuntime for Runtime {
    type JoinError = <TokioRuntime as AsyncRuntime>::JoinError;
    type JoinHandle<T: OptionalSend + 'static> = <TokioRuntime as AsyncRuntime>::JoinHandle<T>;
    type Sleep = <TokioRuntime as AsyncRuntime>::Sleep;
    type Instant = <TokioRuntime as AsyncRuntime>::Instant;
    type TimeoutError = <TokioRuntime as AsyncRuntime>::TimeoutError;
    type Timeout<R, T: Future<Output = R> + OptionalSend> =
        <TokioRuntime as AsyncRuntime>::Timeout<R, T>;
    type ThreadLocalRng = <Seeded as AsyncRuntime>::ThreadLocalRng;
    type Mpsc = <TokioRuntime as AsyncRuntime>::Mpsc;
    type Watch = <TokioRuntime as AsyncRuntime>::Watch;
    type Oneshot = <TokioRuntime as AsyncRuntime>::Oneshot;
    type Mutex<T: OptionalSend + 'static> = <TokioRuntime as AsyncRuntime>::Mutex<T>;

    fn spawn<T>(future: T) -> Self::JoinHandle<T::Output>
    where
        T: Future + OptionalSend + 'static,
        T::Output: OptionalSend + 'static,
    {
        // Boxed, so that Tokio's task code is compiled once for each output type.
        let future = future.boxed();
        TokioRuntime::spawn(match ENTROPY.try_with(Arc::clone) {
            Ok(entropy) => ENTROPY.scope(entropy, future).left_future(),
            Err(_) => future.right_future(),
        })
    }

    fn sleep(duration: Duration) -> Self::Sleep {
        TokioRuntime::sleep(duration)
    }

    fn sleep_until(deadline: Self::Instant) -> Self::Sleep {
        TokioRuntime::sleep_until(deadline)
    }

    fn timeout<R, F: Future<Output = R> + OptionalSend>(
        duration: Duration,
        future: F,
    ) -> Self::Timeout<R, F> {
        TokioRuntime::timeout(duration, future)
    }

    fn timeout_at<R, F: Future<Output = R> + OptionalSend>(
        deadline: Self::Instant,
        future: F,
    ) -> Self::Timeout<R, F> {
        TokioRuntime::timeout_at(deadline, future)
    }

    fn is_panic(join_error: &Self::JoinError) -> bool {
        TokioRuntime::is_panic(join_error)
    }

    fn thread_rng() -> Self::ThreadLocalRng {
        let mut seed = [0; 8];
        if ENTROPY.try_with(|entropy| entropy.fill(&mut seed)).is_err() {
            // The task-local entropy source is not set outside the node's tasks, so fall back to
            // system entropy.
            SystemEntropy.fill(&mut seed);
        }
        let seed = u64::from_le_bytes(seed);
        // The future never awaits, so it completes on the first poll.
        let rng = Seeded::scope(seed, async { Seeded::thread_rng() }).now_or_never();
        rng.unwrap_or_else(|| {
            unreachable!(
                "the RNG future has no await points, so it must be \
            ready on the first poll"
            )
        })
    }

    fn new(threads: usize) -> Self {
        Self(TokioRuntime::new(threads))
    }

    fn block_on<F, T>(&mut self, future: F) -> T
    where
        F: Future<Output = T>,
    {
        self.0.block_on(future)
    }
}

#[cfg(test)]
mod tests {
    use openraft::rt::testing::Suite;

    use super::*;

    /// Deterministic entropy source that returns a counter.
    struct Counter(std::sync::atomic::AtomicU8);

    impl Entropy for Counter {
        fn fill(&self, bytes: &mut [u8]) {
            bytes.fill(self.0.fetch_add(1, std::sync::atomic::Ordering::SeqCst));
        }
    }

    fn draw() -> String {
        format!("{:?}", Runtime::thread_rng())
    }

    #[tokio::test]
    async fn spawned_tasks_inherit_injected_entropy() {
        let run = || async {
            let entropy = Arc::new(Counter(0.into()));
            with_entropy(entropy, async {
                let own = draw();
                let task = Runtime::spawn(async {
                    (draw(), Runtime::spawn(async { draw() }).await.unwrap())
                });
                (own, task.await.unwrap())
            })
            .await
        };
        let (own, (first, second)) = run().await;
        assert!(own != first && first != second);
        assert_eq!(run().await, (own, (first, second)));
        assert_ne!(draw(), draw(), "outside the scope, system entropy must be used");
    }

    #[test]
    fn runtime_passes_openraft_test_suite() {
        Suite::<Runtime>::test_all();
    }
}
