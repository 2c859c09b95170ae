//! Target `records`: every generated record that decodes also encodes, and decodes to the same value again.

use jute::{Decode, Encode, Reader};
use paddock::proto::records;

type Check = fn(&[u8]);

macro_rules! again {
    ($record:path, $bytes:expr) => {{
        let bytes: &[u8] = $bytes;
        let mut reader = Reader::new(bytes);
        let decoded = <$record>::decode(&mut reader).expect("what was encoded decodes");
        assert_eq!(reader.remaining(), 0);
        decoded.to_vec()
    }};
}

macro_rules! check {
    ($record:path) => {
        |bytes: &[u8]| {
            let mut reader = Reader::new(bytes);
            let Ok(value) = <$record>::decode(&mut reader) else { return };
            let used = reader.position();
            assert!(used <= bytes.len());
            // Code points above U+FFFF change in the first round trip, as in Java, and are stable afterwards.
            let encoded = again!($record, &value.to_vec());
            assert_eq!(again!($record, &encoded), encoded, "{value:?}");
        }
    };
}

include!(concat!(env!("OUT_DIR"), "/checks.rs"));

/// Number of records.
pub const COUNT: usize = CHECKS.len();

/// The first byte selects the record, the rest are its bytes.
pub fn run(data: &[u8]) {
    if let Some((&which, bytes)) = data.split_first() {
        CHECKS[usize::from(which) % CHECKS.len()](bytes);
    }
}
