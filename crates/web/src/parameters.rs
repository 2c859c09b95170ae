//! Parameters of a request, from its query or from a JSON object. An unknown one is an error: a misspelt `version` must not make a write
//! unconditional.

use std::ops::RangeInclusive;

use serde_json::{Map, Value};

use crate::Error;
use crate::error::quoted;

pub(crate) struct Parameters(pub(crate) Map<String, Value>);

impl Parameters {
    /// Collects the query parameters. Only `acl` may be repeated.
    pub(crate) fn of_query(pairs: &[(String, String)]) -> Result<Self, Error> {
        let mut all = Map::new();
        let mut acl = Vec::new();
        for (name, value) in pairs {
            if name == "acl" {
                acl.push(Value::from(value.as_str()));
            } else if all.insert(name.clone(), value.as_str().into()).is_some() {
                return Err(Error::bad_request(&format!("{} is given twice", quoted(name))));
            }
        }
        if !acl.is_empty() {
            all.insert("acl".to_owned(), acl.into());
        }
        Ok(Self(all))
    }

    pub(crate) fn of_json(value: Value) -> Result<Self, Error> {
        match value {
            Value::Object(object) => Ok(Self(object)),
            _ => Err(Error::bad_request("a JSON object is expected")),
        }
    }

    pub(crate) fn only(&self, known: &[&str]) -> Result<(), Error> {
        let Some(name) = self.0.keys().find(|name| !known.contains(&name.as_str())) else { return Ok(()) };
        let reason = match name.as_str() {
            "ephemeral" => "an HTTP caller has no session of its own; use ttl".to_owned(),
            _ if known.is_empty() => "this request takes no parameters".to_owned(),
            _ => format!("this request takes {}", known.join(", ")),
        };
        Err(Error::bad_request(&format!("{} is not a valid parameter: {reason}", quoted(name))))
    }

    fn invalid(&self, name: &str, expected: &str) -> Error {
        let value = &self.0[name];
        let text = value.as_str().map_or_else(|| quoted(&value.to_string()), quoted);
        Error::bad_request(&format!("{name} is {text}; it must be {expected}"))
    }

    pub(crate) fn text(&self, name: &str) -> Result<Option<&str>, Error> {
        self.0.get(name).map(|value| value.as_str().ok_or_else(|| self.invalid(name, "a string"))).transpose()
    }

    /// Reads a boolean parameter. A parameter without a value is true.
    pub(crate) fn flag(&self, name: &str) -> Result<bool, Error> {
        let Some(value) = self.0.get(name) else { return Ok(false) };
        match value.as_str().map(str::to_ascii_lowercase).as_deref() {
            Some("" | "true" | "1") => Ok(true),
            Some("false" | "0") => Ok(false),
            _ => value.as_bool().ok_or_else(|| self.invalid(name, "true or false")),
        }
    }

    /// Reads a number in `range`, in decimal or with the hexadecimal prefix `0x`.
    pub(crate) fn number(&self, name: &str, range: RangeInclusive<i64>) -> Result<Option<i64>, Error> {
        let Some(value) = self.0.get(name) else { return Ok(None) };
        let parse = |text: &str| text.strip_prefix("0x").map_or_else(|| text.parse(), |digits| i64::from_str_radix(digits, 16)).ok();
        let number = value.as_i64().or_else(|| parse(value.as_str()?)).filter(|number| range.contains(number));
        number.map(Some).ok_or_else(|| self.invalid(name, &format!("a whole number from {} to {}", range.start(), range.end())))
    }

    /// The zxid at which a znode must have been created.
    pub(crate) fn czxid(&self) -> Result<Option<i64>, Error> {
        self.number("czxid", 0..=i64::MAX)
    }

    /// The version that a znode must have; -1 is any. Versions wrap around to negative numbers.
    pub(crate) fn version(&self) -> Result<i32, Error> {
        Ok(self.number("version", i32::MIN.into()..=i32::MAX.into())?.map_or(-1, |version| version as i32))
    }
}
