//! A client whose files change while it runs.

use super::issuing::leaf;
use super::*;

fn client() -> (Folder, ClientStores) {
    let folder = Folder::new();
    folder.add_cas(&["old", "new"]);
    folder.join("trusted", &["old"]);
    folder.issue("own", leaf("first"), Role::Client, "old");
    let stores = ClientStores::load(&folder.options("own", "trusted"), &[], &[]).expect("loads");
    (folder, stores)
}

fn server_of(folder: &Folder, ca: &str) -> Arc<ServerConfig> {
    folder.issue("server", leaf("server"), Role::Server, ca);
    load(&folder.options("server", ca)).server()
}

#[test]
fn a_new_certificate_and_a_new_ca_are_used() {
    let (folder, stores) = client();
    let server = server_of(&folder, "new");
    assert_eq!(stores.refresh(), Refresh::Unchanged);
    folder.join("trusted", &["new"]);
    assert_eq!(stores.refresh(), Refresh::Renewed);
    assert_outcome("the old certificate", handshake_of(server.clone(), stores.config()), "the peer's certificate");
    folder.issue("own", leaf("second"), Role::Client, "new");
    assert_eq!(stores.refresh(), Refresh::Renewed);
    assert_outcome("both renewed", handshake_of(server, stores.config()), "accepted");
}

#[test]
fn a_certificate_from_a_ca_that_only_the_servers_trust_is_used() {
    let (folder, stores) = client();
    folder.issue("server", leaf("server"), Role::Server, "old");
    let server = load(&folder.options("server", "new")).server();
    folder.issue("own", leaf("second"), Role::Client, "new");
    assert_eq!((stores.refresh(), stores.problems()), (Refresh::Renewed, Vec::new()));
    assert_outcome("a new client CA", handshake_of(server, stores.config()), "accepted");
}

#[test]
fn unusable_renewals_are_reported_and_not_used() {
    let (folder, stores) = client();
    let server = server_of(&folder, "old");
    let good = folder.read("own");
    let breakages: [(&dyn Fn(), &str); 5] = [
        (&|| folder.write("own", &good[..good.len() - 40]), "damaged or truncated"),
        (&|| fs::remove_file(folder.path("own")).expect("is removed"), "cannot read"),
        (&|| folder.issue("own", leaf("early").valid(1, 9), Role::Client, "old"), "CN=early"),
        (&|| folder.issue("own", leaf("late").valid(-9, -1), Role::Client, "old"), "CN=late"),
        (&|| folder.issue("own", leaf("server"), Role::Server, "old"), "lacks the key usage clientAuth"),
    ];
    for (breakage, expected) in breakages {
        breakage();
        assert!(matches!(stores.refresh(), Refresh::Failed(_)), "{expected}");
        assert!(stores.problems().concat().contains(expected), "{:?}", stores.problems());
        assert_outcome(expected, handshake_of(server.clone(), stores.config()), "accepted");
    }
    folder.write("own", &good);
    assert_eq!((stores.refresh(), stores.problems()), (Refresh::Renewed, Vec::new()));
}

#[test]
fn a_newer_revocation_list_applies_and_an_older_one_does_not() {
    let folder = Folder::new();
    let server = load(&folder.options("gone.pem", "ca.crt"));
    folder.join("list", &["older.crl"]);
    let options = Options { crl_file: Some(folder.path("list")), verify_server_name: false, ..folder.options("good.pem", "ca.crt") };
    let stores = ClientStores::load(&options, &[], &[]).expect("loads");
    assert_outcome("not yet revoked", handshake_of(server.server(), stores.config()), "accepted");
    for list in ["gone.crl", "older.crl"] {
        folder.join("list", &[list]);
        stores.refresh();
        assert_outcome(list, handshake_of(server.server(), stores.config()), "revoked");
    }
}

#[test]
fn only_certificates_in_use_are_reported_before_they_expire() {
    let (folder, stores) = client();
    folder.write_pem("trusted", None, &[issuing::ca("unused").valid(-100, 1).by("unused"), issuing::ca("old").valid(-100, 2).by("old")]);
    folder.issue("own", leaf("short-lived").valid(-1, 1), Role::Client, "old");
    assert_eq!((stores.refresh(), stores.problems()), (Refresh::Renewed, Vec::new()));
    folder.issue("own", leaf("forgotten").valid(-100, 1), Role::Client, "old");
    stores.refresh();
    assert_outcome("still valid", handshake_of(server_of(&folder, "old"), stores.config()), "accepted");
    let problems = stores.problems();
    assert!(matches!(&problems[..], [own, ca] if own.contains("CN=forgotten") && ca.contains("CN=old")), "{problems:?}");
}
