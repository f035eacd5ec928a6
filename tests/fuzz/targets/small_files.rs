//! The small files of a data folder.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| refrain_fuzz_harness::small_files(data));
