//! Wall-clock time in Unix seconds.

use jiff::Timestamp;
pub(crate) use paddock_tls::asn1::{date as text, now};

/// Returns the Unix time as seconds and the microseconds within the second.
pub(crate) fn now_precise() -> (i64, i64) {
    let now = Timestamp::now();
    (now.as_second(), now.subsec_microsecond().into())
}
