//! libFuzzer entry point of `paddock_kerberos::fuzz::run`.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| paddock_kerberos::fuzz::run(data));
