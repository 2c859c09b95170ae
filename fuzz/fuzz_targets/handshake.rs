//! libFuzzer entry point of `paddock_fuzz::handshake`.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| paddock_fuzz::handshake::run(data));
