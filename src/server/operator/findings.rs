//! Drives the table of findings: once a second, it polls for conditions, logs what is due, and updates the file for `paddock status`.

use std::sync::Arc;
use std::time::Duration;
use std::{io, thread};

use super::readable_data::ReadableData;
use super::trends::{CHECK_SECONDS, Trends};
use super::view::NodeView;
use super::{clock_difference, settings_mismatch};
use crate::config::Config;
use crate::findings::{self, Code, client_addresses, disk_space};
use crate::server::clock::until_next;
use crate::server::ensemble;
use crate::server::node::Node;
use crate::server::repair::notices;
use crate::storage::directory::is_of_member;

const TICK: Duration = Duration::from_secs(1);

/// Starts the polling. File calls run on a separate thread, so that a hung file system cannot stop the warnings in the log.
pub(in crate::server) fn start(node: &Arc<Node>, view: &Arc<NodeView>, settings: &Config) -> io::Result<()> {
    check_files(settings);
    tokio::spawn(poll(Arc::clone(node), Arc::clone(view), node.repairs.config_argument()));
    let node = Arc::clone(node);
    let settings = settings.clone();
    let run = move || {
        let mut readable_data = ReadableData::default();
        for second in (0..CHECK_SECONDS).cycle().take_while(|_| !node.is_stopping()) {
            check_files(&settings);
            if second == 0 {
                let is_protected = node.shared.tree.read().has_protected_znodes();
                readable_data.report(&settings.storage, is_protected);
            }
            findings::file::update();
            thread::sleep(until_next(TICK));
        }
    };
    thread::Builder::new().name("findings".to_owned()).spawn(run).map(drop)
}

async fn poll(node: Arc<Node>, view: Arc<NodeView>, config_argument: String) {
    let mut trends = Trends::default();
    for second in (0..CHECK_SECONDS).cycle() {
        tokio::time::sleep(until_next(TICK)).await;
        let settings = view.settings();
        if second == 0 {
            trends.check(&node, &view, &settings);
            settings_mismatch::check(&node, &settings);
            tokio::spawn(clock_difference::check(Arc::clone(&node)));
            check_sequences(&node);
        }
        ensemble::findings::update(&node, &settings.ensemble, &config_argument);
        let partial_list = node.ensemble.as_ref().and_then(|ensemble| client_addresses::partial_list(&ensemble.members.current()));
        findings::set(Code::PartialClientAddresses, "", partial_list);
        let seconds = node.disk.wait_ms() / 1000;
        let log_dir = settings.storage.data_log_dir.display();
        let stall = || format!("the disk of the transaction log in {log_dir} has stalled for {seconds} s. Check the kernel log");
        findings::set(Code::DiskStalled, "", (seconds > 0).then(stall));
        findings::tick();
    }
}

fn check_sequences(node: &Node) {
    let describe = |(parent, left): (String, i32)| {
        let text = format!(
            "only {left} sequence numbers are left, after which sequential creates fail. Use another parent znode, or delete and \
             recreate {parent:?}"
        );
        (Code::SequenceExhaustion, parent, text)
    };
    let parents = node.shared.tree.read().ending_sequences.poll(CHECK_SECONDS);
    findings::replace(&[Code::SequenceExhaustion], &Vec::from_iter(parents.into_iter().map(describe)));
}

fn check_files(Config { storage, ensemble, .. }: &Config) {
    disk_space::measure(storage);
    notices::report(storage);
    let text = || {
        format!(
            "this server runs standalone, but dataDir {} belongs to an ensemble member, so clients may see different data than on the \
             other members. If standalone mode is intended, delete the file myid. Otherwise stop the server, back up its recent \
             writes, which the ensemble does not have, and restore the server.N lines",
            storage.data_dir.display()
        )
    };
    findings::set(Code::UnexpectedStandalone, "", (!ensemble.is_member && is_of_member(&storage.data_dir)).then(text));
}
