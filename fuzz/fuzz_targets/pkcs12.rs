//! libFuzzer entry point of `paddock_fuzz::stores::store`.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| paddock_fuzz::stores::store(data));
