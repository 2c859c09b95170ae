//! libFuzzer entry point of `paddock_fuzz::sasl::run`.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| paddock_fuzz::sasl::run(data));
