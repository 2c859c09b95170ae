//! The JSON lines that the template engine exchanges with its parent. The engine receives a [`TemplateJob`], sends a [`FunctionCall`] for
//! each znode or role that the template reads, and finishes with an [`Outcome`]. The parent answers each call with an `Outcome` too.

use serde::{Deserialize, Serialize};
use serde_json::{Value as Json, json};

/// The maximum length of a znode path that a template may read. An oversized request would make the server close the connection.
pub(super) const PATH_BYTES_MAX: usize = 4096;

#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct TemplateJob {
    pub source: String,
    /// `None` if the template is only to be compiled.
    pub host: Option<String>,
    pub site: Option<String>,
    #[serde(rename = "stale", default)]
    pub is_stale: bool,
    /// Whether the run only discovers which znodes the template reads. It then continues after a call that fails.
    #[serde(rename = "discovery", default)]
    pub is_discovery: bool,
}

#[derive(Serialize, Deserialize)]
pub(super) struct FunctionCall {
    #[serde(rename = "call")]
    pub function: String,
    /// The path of a znode, or the name of a role.
    pub name: String,
    #[serde(rename = "raw")]
    pub is_raw: bool,
    /// The minimum number of children.
    pub min: Option<usize>,
}

/// A function's return value, or the final output.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Outcome {
    Ok(Json),
    Error(String),
}

impl Outcome {
    pub(crate) fn into_result(self) -> Result<Json, String> {
        match self {
            Self::Ok(value) => Ok(value),
            Self::Error(why) => Err(why),
        }
    }
}

/// A line that the engine sends.
#[derive(Deserialize)]
#[serde(untagged)]
pub(super) enum EngineLine {
    Call(FunctionCall),
    End(Outcome),
}

pub(super) fn line(message: &impl Serialize) -> String {
    format!("{}\n", json!(message))
}

/// Returns the line of an [`Outcome`].
pub(super) fn encode(result: Result<Json, String>) -> String {
    line(&result.map_or_else(Outcome::Error, Outcome::Ok))
}

/// Formats the error of a function call. `subject` comes from the template, so it is shortened and escaped.
pub(super) fn unknown(subject: &str, why: &str) -> String {
    format!("{:.200}: {why}", subject.escape_debug().to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lines_of_the_engine_are_told_apart() {
        let call = line(&FunctionCall { function: "children".to_owned(), name: "/a".to_owned(), is_raw: false, min: Some(2) });
        assert_eq!(call, "{\"call\":\"children\",\"min\":2,\"name\":\"/a\",\"raw\":false}\n");
        assert!(matches!(serde_json::from_str(&call), Ok(EngineLine::Call(FunctionCall { min: Some(2), .. }))));
        for (result, text) in
            [(Ok(Json::Null), "{\"ok\":null}\n"), (Ok("a".into()), "{\"ok\":\"a\"}\n"), (Err("b".to_owned()), "{\"error\":\"b\"}\n")]
        {
            assert_eq!(encode(result.clone()), text);
            let Ok(EngineLine::End(outcome)) = serde_json::from_str(text) else { panic!("{text} is no outcome") };
            assert_eq!(outcome.into_result(), result);
        }
    }
}
