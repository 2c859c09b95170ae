//! Tests that every generated record survives a round trip, fails to decode when truncated, and never panics on arbitrary bytes.

use jute::{Decode, Encode, Reader};
use paddock_proto::records;
use proptest::prelude::*;

/// The maximum length of a random input, which exceeds that of any record without long strings.
const NOISE_LENGTH_MAX: usize = 160;

/// Random bytes, biased toward small values so that length and count fields are sometimes valid.
fn noise() -> impl Strategy<Value = Vec<u8>> {
    let byte = prop_oneof![3 => Just(0_u8), 1 => Just(0xff_u8), 2 => 0_u8..9, 2 => any::<u8>()];
    proptest::collection::vec(byte, 0..NOISE_LENGTH_MAX)
}

/// Generates four tests for a record type, using values from `$strategy`.
macro_rules! check_record {
    ($name:ident, $record:path, $strategy:expr) => {
        mod $name {
            use super::*;

            proptest! {
                #[test]
                fn survives_a_round_trip(value in $strategy) {
                    let bytes = value.to_vec();
                    let mut reader = Reader::new(&bytes);
                    let decoded = <$record>::decode(&mut reader).expect("decodes what was encoded");
                    prop_assert_eq!(&decoded, &value);
                    prop_assert_eq!(reader.remaining(), 0);
                }

                #[test]
                fn trailing_bytes_are_not_consumed(value in $strategy, tail in proptest::collection::vec(any::<u8>(), 0..9)) {
                    let mut bytes = value.to_vec();
                    bytes.extend_from_slice(&tail);
                    let mut reader = Reader::new(&bytes);
                    let decoded = <$record>::decode(&mut reader);
                    prop_assert_eq!(decoded.as_ref(), Ok(&value));
                    prop_assert_eq!(reader.rest(), tail.as_slice());
                }

                #[test]
                fn every_prefix_is_an_error(value in $strategy) {
                    let bytes = value.to_vec();
                    for length in 0..bytes.len() {
                        prop_assert!(<$record>::decode(&mut Reader::new(&bytes[..length])).is_err(), "{} bytes", length);
                    }
                }

                #[test]
                fn records_decoded_from_random_bytes_encode_again(noise in noise()) {
                    let mut reader = Reader::new(&noise);
                    if let Ok(value) = <$record>::decode(&mut reader) {
                        let bytes = value.to_vec();
                        let again = <$record>::decode(&mut Reader::new(&bytes)).expect("what was encoded");
                        prop_assert_eq!(again, value);
                    }
                    prop_assert!(reader.position() <= noise.len());
                }
            }
        }
    };
}

include!(concat!(env!("OUT_DIR"), "/records_roundtrip.rs"));
