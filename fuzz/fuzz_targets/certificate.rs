//! libFuzzer entry point of `paddock_fuzz::stores::certificate`.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| paddock_fuzz::stores::certificate(data));
