//! Renews all permits of a client together: after each event of one watch, and at intervals.
//!
//! The watch only says when to ask. So links, parents, overrides and consents that end count by the cluster's own rules, and a watch that
//! lags or is refused costs time and nothing else.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use futures::{StreamExt as _, stream};
use refrain_proto::v1::WatchRequest;
use tokio::{
    sync::Notify,
    task::AbortHandle,
    time::{Instant, sleep, timeout_at},
};

use super::Held;
use crate::{
    Client, Seen,
    limits::{PERMIT_LIFE, PERMIT_PAUSE, PERMIT_RENEWAL},
};

/// Permits in a call: with 16 identifiers of 512 bytes each, under the 4 MiB that a node accepts.
const AT_ONCE: usize = 400;
const CALLS: usize = 4;

#[derive(Default)]
pub struct Permits {
    open: Mutex<Open>,
    due: Notify,
}

#[derive(Default)]
struct Open {
    held: Vec<Arc<Held>>,
    /// Runs while there are any, unless its runtime ends.
    task: Option<AbortHandle>,
}

fn open(client: &Client) -> MutexGuard<'_, Open> {
    client
        .0
        .permits
        .open
        .lock()
        .unwrap_or_else(PoisonError::into_inner)
}

pub(super) fn add(client: &Client, held: &Arc<Held>) {
    let mut open = open(client);
    open.held.push(Arc::clone(held));
    // An event may have come between its check and now.
    client.0.permits.due.notify_one();
    if open.task.as_ref().is_none_or(AbortHandle::is_finished) {
        let client = client.clone();
        let task = tokio::spawn(async move {
            tokio::select! {
                () = renew(&client) => {}
                () = listen(&client) => {}
            }
        });
        open.task = Some(task.abort_handle());
    }
}

/// Ends when there has been no permit for a while: short ones that follow each other share a watch.
async fn renew(client: &Client) {
    let (mut asked, mut used) = (Instant::now(), Instant::now());
    loop {
        // On a busy feed, asking takes a fifth of the time at most.
        let pause = PERMIT_PAUSE.max(asked.elapsed() * 4);
        let event = async {
            sleep(pause).await;
            client.0.permits.due.notified().await;
        };
        // Either is a reason to ask.
        let _ = timeout_at(asked + PERMIT_RENEWAL, event).await;
        let all = {
            let mut open = open(client);
            if !open.held.is_empty() {
                used = Instant::now();
            } else if used.elapsed() >= PERMIT_LIFE {
                open.task = None;
                return;
            }
            open.held.retain(|it| !it.ended.is_cancelled());
            open.held.clone()
        };
        asked = Instant::now();
        let calls =
            stream::iter(all.chunks(AT_ONCE)).for_each_concurrent(CALLS, |some| ask(client, some));
        // A later answer renews nothing, and newer permits would wait for it.
        let _ = timeout_at(asked + PERMIT_LIFE, calls).await;
    }
}

async fn ask(client: &Client, some: &[Arc<Held>]) {
    let (asked, questions) = (
        Instant::now(),
        some.iter().map(|it| it.question.clone()).collect(),
    );
    let answers = client.batch_check(questions).await;
    for (held, answer) in some.iter().zip(answers) {
        held.renew(answer, asked);
    }
}

async fn listen(client: &Client) {
    // A principal that may not watch all namespaces may watch its own.
    let own = Some(&*client.0.settings.namespace).filter(|it| !it.is_empty());
    for namespaces in [Vec::new(), vec![own.unwrap_or("default").to_owned()]]
        .into_iter()
        .cycle()
    {
        let mut feed = client.watch(WatchRequest {
            namespaces,
            ..Default::default()
        });
        while let Some(Ok(seen)) = feed.next().await {
            if matches!(seen, Seen::Event(_)) {
                client.0.permits.due.notify_one();
            }
        }
        sleep(PERMIT_LIFE).await;
    }
}
