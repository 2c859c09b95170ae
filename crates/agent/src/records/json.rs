//! Serde helpers for the JSON records in the agent's znodes. They validate each field and name it in errors. Parsing must stay compatible
//! in both directions, because agents of different versions share these znodes.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde::de::value::MapDeserializer;
use serde::de::{DeserializeOwned, Error, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer, forward_to_deserialize_any};
use serde_json::Value;

use super::names::{self, one_line};
use super::{RECORD_BYTES_MAX, TIMEOUTS};

/// Why a znode's data cannot be parsed as a record.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum RecordError {
    #[error("more than {RECORD_BYTES_MAX} bytes")]
    TooLong,
    #[error("not a JSON object")]
    NoObject,
    #[error("the field {0} is missing or wrong")]
    Field(&'static str),
}

/// Parses a record. Unknown fields are ignored for forward compatibility. A missing field is read as null, so any field that is added to an
/// existing record type must accept null.
pub(crate) fn parse<T: DeserializeOwned>(data: &[u8]) -> Result<T, RecordError> {
    if data.len() > RECORD_BYTES_MAX {
        return Err(RecordError::TooLong);
    }
    let object: Value = serde_json::from_slice(data).ok().filter(Value::is_object).ok_or(RecordError::NoObject)?;
    let last_read = Cell::new("");
    T::deserialize(Fields { object: &object, last_read: &last_read }).map_err(|_| RecordError::Field(last_read.get()))
}

/// Converts a record to a JSON value, which prints compactly and with sorted keys.
pub(crate) fn value(record: &impl Serialize) -> Value {
    serde_json::to_value(record).expect("all keys of a record are strings")
}

/// Serializes a record as znode data.
pub(crate) fn bytes(record: &impl Serialize) -> Vec<u8> {
    value(record).to_string().into_bytes()
}

/// A deserializer that supplies a struct's fields in declaration order. It tracks the current field, because serde's errors omit its name.
struct Fields<'a> {
    object: &'a Value,
    last_read: &'a Cell<&'static str>,
}

impl<'de> Deserializer<'de> for Fields<'de> {
    type Error = serde_json::Error;

    fn deserialize_struct<V: Visitor<'de>>(self, _: &str, keys: &'static [&'static str], visitor: V) -> serde_json::Result<V::Value> {
        let fields = keys.iter().inspect(|key| self.last_read.set(key)).map(|key| (*key, &self.object[key]));
        visitor.visit_map(MapDeserializer::new(fields))
    }

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> serde_json::Result<V::Value> {
        self.object.deserialize_any(visitor)
    }

    forward_to_deserialize_any! {
        bool i8 i16 i32 i64 u8 u16 u32 u64 f32 f64 char str string bytes byte_buf option unit unit_struct newtype_struct seq tuple
        tuple_struct map enum identifier ignored_any
    }
}

/// Reads an integer below 2^53, which every JSON parser can represent exactly.
pub(super) fn number<'de, D: Deserializer<'de>>(from: D) -> Result<u64, D::Error> {
    Some(u64::deserialize(from)?).filter(|number| *number < 1 << 53).ok_or_else(|| Error::custom("too large"))
}

/// Reads an integer below 2^53, or returns `None` for any other value.
pub(crate) fn number_or_none<'de, D: Deserializer<'de>>(from: D) -> Result<Option<u64>, D::Error> {
    Ok(number(Value::deserialize(from)?).ok())
}

/// Reads an enum variant from a string only. By default, serde would also accept an object.
pub(super) fn word<'de, D: Deserializer<'de>, T: DeserializeOwned>(from: D) -> Result<T, D::Error> {
    T::deserialize(Value::String(String::deserialize(from)?)).map_err(Error::custom)
}

/// Reads an enum variant from a string. Returns `None` for an unknown variant, which a newer version may have written.
pub(super) fn word_or_none<'de, D: Deserializer<'de>, T: DeserializeOwned>(from: D) -> Result<Option<T>, D::Error> {
    Ok(word(Value::deserialize(from)?).ok())
}

/// Reads a value, or returns the default in place of a missing or invalid one.
pub(crate) fn valid_or_default<'de, D: Deserializer<'de>, T: DeserializeOwned + Default>(from: D) -> Result<T, D::Error> {
    Ok(T::deserialize(Value::deserialize(from)?).unwrap_or_default())
}

pub(super) fn or_default<'de, D: Deserializer<'de>, T: Deserialize<'de> + Default>(from: D) -> Result<T, D::Error> {
    Ok(Option::deserialize(from)?.unwrap_or_default())
}

/// Reads a nested record with the same limits and validation as a top-level record.
pub(crate) fn optional_record<'de, D: Deserializer<'de>, T: DeserializeOwned>(from: D) -> Result<Option<T>, D::Error> {
    Option::<Value>::deserialize(from)?.map(|object| parse(&bytes(&object)).map_err(Error::custom)).transpose()
}

pub(super) fn names<'de, D: Deserializer<'de>>(from: D) -> Result<BTreeSet<String>, D::Error> {
    Vec::<String>::deserialize(from)?.iter().map(|text| names::name(text).map_err(Error::custom)).collect()
}

pub(super) fn name<'de, D: Deserializer<'de>>(from: D) -> Result<String, D::Error> {
    names::name(&String::deserialize(from)?).map_err(Error::custom)
}

pub(super) fn optional_name<'de, D: Deserializer<'de>>(from: D) -> Result<Option<String>, D::Error> {
    Option::<String>::deserialize(from)?.as_deref().map(names::name).transpose().map_err(Error::custom)
}

/// Reads a map, and checks that its keys are valid host or service names.
pub(super) fn by_name<'de, D: Deserializer<'de>, T: Deserialize<'de>>(from: D) -> Result<BTreeMap<String, T>, D::Error> {
    let map = BTreeMap::<String, T>::deserialize(from)?;
    map.keys().try_for_each(|key| names::name(key).map(drop)).map_err(Error::custom)?;
    Ok(map)
}

pub(super) fn optional_line<'de, D: Deserializer<'de>>(from: D) -> Result<Option<String>, D::Error> {
    Ok(Option::<String>::deserialize(from)?.as_deref().map(one_line))
}

pub(super) fn lines<'de, D: Deserializer<'de>>(from: D) -> Result<Vec<String>, D::Error> {
    Ok(Vec::<String>::deserialize(from)?.iter().map(|text| one_line(text)).collect())
}

/// Stores a session timeout in milliseconds.
pub(crate) mod timeout {
    use super::*;

    pub(crate) fn serialize<S: Serializer>(time: &Duration, to: S) -> Result<S::Ok, S::Error> {
        to.serialize_u64(time.as_millis() as u64)
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Duration, D::Error> {
        let time = Duration::from_millis(u64::deserialize(from)?);
        if TIMEOUTS.contains(&time) { Ok(time) } else { Err(Error::custom("out of range")) }
    }
}

/// Stores a replication lag in milliseconds. An invalid value is read as unknown.
pub(super) mod lag {
    use super::*;

    pub(crate) fn serialize<S: Serializer>(lag: &Option<Duration>, to: S) -> Result<S::Ok, S::Error> {
        lag.map(|lag| lag.as_millis() as u64).serialize(to)
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Option<Duration>, D::Error> {
        Ok(number_or_none(from)?.map(Duration::from_millis))
    }
}
