//! Tables to import or scrub.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| refrain_fuzz_harness::tables(data));
