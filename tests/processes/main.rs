//! Tests against real `refrain` processes on loopback: fail-over, recovery, kept opt-outs, membership, backups, refusals to start, damage,
//! power cuts, privacy, the console, the probe, the doctor and the measurement, encryption, restarts, proof, a shop that is watched, every way in, foreign clients, the
//! examples, the manual, containers, traces.

#![allow(clippy::unwrap_used, clippy::expect_used)]

mod anomalies;
mod authorization;
mod backup;
mod bench;
mod collector;
mod console;
mod damage;
mod demo;
mod docker;
mod doctor;
mod encryption;
mod erasure;
mod examples;
mod failover;
mod gated;
mod gates;
mod golden;
mod kept;
mod load;
mod manual;
mod many_reports;
mod membership;
mod permits;
mod power_cuts;
mod privacy;
mod probe;
mod proof;
mod proxy;
mod python;
mod recovery;
mod refusals;
mod reload;
mod restarts;
mod shop;
mod skip;
mod support;
mod traces;
mod upgrade;
mod ways_in;
mod work;
