//! Printer of settings: what a server makes of each `zoo.cfg` whose path stands in a line of standard input. `compat-tests/config` compares it
//! with ZooKeeper's own parser.

use std::io::BufRead;
use std::path::Path;

use paddock::config::{self, Config, Role};

fn main() {
    for path in std::io::stdin().lock().lines().map_while(Result::ok) {
        println!("file\t{path}");
        match config::load(Path::new(&path), &[]) {
            Ok(loaded) => print_settings(&loaded.config),
            Err(error) => print("refused", &error.to_string()),
        }
        if let Ok(examined) = config::examine(Path::new(&path), &[]) {
            examined.values.iter().for_each(|(key, value)| print(&format!("zookeeper.{key}"), value));
        }
    }
}

fn print_settings(config: &Config) {
    let Config { storage, network, session, ensemble, peers, .. } = config;
    let number = |value: Option<u32>, none: i64| value.map_or(none, i64::from).to_string();
    let own = ensemble.members.servers.iter().find(|(id, _)| id.0 == ensemble.server_id).map(|(_, own)| own.role);
    for (name, value) in [
        ("dataDir", storage.data_dir.to_string_lossy().into_owned()),
        ("dataLogDir", storage.data_log_dir.to_string_lossy().into_owned()),
        ("clientPort", if network.has_client_port { network.client_port.to_string() } else { "none".to_owned() }),
        ("clientPortAddress", network.client_port_address.clone().unwrap_or_else(|| "any".to_owned())),
        ("clientPortListenBacklog", number(network.client_port_listen_backlog, -1)),
        ("maxClientCnxns", number(network.max_client_cnxns, 0)),
        ("tickTime", session.tick_time_ms.to_string()),
        ("minSessionTimeout", session.min_session_timeout_ms().to_string()),
        ("maxSessionTimeout", session.max_session_timeout_ms().to_string()),
        ("initLimit", ensemble.init_limit_ticks.to_string()),
        ("syncLimit", ensemble.sync_limit_ticks.to_string()),
        ("connectToLearnerMasterLimit", number(peers.connect_to_leader_limit_ticks, 0)),
        ("observerMasterPort", number(peers.observer_master_port.map(u32::from), 0)),
        ("quorumListenOnAllIPs", peers.listens_on_all_ips.to_string()),
        ("multiAddress.enabled", peers.multi_address_enabled.to_string()),
        ("localSessionsEnabled", ensemble.local_sessions_enabled.to_string()),
        ("localSessionsUpgradingEnabled", ensemble.local_sessions_upgrading_enabled.to_string()),
        ("standaloneEnabled", ensemble.standalone_enabled.to_string()),
        ("reconfigEnabled", ensemble.reconfig_enabled.to_string()),
        ("autopurge.snapRetainCount", storage.autopurge_snap_retain_count.to_string()),
        ("autopurge.purgeInterval", number(storage.autopurge_purge_interval_hours, 0)),
        ("isMember", ensemble.is_member.to_string()),
        ("members", ensemble.members.text(ensemble.config_version)),
    ] {
        print(name, &value);
    }
    if ensemble.is_member {
        print("serverId", &ensemble.server_id.to_string());
        print("peerType", if own == Some(Role::Observer) { "observer" } else { "participant" });
    }
}

/// A name and its value; characters that are not visible ASCII are escaped as in a properties file.
fn print(name: &str, value: &str) {
    let escape = |unit: u16| match unit {
        0x20..=0x5b | 0x5d..=0x7e => char::from(unit as u8).to_string(),
        _ => format!("\\u{unit:04x}"),
    };
    let escaped = |text: &str| text.encode_utf16().map(escape).collect::<String>();
    println!("{}\t{}", escaped(name), escaped(value));
}
