//! A client whose files change while it runs.

use super::issuing::leaf;
use super::*;

fn client() -> (FixtureDirectory, ClientStores) {
    let dir = FixtureDirectory::new();
    dir.add_cas(&["old", "new"]);
    dir.join("trusted", &["old"]);
    dir.issue("own", leaf("first"), Role::Client, "old");
    let stores = ClientStores::load(&dir.options("own", "trusted"), &[], &[]).expect("loads");
    (dir, stores)
}

fn server_of(dir: &FixtureDirectory, ca: &str) -> Arc<ServerConfig> {
    dir.issue("server", leaf("server"), Role::Server, ca);
    load(&dir.options("server", ca)).server()
}

#[test]
fn a_new_certificate_and_a_new_ca_are_used() {
    let (dir, stores) = client();
    let server = server_of(&dir, "new");
    assert_eq!(stores.refresh(), Refresh::Unchanged);
    dir.join("trusted", &["new"]);
    assert_eq!(stores.refresh(), Refresh::Renewed);
    assert_outcome("the old certificate", handshake_of(server.clone(), stores.config()), "the peer's certificate");
    dir.issue("own", leaf("second"), Role::Client, "new");
    assert_eq!(stores.refresh(), Refresh::Renewed);
    assert_outcome("both renewed", handshake_of(server, stores.config()), "accepted");
}

#[test]
fn a_certificate_from_a_ca_that_only_the_servers_trust_is_used() {
    let (dir, stores) = client();
    dir.issue("server", leaf("server"), Role::Server, "old");
    let server = load(&dir.options("server", "new")).server();
    dir.issue("own", leaf("second"), Role::Client, "new");
    assert_eq!((stores.refresh(), stores.problems()), (Refresh::Renewed, Vec::new()));
    assert_outcome("a new client CA", handshake_of(server, stores.config()), "accepted");
}

#[test]
fn unusable_renewals_are_reported_and_not_used() {
    let (dir, stores) = client();
    let server = server_of(&dir, "old");
    let good = dir.read("own");
    let breakages: [(&dyn Fn(), &str); 5] = [
        (&|| dir.write("own", &good[..good.len() - 40]), "damaged or truncated"),
        (&|| fs::remove_file(dir.path("own")).expect("is removed"), "cannot read"),
        (&|| dir.issue("own", leaf("early").valid(1, 9), Role::Client, "old"), "CN=early"),
        (&|| dir.issue("own", leaf("late").valid(-9, -1), Role::Client, "old"), "CN=late"),
        (&|| dir.issue("own", leaf("server"), Role::Server, "old"), "lacks the key usage clientAuth"),
    ];
    for (breakage, expected) in breakages {
        breakage();
        assert!(matches!(stores.refresh(), Refresh::Failed(_)), "{expected}");
        assert!(stores.problems().concat().contains(expected), "{:?}", stores.problems());
        assert_outcome(expected, handshake_of(server.clone(), stores.config()), "accepted");
    }
    dir.write("own", &good);
    assert_eq!((stores.refresh(), stores.problems()), (Refresh::Renewed, Vec::new()));
}

#[test]
fn a_newer_revocation_list_applies_and_an_older_one_does_not() {
    let dir = FixtureDirectory::new();
    let server = load(&dir.options("gone.pem", "ca.crt"));
    dir.join("list", &["older.crl"]);
    let options = Options { crl_file: Some(dir.path("list")), verify_server_name: false, ..dir.options("good.pem", "ca.crt") };
    let stores = ClientStores::load(&options, &[], &[]).expect("loads");
    assert_outcome("not yet revoked", handshake_of(server.server(), stores.config()), "accepted");
    for list in ["gone.crl", "older.crl"] {
        dir.join("list", &[list]);
        stores.refresh();
        assert_outcome(list, handshake_of(server.server(), stores.config()), "revoked");
    }
}

#[test]
fn only_certificates_in_use_are_reported_before_they_expire() {
    let (dir, stores) = client();
    dir.write_pem("trusted", None, &[issuing::ca("unused").valid(-100, 1).by("unused"), issuing::ca("old").valid(-100, 2).by("old")]);
    dir.issue("own", leaf("short-lived").valid(-1, 1), Role::Client, "old");
    assert_eq!((stores.refresh(), stores.problems()), (Refresh::Renewed, Vec::new()));
    dir.issue("own", leaf("forgotten").valid(-100, 1), Role::Client, "old");
    stores.refresh();
    assert_outcome("still valid", handshake_of(server_of(&dir, "old"), stores.config()), "accepted");
    let problems = stores.problems();
    assert!(matches!(&problems[..], [own, ca] if own.contains("CN=forgotten") && ca.contains("CN=old")), "{problems:?}");
}
