//! A restore never allows what was refused, wherever it goes back to.

use proptest::prelude::*;

use super::player::Player;
use super::script::{NAMESPACES, PURPOSES, SUBJECTS, scripts};
use crate::{fixtures::*, *};

proptest! {
    #![proptest_config(super::cases(256))]

    #[test]
    fn what_was_refused_stays_refused(script in scripts(), back in 0..60_usize) {
        let mut player = Player::new();
        for step in &script {
            if let Some(command) = player.command(step) {
                let _ = player.driven.apply(&command);
            }
        }
        let (before, events) = (&player.driven.state, &player.driven.events);
        let (kept, later) = events.split_at(events.len().saturating_sub(back).max(1));
        let mut state = State::default();
        let mut journal = Vec::new();
        for event in kept {
            state.follow(event).unwrap();
            journal.push(event.clone());
        }
        state.complete_from(before, false);
        for event in later {
            journal.extend(state.keep(event.clone(), kept.len() as u64).unwrap());
        }
        let now = Millis(player.driven.now);
        let id = EventId::new(now, [5; 10]);
        journal.extend(state.restore_as(refounded(), id, now).unwrap());

        for namespace in NAMESPACES {
            for (token, purpose) in (0..SUBJECTS).flat_map(|it| PURPOSES.map(|purpose| (it, purpose))) {
                let asked = |state: &State| decide(state, namespace, &subjects(&[token]), purpose);
                let refused = asked(before).is_ok_and(|it| it.reason == Reason::OptedOut);
                let allowed = asked(&state).is_ok_and(|it| it.decision == Decision::Allow);
                prop_assert!(!refused || !allowed, "{namespace} {token} {purpose}");
            }
        }
        // The journal alone tells the same.
        let mut folded = State::default();
        for event in &journal {
            folded.fold(&Event::decode(&event.encode()).unwrap()).unwrap();
        }
        prop_assert_eq!(folded.hash(), state.hash());
        prop_assert_eq!(restored(&state).hash(), state.hash());
    }
}
