//! Chunks of a snapshot of the state.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| refrain_fuzz_harness::state_chunks(data));
