//! Reports members that differ from this server in a setting that the table of keys marks as shared. Such an ensemble works until a certain
//! member leads, or until a client moves to another member.

use serde_json::Value;

use crate::config::{Agreement, Config, Role, SharedSetting, SharedValue, shared_settings};
use crate::findings::{self, Code};
use crate::ids::ServerId;
use crate::server::node::Node;

/// Compares the current `settings` with those that the connected members have announced.
pub(super) fn check(node: &Node, settings: &Config) {
    let Some((ensemble, peers)) = node.ensemble.as_ref().zip(node.peers()) else { return };
    let own = shared_settings(settings);
    let members = ensemble.members.current();
    let is_voter = |sid: ServerId| members.servers.get(&sid).is_some_and(|member| member.role == Role::Participant);
    let codes = [Code::SettingsMismatch, Code::SecurityMismatch];
    let mut found = Vec::new();
    for (sid, other) in peers.exchange_settings(&members, &announcement(&own).into()) {
        let are_voters = is_voter(sid) && is_voter(ServerId(settings.ensemble.server_id));
        for code in codes {
            if let Some(list) = differences(own.iter().filter(|setting| code_for(setting.agreement, are_voters) == Some(code)), &other) {
                let text = format!("the settings of server {sid} differ from this server's: {list}. Use the same values on all servers");
                found.push((code, format!("server {sid}"), text));
            }
        }
    }
    findings::replace(&codes, &found);
}

/// The finding for a difference, if it is one.
fn code_for(agreement: Agreement, are_voters: bool) -> Option<Code> {
    match agreement {
        Agreement::Security if are_voters => Some(Code::SecurityMismatch),
        Agreement::Voters if !are_voters => None,
        _ => Some(Code::SettingsMismatch),
    }
}

fn announcement(own: &[SharedSetting]) -> String {
    let json = |value: &SharedValue| match value {
        SharedValue::Number(number) => Value::from(*number),
        SharedValue::Text(text) => Value::from(text.as_str()),
    };
    Value::from_iter(own.iter().map(|setting| (setting.key.as_str(), json(&setting.value)))).to_string()
}

/// Compares only the keys that both servers know, because another release may announce other keys.
fn differences<'a>(own: impl IntoIterator<Item = &'a SharedSetting>, announced: &[u8]) -> Option<String> {
    let other: Value = serde_json::from_slice(announced).ok()?;
    let describe = |SharedSetting { key, value: here, .. }: &SharedSetting| {
        let there = match here {
            SharedValue::Number(_) => SharedValue::from(other[key].as_i64()?),
            SharedValue::Text(_) => SharedValue::from(other[key].as_str()?),
        };
        (there != *here).then(|| format!("{key} is {there} there and {here} here"))
    };
    let list: Vec<_> = own.into_iter().filter_map(describe).collect();
    (!list.is_empty()).then(|| list.join(", "))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn defaults() -> Config {
        Config::new(std::path::Path::new("data"), 2181)
    }

    #[test]
    fn only_effective_values_of_known_keys_are_compared() {
        let mut settings = defaults();
        let own = shared_settings(&settings);
        settings.session.configured_min_session_timeout_ms = Some(settings.session.min_session_timeout_ms());
        let same = announcement(&shared_settings(&settings));
        for announced in [same.as_str(), "", "[1]", r#"{"later": 1, "tickTime": "x"}"#] {
            assert_eq!(differences(&own, announced.as_bytes()), None);
        }
        assert_eq!(differences(&own, br#"{"tickTime": 200}"#).as_deref(), Some("tickTime is 200 there and 3000 here"));
        assert_eq!(differences(&own, br#"{"skipACL": "yes"}"#).as_deref(), Some("skipACL is yes there and no here"));
    }

    #[test]
    fn the_keys_of_the_last_release_keep_their_form() {
        let released = serde_json::json!({
            "tickTime": 3000, "initLimit": 0, "syncLimit": 0, "paddock.leaderTimeoutMs": 400, "minSessionTimeout": 6000,
            "maxSessionTimeout": 60000, "jute.maxbuffer": 1_048_575, "jute.maxbuffer.extrasize": 1_048_575,
        });
        let own: Value = serde_json::from_str(&announcement(&shared_settings(&defaults()))).expect("JSON");
        for (key, value) in released.as_object().expect("an object") {
            assert_eq!(&own[key], value, "{key}");
        }
    }
}
