//! Notation of a znode's parts in the input and output of commands: permissions, ACL entries, and data as text or JSON.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use paddock_proto::perms::{ADMIN, CREATE, DELETE, READ, WRITE};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

/// Letters of the permissions in the order in which zkCli prints them, each with its bit.
const PERMS: [(char, i32); 5] = [('c', CREATE), ('d', DELETE), ('r', READ), ('w', WRITE), ('a', ADMIN)];

/// The letters of the known permissions.
#[must_use]
pub fn perms(perms: i32) -> String {
    PERMS.iter().filter(|(_, bit)| perms & bit != 0).map(|(letter, _)| letter).collect()
}

/// The permissions that letters stand for.
///
/// # Errors
/// Returns the first letter that is not a permission.
pub fn parse_perms(letters: &str) -> Result<i32, char> {
    letters.chars().try_fold(0, |perms, letter| {
        let (_, bit) = PERMS.iter().find(|(known, _)| *known == letter).ok_or(letter)?;
        Ok(perms | bit)
    })
}

/// Formats an ACL entry as `scheme:id:perms`. If it has unknown permission bits, the permissions are written as a number.
#[must_use]
pub fn acl_entry(perms: i32, scheme: Option<&str>, id: Option<&str>) -> String {
    let unknown = PERMS.iter().fold(perms, |perms, (_, bit)| perms & !bit);
    let perms = if unknown == 0 { self::perms(perms) } else { perms.to_string() };
    format!("{}:{}:{perms}", scheme.unwrap_or_default(), id.unwrap_or_default())
}

/// A znode's data as the JSON member `data` if it is UTF-8 or null, and as `base64` otherwise.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum ZnodeData {
    /// Text, or null.
    Data(Option<String>),
    /// Other bytes.
    Base64(String),
}

impl ZnodeData {
    /// Chooses the member for `data`.
    #[must_use]
    pub fn of(data: Option<&[u8]>) -> Self {
        match data.map(str::from_utf8).transpose() {
            Ok(text) => Self::Data(text.map(str::to_owned)),
            Err(_) => Self::Base64(STANDARD.encode(data.unwrap_or_default())),
        }
    }

    /// Returns `None` for null, and for invalid Base64.
    #[must_use]
    pub fn bytes(&self) -> Option<Vec<u8>> {
        match self {
            Self::Data(text) => text.as_deref().map(Vec::from),
            Self::Base64(text) => STANDARD.decode(text).ok(),
        }
    }
}

/// Adds [`ZnodeData`] to a JSON object.
pub fn add_data(object: &mut Map<String, Value>, data: Option<&[u8]>) {
    match ZnodeData::of(data) {
        ZnodeData::Data(text) => object.insert("data".to_owned(), text.into()),
        ZnodeData::Base64(text) => object.insert("base64".to_owned(), text.into()),
    };
}

/// Makes `bytes` safe to print on a terminal. Escapes unsafe characters and invalid UTF-8, but keeps newlines and tabs.
#[must_use]
pub fn printable(bytes: &[u8]) -> String {
    let mut text = String::with_capacity(bytes.len());
    for chunk in bytes.utf8_chunks() {
        for c in chunk.valid().chars() {
            match c {
                '\n' | '\t' => text.push(c),
                '\0'..='\x1f' | '\x7f' => text.push_str(&format!("\\x{:02x}", u32::from(c))),
                _ if crate::characters::is_unsafe(c) => text.extend(c.escape_unicode()),
                _ => text.push(c),
            }
        }
        text.extend(chunk.invalid().iter().map(|byte| format!("\\x{byte:02x}")));
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn permissions_have_letters_or_a_number() {
        assert_eq!(parse_perms("awrdc"), Ok(31));
        assert_eq!(parse_perms("rx"), Err('x'));
        assert_eq!(acl_entry(31, Some("world"), Some("anyone")), "world:anyone:cdrwa");
        assert_eq!(acl_entry(63, Some("ip"), None), "ip::63");
    }
}
