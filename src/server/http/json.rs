//! Formats AdminServer responses as JSON. Key order and whitespace must match ZooKeeper's, because scripts grep for `"error" : null`.

use std::fmt;

use serde::de::{MapAccess, Visitor};
use serde::{Deserializer, Serialize};
use serde_json::Value;

/// The members of an object, in their order.
pub(super) type Fields = Vec<(String, Json)>;

pub(super) enum Json {
    Scalar(Value),
    Array(Vec<Json>),
    Object(Fields),
}

/// [`Fields`] from `"key": value` pairs.
macro_rules! fields {
    ($($key:literal: $value:expr),* $(,)?) => {
        $crate::server::http::json::named(&[$($key),*], vec![$($crate::server::http::json::Json::from($value)),*])
    };
}
pub(super) use fields;

#[inline(never)]
pub(super) fn named(keys: &[&str], values: Vec<Json>) -> Fields {
    keys.iter().map(|&key| key.to_owned()).zip(values).collect()
}

/// The fields of a struct in their declared order, which a conversion to [`Value`] would replace by alphabetical order.
pub(super) fn fields_of(document: &impl Serialize) -> Fields {
    let text = serde_json::to_vec(document).expect("a document has only string keys");
    serde_json::Deserializer::from_slice(&text).deserialize_map(OrderedFields).expect("a struct is written as an object")
}

struct OrderedFields;

impl<'de> Visitor<'de> for OrderedFields {
    type Value = Fields;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Fields, A::Error> {
        let mut fields = Fields::new();
        while let Some((key, value)) = map.next_entry::<String, Value>()? {
            fields.push((key, value.into()));
        }
        Ok(fields)
    }
}

macro_rules! scalars {
    ($($kind:ty),*) => {$(
        impl From<$kind> for Json {
            fn from(value: $kind) -> Self {
                Self::Scalar(value.into())
            }
        }
    )*};
}
scalars!(bool, u16, i32, u32, i64, u64, usize, f64, &str, String, Option<String>);

impl From<Fields> for Json {
    fn from(fields: Fields) -> Self {
        Self::Object(fields)
    }
}

impl From<Value> for Json {
    fn from(value: Value) -> Self {
        match value {
            Value::Array(items) => Self::array(items),
            Value::Object(members) => Self::object(members),
            scalar => Self::Scalar(scalar),
        }
    }
}

impl Json {
    pub(super) fn array(items: impl IntoIterator<Item = impl Into<Self>>) -> Self {
        Self::Array(items.into_iter().map(Into::into).collect())
    }

    pub(super) fn object(members: impl IntoIterator<Item = (impl ToString, impl Into<Self>)>) -> Self {
        Self::Object(members.into_iter().map(|(key, value)| (key.to_string(), value.into())).collect())
    }

    pub(super) fn to_bytes(&self) -> Vec<u8> {
        let mut out = Vec::new();
        self.write(&mut out, 0).expect("writing into a vector cannot fail");
        out
    }

    fn write(&self, out: &mut Vec<u8>, depth: usize) -> serde_json::Result<()> {
        match self {
            Self::Scalar(value) => serde_json::to_writer(out, value)?,
            Self::Array(items) if items.is_empty() => out.extend_from_slice(b"[ ]"),
            Self::Object(fields) if fields.is_empty() => out.extend_from_slice(b"{ }"),
            Self::Array(items) => {
                for (index, item) in items.iter().enumerate() {
                    out.extend_from_slice(if index == 0 { b"[ " } else { b", " });
                    item.write(out, depth)?;
                }
                out.extend_from_slice(b" ]");
            }
            Self::Object(fields) => {
                for (index, (key, value)) in fields.iter().enumerate() {
                    out.push(if index == 0 { b'{' } else { b',' });
                    new_line(out, depth + 1);
                    serde_json::to_writer(&mut *out, key)?;
                    out.extend_from_slice(b" : ");
                    value.write(out, depth + 1)?;
                }
                new_line(out, depth);
                out.push(b'}');
            }
        }
        Ok(())
    }
}

fn new_line(out: &mut Vec<u8>, depth: usize) {
    out.push(b'\n');
    out.resize(out.len() + 2 * depth, b' ');
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::admin::documents::TransferReport;

    #[test]
    fn the_fields_of_a_struct_keep_their_order() {
        let fields = fields_of(&TransferReport { previous_leader_id: 1, leader_id: 2, epoch: 3, took_ms: 4 });
        let expected = "{\n  \"previous_leader_id\" : 1,\n  \"leader_id\" : 2,\n  \"epoch\" : 3,\n  \"took_ms\" : 4\n}";
        assert_eq!(Json::Object(fields).to_bytes(), expected.as_bytes());
    }
}
