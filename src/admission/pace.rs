//! How much a principal may ask of a node: calls and items a second, streams and watches at a time.

use std::{
    sync::{
        Arc, Mutex, PoisonError,
        atomic::{AtomicU32, Ordering::Relaxed},
    },
    time::Duration,
};

use refrain_domain::Principal;
use tokio::time::Instant;

use crate::limits;

/// What is allowed to a principal at each node; `None` for as much as it likes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Allowance {
    pub calls_per_second: Option<u32>,
    /// Questions in batches and streams, rows of imports, reports of processing.
    pub items_per_second: Option<u32>,
    /// That are open at a time, without watches.
    pub streams: Option<u32>,
    pub watches: Option<u32>,
}

/// A principal asks more than it may.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "`{principal}` has reached its limit of {most} {what} at this node; try again in {} ms", .wait.as_millis()
)]
pub struct TooMuch {
    pub principal: Principal,
    /// What is limited, in words.
    pub what: &'static str,
    pub most: u32,
    /// After how long there may be room.
    pub wait: Duration,
}

/// What a principal has asked of this node of late.
#[derive(Debug, Default)]
pub(super) struct Load {
    calls: Turns,
    items: Turns,
    streams: Arc<AtomicU32>,
    watches: Arc<AtomicU32>,
}

/// Holds a principal to what it may.
#[derive(Debug, Clone)]
pub struct Pace {
    principal: Principal,
    allowance: Allowance,
    load: Arc<Load>,
}

/// What stays open.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Lasting {
    Stream,
    Watch,
}

/// The place of something that stays open; given back when it is dropped.
#[derive(Debug)]
pub struct Place(Arc<AtomicU32>);

impl Drop for Place {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Relaxed);
    }
}

impl Pace {
    pub(super) fn new(principal: Principal, allowance: Allowance, load: Arc<Load>) -> Self {
        Self {
            principal,
            allowance,
            load,
        }
    }

    /// When a call may begin: now, or by `until` in its turn.
    pub fn call(&self, until: Instant) -> Result<Instant, TooMuch> {
        let (calls, most) = (&self.load.calls, self.allowance.calls_per_second);
        // Each of those that wait has a turn of its own.
        let full = Duration::from_secs(limits::WAITING_FOR_TURN.into()) / most.unwrap_or(1).max(1);
        let until = until.min(Instant::now() + full);
        self.turn(calls, most, 1, until, "calls a second")
    }

    /// When so many items may be worked on: now, or by `until` in their turn.
    pub fn items(&self, count: usize, until: Instant) -> Result<Instant, TooMuch> {
        let (items, most) = (&self.load.items, self.allowance.items_per_second);
        self.turn(items, most, count, until, "items a second")
    }

    fn turn(
        &self,
        turns: &Turns,
        most: Option<u32>,
        count: usize,
        until: Instant,
        what: &'static str,
    ) -> Result<Instant, TooMuch> {
        let Some(most) = most else {
            return Ok(Instant::now());
        };
        let turn = turns.take(count, most, until);
        turn.map_err(|wait| self.too_much(what, most, wait))
    }

    /// A place for what stays open.
    pub fn open(&self, lasting: Lasting) -> Result<Option<Place>, TooMuch> {
        let (open, most, what) = match lasting {
            Lasting::Stream => (&self.load.streams, self.allowance.streams, "open streams"),
            Lasting::Watch => (&self.load.watches, self.allowance.watches, "open watches"),
        };
        let Some(most) = most else {
            return Ok(None);
        };
        // Counted first, so that of two at once only one gets the last place.
        let place = Place(Arc::clone(open));
        if open.fetch_add(1, Relaxed) < most {
            Ok(Some(place))
        } else {
            Err(self.too_much(what, most, limits::OVERLOAD_PAUSE))
        }
    }

    fn too_much(&self, what: &'static str, most: u32, wait: Duration) -> TooMuch {
        TooMuch {
            principal: self.principal.clone(),
            what,
            most,
            wait,
        }
    }
}

