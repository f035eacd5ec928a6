//! Freezes the rules of every released feature level with a script that uses every kind of command.
//! The transcripts are in `tests/golden/domain/rules`.
//!
//! The commands of an existing level must never change, and neither must the pseudorandom numbers
//! that select them. Guard each addition with its level, using [`Script::since`] or a new row in
//! `kinds.rs`, and leave new fields empty at older levels. Levels, purposes, tokens and evidence
//! are spelled out here, so that the script does not follow a change to the code that it tests.

mod cluster;
mod kinds;
mod lists;
mod people;
mod preferences;
mod rare_cases;
mod registry;
mod script;
mod transcript;

use self::{kinds::KINDS, script::Script, transcript::Transcript};
use crate::FEATURE_LEVEL;

/// Returns the levels at which a release creates clusters.
fn released_levels() -> impl Iterator<Item = u32> {
    [1, 8, 12, 15].into_iter().chain(18..=FEATURE_LEVEL)
}

/// Upgrades a cluster from level 1 to `level`, because some commands only affect older data, and
/// sends every kind of command. Then starts again with a cluster that is created at `level`.
fn opening(level: u32) -> Script {
    let mut script = Script::new(level.into(), Transcript::open(&format!("level-{level:02}")));
    script.start_cluster(1);
    script.play(5);
    script.upgrade(level);
    script.play_every_kind();
    script.start_cluster(level);
    script.play(60);
    for kind in KINDS.iter().filter(|kind| kind.level <= level) {
        assert!(script.had_effect(kind), "{} had no effect at level {level}", kind.name);
    }
    script
}

#[test]
fn every_command_kind_matches_golden_at_released_levels() {
    for level in released_levels() {
        opening(level);
    }
}

#[test]
#[ignore = "slow: .ci/run"]
fn long_script_matches_golden_at_released_levels() {
    for level in released_levels() {
        let mut script = opening(level);
        // Most rules are also frozen by the runs of other levels, but erasure starts at level 15.
        for _ in 0..if level == 15 { 24 } else { 4 } {
            script.play(250);
        }
        script.play_rare_cases();
        script.transcript.finish();
    }
}

#[test]
#[ignore = "slow: .ci/run"]
fn climb_through_every_level_matches_golden() {
    let mut script = Script::new(0, Transcript::open("climb"));
    script.start_cluster(1);
    for level in 1..=FEATURE_LEVEL {
        script.upgrade(level);
        script.play(120);
    }
    script.transcript.finish();
}
