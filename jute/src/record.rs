//! The codec traits, and their implementations for the primitives, so that a record is encoded and decoded field by field.

use std::borrow::Cow;

use crate::error::DecodeError;
use crate::reader::Reader;
use crate::writer;

/// Initial capacity of `to_vec`: most records of the client protocol are shorter.
const RECORD_CAPACITY: usize = 128;

/// A type with a jute encoding.
pub trait Encode {
    /// Appends the jute encoding to `out`.
    fn encode(&self, out: &mut Vec<u8>);

    /// Returns the jute encoding in a new vector.
    fn to_vec(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(RECORD_CAPACITY);
        self.encode(&mut out);
        out
    }
}

/// A type that can be decoded from jute; text and buffers may borrow from the frame.
pub trait Decode<'a>: Sized {
    /// Decodes the value from the front of the remaining bytes of `reader`. Bytes after it are not read.
    ///
    /// # Errors
    /// When the bytes are not such a value; see [`DecodeError`].
    fn decode(reader: &mut Reader<'a>) -> Result<Self, DecodeError>;
}

macro_rules! primitive {
    ($type:ty, $read:ident, $write:ident) => {
        impl Encode for $type {
            #[inline]
            fn encode(&self, out: &mut Vec<u8>) {
                writer::$write(out, *self);
            }
        }

        impl<'a> Decode<'a> for $type {
            #[inline]
            fn decode(reader: &mut Reader<'a>) -> Result<Self, DecodeError> {
                reader.$read()
            }
        }
    };
}

primitive!(bool, read_bool, write_bool);
primitive!(i32, read_int, write_int);
primitive!(i64, read_long, write_long);

impl Encode for Option<Cow<'_, str>> {
    #[inline]
    fn encode(&self, out: &mut Vec<u8>) {
        writer::write_ustring(out, self.as_deref());
    }
}

impl<'a> Decode<'a> for Option<Cow<'a, str>> {
    #[inline]
    fn decode(reader: &mut Reader<'a>) -> Result<Self, DecodeError> {
        reader.read_ustring()
    }
}

impl Encode for Option<Cow<'_, [u8]>> {
    #[inline]
    fn encode(&self, out: &mut Vec<u8>) {
        writer::write_buffer(out, self.as_deref());
    }
}

impl<'a> Decode<'a> for Option<Cow<'a, [u8]>> {
    #[inline]
    fn decode(reader: &mut Reader<'a>) -> Result<Self, DecodeError> {
        Ok(reader.read_buffer()?.map(Cow::Borrowed))
    }
}

impl<T: Encode> Encode for Option<Vec<T>> {
    #[inline]
    fn encode(&self, out: &mut Vec<u8>) {
        writer::write_vector(out, self.as_deref(), |out, element| element.encode(out));
    }
}

impl<'a, T: Decode<'a>> Decode<'a> for Option<Vec<T>> {
    #[inline]
    fn decode(reader: &mut Reader<'a>) -> Result<Self, DecodeError> {
        reader.read_vector(T::decode)
    }
}
