//! Builds the server lists that the simulated ensemble uses in configurations and reconfig requests.

use paddock::config::Members;
use paddock::replica::configuration;
use paddock::zab::Configuration;

use crate::random::Random;
use crate::requests::Part;

/// The text of a membership: some servers vote, some observe.
pub(crate) fn text(voters: &[usize], observers: &[usize]) -> String {
    let line = |id: &usize, role| format!("server.{id}=10.0.0.{id}:2888:3888:{role};10.0.0.{id}:2181");
    let voters = voters.iter().map(|id| line(id, "participant"));
    voters.chain(observers.iter().map(|id| line(id, "observer"))).collect::<Vec<_>>().join("\n")
}

/// The first configuration: some servers vote, the later ones observe.
pub(crate) fn first(voters: usize, count: usize) -> Configuration {
    let ids: Vec<usize> = (1..=count).collect();
    parse(&text(&ids[..voters], &ids[voters..]))
}

pub(crate) fn parse(text: &str) -> Configuration {
    let (members, _) = Members::parse(text.as_bytes()).expect("a membership");
    configuration(&members, 0)
}

/// Builds a reconfig request with random voters and observers.
pub(crate) fn change(count: usize, random: &mut Random) -> Part {
    let mut ids: Vec<usize> = (1..=count).collect();
    for index in (1..count).rev() {
        ids.swap(index, random.between(0, index as i64) as usize);
    }
    let voters = random.between(2, count.min(5) as i64) as usize;
    let members = voters + random.between(0, (count - voters) as i64) as usize;
    Part::Reconfig { members: text(&ids[..voters], &ids[voters..members]) }
}
