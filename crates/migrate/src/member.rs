//! The information that the migration survey has collected about one server.

use std::collections::BTreeMap;

use paddock_client::cause::ConnectionCause;
use paddock_client::servers::Host;
use paddock_client::transport::Transport;
use paddock_client::words::{self, Answer};
use paddock_proto::ids::{ServerId, Zxid};

use super::facts::{Status, Table, digests};
use super::membership::Membership;
use super::release::{Kind, Release};

/// The four-letter words in use, in the order of a whitelist line.
pub(crate) const WORDS: [&str; 6] = ["srvr", "ruok", "mntr", "conf", "envi", "hash"];

/// The state of one server, as it reports it.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Member {
    /// The member's client address, as the user gave it.
    pub address: String,
    /// The member's server id, if known.
    pub id: Option<ServerId>,
    /// Why the member does not respond, if it does not.
    pub silence: Option<String>,
    /// The cause of `silence`, if it is known.
    pub silence_cause: Option<ConnectionCause>,
    /// Whether the member reported that it is not serving requests.
    pub is_without_role: bool,
    /// Whether the server accepted a session, or `None` if that was not tried.
    pub has_given_session: Option<bool>,
    /// Why the TLS handshake or the login of that session was refused.
    pub denial: Option<String>,
    /// `srvr`, or `stat` where that is not allowed.
    pub status: Option<Status>,
    /// `mntr`.
    pub numbers: Option<Table>,
    /// `conf`.
    pub conf: Option<Table>,
    /// The members that `conf` lists.
    pub membership: Option<Membership>,
    /// `envi`.
    pub environment: Option<Table>,
    /// `hash`.
    pub digests: BTreeMap<Zxid, String>,
    /// The four-letter words that the member's whitelist does not allow.
    pub refused: Vec<&'static str>,
}

impl Member {
    /// A server of which nothing is known yet.
    #[must_use]
    pub(crate) fn new(address: String) -> Self {
        Self { address, ..Self::default() }
    }

    /// Sends a four-letter word to `host`, and records the response.
    pub(crate) fn ask(&mut self, host: &Host, transport: &Transport, word: &'static str) {
        let (answer, cause) = words::ask_host_with_cause(host, transport, word);
        let was_silent = self.silence.is_some();
        self.take(word, answer);
        if self.silence.is_some() && !was_silent {
            self.silence_cause = cause;
        }
    }

    /// Records the response to a four-letter word.
    pub(crate) fn take(&mut self, word: &'static str, answer: Answer) {
        match answer {
            Answer::Text(text) => self.take_text(word, &text),
            Answer::NotAllowed => self.refused.push(word),
            Answer::NotServing => self.is_without_role = true,
            // A server of an unknown release may lack the word.
            Answer::None(_) if word == "hash" && self.status.is_some() => {}
            Answer::None(why) => self.silence = self.silence.take().or(Some(why)),
        }
    }

    fn take_text(&mut self, word: &str, text: &str) {
        match word {
            "srvr" | "stat" => self.status = Status::parse(text),
            "mntr" => self.numbers = Some(Table::parse(text, '\t')),
            "conf" => {
                let conf = Table::parse(text, '=');
                self.id = conf.number("serverId").map(ServerId);
                self.membership = Membership::parse(text);
                self.conf = Some(conf);
            }
            "envi" => self.environment = Some(Table::parse(text, '=')),
            "hash" => self.digests = digests(text),
            _ => {}
        }
    }

    /// The member's mode, such as leader or follower, if it reports one.
    #[must_use]
    pub(crate) fn mode(&self) -> Option<&str> {
        self.status.as_ref().map(|status| status.mode.as_str())
    }

    /// Whether it is a leader or a standalone server.
    #[must_use]
    pub(crate) fn leads(&self) -> bool {
        matches!(self.mode(), Some("leader" | "standalone"))
    }

    /// Whether it serves writes in some role.
    #[must_use]
    pub(crate) fn serves(&self) -> bool {
        matches!(self.mode(), Some("leader" | "follower" | "observer" | "standalone"))
    }

    /// The member's last zxid, if known.
    #[must_use]
    pub(crate) fn zxid(&self) -> Option<Zxid> {
        self.status.as_ref().and_then(|status| status.zxid)
    }

    /// The kind of server, by its version.
    #[must_use]
    pub(crate) fn kind(&self) -> Kind {
        Kind::parse(self.status.as_ref().map_or("", |status| &status.version))
    }

    /// The member's release, if it is a ZooKeeper server.
    #[must_use]
    pub(crate) fn release(&self) -> Option<Release> {
        if let Kind::Java(release) = self.kind() { Some(release) } else { None }
    }

    /// Whether the server's release is expected to support `word`. An older release would close the connection and log a warning.
    #[must_use]
    pub(crate) fn knows(&self, word: &str) -> bool {
        word != "hash" || self.status.is_some() && !self.release().is_some_and(Release::lacks_digests)
    }

    /// Whether it is a ZooKeeper server of 3.4 or older.
    #[must_use]
    pub(crate) fn is_before_35(&self) -> bool {
        self.release().is_some_and(Release::lacks_containers)
    }

    /// The value of an `mntr` metric. `name` omits the `zk_` prefix.
    #[must_use]
    pub(crate) fn number(&self, name: &str) -> Option<i64> {
        self.numbers.as_ref()?.number(&format!("zk_{name}"))
    }

    /// The member's name in the report.
    #[must_use]
    pub(crate) fn name(&self) -> String {
        self.id.map_or_else(|| self.address.clone(), |id| format!("server {id} ({})", self.address))
    }

    /// Returns the `4lw.commands.whitelist` line to configure, if the member disallows a required four-letter word.
    #[must_use]
    pub(crate) fn missing_whitelist(&self) -> Option<String> {
        (!self.refused.is_empty()).then(|| format!("4lw.commands.whitelist={}", WORDS.join(",")))
    }
}

#[cfg(test)]
mod tests {
    use super::super::fixtures;
    use super::*;

    #[test]
    fn four_letter_word_responses_are_recorded() {
        let member = fixtures::member(2, "leader");
        assert_eq!((member.id, member.mode(), member.zxid()), (Some(ServerId(2)), Some("leader"), Some(Zxid(0x1_0000_0100))));
        assert!(member.leads() && member.serves());
        assert_eq!((member.number("synced_followers"), member.number("nothing")), (Some(2), None));
        assert_eq!(member.membership.as_ref().map(Membership::voter_count), Some(3));
        assert_eq!(member.name(), "server 2 (zk2:2181)");
        assert_eq!(member.missing_whitelist(), None);
    }

    #[test]
    fn missing_responses_are_recorded_with_their_cause() {
        let mut member = Member::new("zk1:2181".to_owned());
        member.take("srvr", Answer::NotServing);
        member.take("mntr", Answer::NotAllowed);
        member.take("conf", Answer::None("late".to_owned()));
        member.take("hash", Answer::None("later".to_owned()));
        assert!(member.is_without_role && !member.serves());
        assert_eq!((member.silence.as_deref(), member.name().as_str()), (Some("late"), "zk1:2181"));
        assert_eq!(member.missing_whitelist().as_deref(), Some("4lw.commands.whitelist=srvr,ruok,mntr,conf,envi,hash"));
    }
}
