//! Tests of the crate, and what they share.

mod acceptor_tests;
mod crypto_tests;
mod kdc_tests;
mod text_tests;

/// The parts of `expected` between `…` are in the message.
#[track_caller]
fn assert_fails<T>(result: crate::Result<T>, expected: &str) {
    let message = result.err().map_or("no error".into(), |error| error.to_string());
    assert!(expected.split('…').all(|part| message.contains(part)), "expected {expected:?}, got {message:?}");
}
