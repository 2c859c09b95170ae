//! Tracks how reconfigurations have opened, moved or closed this server's client ports since startup.

use std::borrow::Cow;

use crate::config::{Config, HostPort, Member};

#[derive(Clone, Debug, Default, PartialEq)]
enum PortChange {
    #[default]
    AsAtStart,
    At(HostPort),
    Closed,
}

/// The changes of `clientPort` and `secureClientPort`.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct PortChanges {
    plain: PortChange,
    secure: PortChange,
    /// Set during graceful shutdown, when both ports close permanently.
    pub(in crate::server) is_draining: bool,
}

impl PortChanges {
    /// Records that this server's `server.N` line changed from `before` to `now`. Returns whether a port changes.
    ///
    /// A port removed from the line is closed, as in ZooKeeper 3.10. If no port would remain, nothing changes, as in 3.9, so that clients
    /// are not locked out. Ports from the static file are not in the line, and stay open.
    pub(crate) fn note(&mut self, before: Option<&Member>, now: &Member) -> bool {
        if now.client_address.is_none() && now.secure_client_address.is_none() {
            return false;
        }
        let former = self.clone();
        self.plain.note(before.and_then(|line| line.client_address.as_ref()), now.client_address.as_ref());
        self.secure.note(before.and_then(|line| line.secure_client_address.as_ref()), now.secure_client_address.as_ref());
        *self != former
    }

    /// Returns the startup `settings` with the port changes applied.
    pub(crate) fn applied_to<'a>(&self, settings: &'a Config) -> Cow<'a, Config> {
        let mut settings = Cow::Borrowed(settings);
        match &self.plain {
            PortChange::AsAtStart => {}
            PortChange::Closed => settings.to_mut().network.has_client_port = false,
            PortChange::At(address) => {
                let network = &mut settings.to_mut().network;
                network.has_client_port = true;
                network.client_port = address.port;
                network.client_port_address = address.bound_host();
            }
        }
        match &self.secure {
            PortChange::AsAtStart => {}
            PortChange::Closed => settings.to_mut().tls.secure_client_port = None,
            PortChange::At(address) => {
                let tls = &mut settings.to_mut().tls;
                tls.secure_client_port = Some(address.port).filter(|port| *port > 0);
                tls.secure_client_port_address = address.bound_host();
            }
        }
        settings
    }
}

impl PortChange {
    fn note(&mut self, before: Option<&HostPort>, now: Option<&HostPort>) {
        if before != now {
            *self = now.cloned().map_or(Self::Closed, Self::At);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::parse_member;

    /// The plaintext and secure port after the `server.N` line has had each suffix in `ends`, starting with `clientPort=1`.
    fn ports_after(ends: &[&str]) -> (Option<u16>, Option<u16>) {
        let lines: Vec<Member> = ends.iter().map(|end| parse_member(&format!("a:8:9{end}")).expect("a line")).collect();
        let mut changes = PortChanges::default();
        for pair in lines.windows(2) {
            changes.note(Some(&pair[0]), &pair[1]);
        }
        let start = Config::new(std::path::Path::new("data"), 1);
        let Config { network, tls, .. } = &*changes.applied_to(&start);
        (network.has_client_port.then_some(network.client_port), tls.secure_client_port)
    }

    #[test]
    fn client_ports_follow_this_servers_configuration_line() {
        assert_eq!(ports_after(&[";1", ";1;2"]), (Some(1), Some(2)));
        assert_eq!(ports_after(&[";1", ";1;2", ";;3"]), (None, Some(3)));
        assert_eq!(ports_after(&[";1", ";;2", ";4"]), (Some(4), None));
    }

    #[test]
    fn a_port_of_the_static_file_stays_and_a_line_without_ports_closes_none() {
        assert_eq!(ports_after(&["", ";;2"]), (Some(1), Some(2)));
        assert_eq!(ports_after(&[";1", ";1;2", ""]), (Some(1), Some(2)));
    }
}
