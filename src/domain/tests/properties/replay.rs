//! Checks that the state can be rebuilt from its events.

use proptest::prelude::*;

use super::player::Player;
use super::script::scripts;
use crate::*;

proptest! {
    #![proptest_config(super::cases(256))]

    #[test]
    fn replaying_events_reproduces_state(script in scripts()) {
        let mut player = Player::new();
        let mut hashes = Vec::new();
        for step in &script {
            if let Some(command) = player.command(step) {
                let _ = player.driven.apply(&command);
                hashes.push((player.driven.state.revision(), player.driven.state.hash()));
            }
        }
        let state = &player.driven.state;
        let mut folded = State::default();
        let mut ids = Vec::new();
        for (at, event) in player.driven.events.iter().enumerate() {
            let event = Event::decode(&event.encode()).unwrap();
            prop_assert_eq!(event.revision, at as u64 + 1, "revisions must be consecutive");
            for token in &event.tokens {
                let namespace = event.namespace.clone().unwrap();
                let last = folded.last_revision(&namespace, &token.subject.token);
                prop_assert_eq!(
                    token.previous,
                    last,
                    "an event's `previous` field must be the revision of the preceding event for \
                     the same subject token"
                );
            }
            folded.fold(&event).unwrap();
            ids.push(event.id);
            for (revision, hash) in &hashes {
                if *revision == folded.revision() {
                    prop_assert_eq!(*hash, folded.hash());
                }
            }
        }
        prop_assert_eq!(folded.hash(), state.hash());
        prop_assert!(folded.active_records().eq(state.active_records()));
        prop_assert!(folded.registry().purposes().eq(state.registry().purposes()));
        prop_assert!(folded.namespaces().eq(state.namespaces()));
        ids.sort_unstable();
        prop_assert!(ids.windows(2).all(|pair| pair[0] != pair[1]), "event IDs must be unique");
    }
}
