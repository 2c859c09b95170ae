//! Reports members whose timing or size limits differ from this server's. Such an ensemble works until a certain member leads, or until a
//! client moves to another member.

use serde_json::Value;

use crate::config::{Config, Role};
use crate::findings::{self, Code};
use crate::ids::ServerId;
use crate::server::node::Node;

/// The effective values of the keys that all members should share.
fn shared_values(Config { session, ensemble, limits, .. }: &Config) -> [(&'static str, i64); 8] {
    let max_buffer = i64::from(limits.jute_max_buffer_bytes);
    [
        ("tickTime", session.tick_time_ms.into()),
        ("initLimit", ensemble.init_limit_ticks.into()),
        ("syncLimit", ensemble.sync_limit_ticks.into()),
        ("paddock.leaderTimeoutMs", ensemble.leader_timeout_ms.into()),
        ("minSessionTimeout", session.min_session_timeout_ms().into()),
        ("maxSessionTimeout", session.max_session_timeout_ms().into()),
        ("jute.maxbuffer", max_buffer),
        ("jute.maxbuffer.extrasize", limits.record_bytes_max() as i64 - max_buffer),
    ]
}

/// Compares the current `settings` with those that the connected members have announced.
pub(super) fn check(node: &Node, settings: &Config) {
    let Some((ensemble, peers)) = node.ensemble.as_ref().zip(node.peers()) else { return };
    let own = shared_values(settings);
    let members = ensemble.members.current();
    let is_voter = |sid: ServerId| members.servers.get(&sid).is_some_and(|member| member.role == Role::Participant);
    let mut found = Vec::new();
    let announcement = Value::from_iter(own).to_string();
    for (sid, other) in peers.exchange_settings(&members, &announcement.into()) {
        // An observer at a distant site may need longer timeouts.
        let are_voters = is_voter(sid) && is_voter(ServerId(settings.ensemble.server_id));
        let compared: Vec<_> = own.into_iter().filter(|(key, _)| are_voters || key.starts_with("jute.")).collect();
        if let Some(list) = differences(&compared, &other) {
            let text = format!("the settings of server {sid} differ from this server's: {list}. Use the same values on all servers");
            found.push((Code::SettingsMismatch, format!("server {sid}"), text));
        }
    }
    findings::replace(&[Code::SettingsMismatch], &found);
}

/// Compares only the keys that both servers know, because another release may announce other keys.
fn differences(own: &[(&str, i64)], announced: &[u8]) -> Option<String> {
    let other: Value = serde_json::from_slice(announced).ok()?;
    let describe = |&(key, here): &(&str, i64)| {
        other[key].as_i64().filter(|&there| there != here).map(|there| format!("{key} is {there} there and {here} here"))
    };
    let list: Vec<_> = own.iter().filter_map(describe).collect();
    (!list.is_empty()).then(|| list.join(", "))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_effective_values_of_known_keys_are_compared() {
        let mut settings = Config::new(std::path::Path::new("data"), 2181);
        let own = shared_values(&settings);
        settings.session.configured_min_session_timeout_ms = Some(settings.session.min_session_timeout_ms());
        let same = Value::from_iter(shared_values(&settings)).to_string();
        for announced in [same.as_str(), "", "[1]", r#"{"later": 1, "tickTime": "x"}"#] {
            assert_eq!(differences(&own, announced.as_bytes()), None);
        }
        assert_eq!(differences(&own, br#"{"tickTime": 200}"#).as_deref(), Some("tickTime is 200 there and 3000 here"));
    }
}