/// Lets so many a second through: a second's worth at once after a pause, the others in turn. It holds until when what was let
/// through takes at that rate.
///
/// Unlike the limiters of `governor`, it gives whoever waits a turn that nobody can take.
#[derive(Debug, Default)]
struct Turns(Mutex<Option<Instant>>);

impl Turns {
    /// The time from which `count` may go, if that is no later than `until`; else, how long until then.
    fn take(&self, count: usize, per_second: u32, until: Instant) -> Result<Instant, Duration> {
        const SECOND: Duration = Duration::from_secs(1);
        let count = u32::try_from(count).unwrap_or(u32::MAX);
        let takes = SECOND.mul_f64(f64::from(count) / f64::from(per_second.max(1)));
        let mut busy = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let now = Instant::now();
        let begins = busy.map_or(now, |busy| busy.max(now));
        // What is more than a second's worth goes when nothing is before it.
        let wait = (begins - now + takes.min(SECOND)).saturating_sub(SECOND);
        if now + wait > until.max(now) {
            return Err(wait);
        }
        *busy = Some(begins + takes);
        Ok(now + wait)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pace(allowance: Allowance) -> Pace {
        Pace::new(
            Principal::parse("mailer").unwrap(),
            allowance,
            Arc::default(),
        )
    }

    /// In how many milliseconds it goes, or after how many it may come again.
    fn told(turn: Result<Instant, TooMuch>) -> Result<u128, u128> {
        let millis = |wait: Duration| wait.as_micros().div_ceil(1_000);
        turn.map(|turn| millis(turn - Instant::now()))
            .map_err(|refused| millis(refused.wait))
    }

    #[tokio::test(start_paused = true)]
    async fn a_seconds_worth_goes_at_once_and_the_rest_in_turn_or_not() {
        let pace = pace(Allowance {
            calls_per_second: Some(10),
            ..Allowance::default()
        });
        let now = Instant::now();
        for _ in 0..10 {
            assert_eq!(told(pace.call(now)), Ok(0));
        }
        assert_eq!(told(pace.call(now)), Err(100));
        // Those that wait each have a turn of their own, which nobody else gets.
        let patient = now + Duration::from_millis(300);
        for turn in [Ok(100), Ok(200), Ok(300), Err(400)] {
            assert_eq!(told(pace.call(patient)), turn);
        }
        tokio::time::advance(Duration::from_millis(300)).await;
        assert_eq!(told(pace.call(now)), Err(100));
        tokio::time::advance(Duration::from_millis(100)).await;
        assert_eq!(told(pace.call(now)), Ok(0));
        assert_eq!(told(pace.call(now)), Err(100));
    }

    #[tokio::test(start_paused = true)]
    async fn many_items_go_together_and_are_waited_for_after_that() {
        let pace = pace(Allowance {
            items_per_second: Some(100),
            ..Allowance::default()
        });
        let now = Instant::now();
        assert_eq!(told(pace.items(1_000, now)), Ok(0));
        assert_eq!(told(pace.items(1, now)), Err(9_010));
        let patient = now + Duration::from_secs(60);
        assert_eq!(told(pace.items(1_000, patient)), Ok(10_000));
        // Calls are counted by themselves.
        assert_eq!(told(pace.call(now)), Ok(0));
    }

    #[tokio::test]
    async fn what_stays_open_gives_its_place_back() {
        let pace = pace(Allowance {
            watches: Some(2),
            ..Allowance::default()
        });
        let one = pace.open(Lasting::Watch).unwrap();
        let two = pace.open(Lasting::Watch).unwrap();
        assert!(one.is_some() && two.is_some());
        for _ in 0..3 {
            assert!(pace.open(Lasting::Watch).is_err());
        }
        drop(one);
        let again = pace.open(Lasting::Watch).unwrap();
        let refused = pace.open(Lasting::Watch).unwrap_err();
        assert_eq!((refused.most, refused.what), (2, "open watches"));
        assert!(pace.open(Lasting::Stream).unwrap().is_none());
        drop((two, again));
    }
}
