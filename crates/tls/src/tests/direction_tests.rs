//! Separate stores for incoming and outgoing connections: the CA `public` signs server certificates, and `private` client certificates.

use super::issuing::leaf;
use super::*;

fn member() -> (FixtureDirectory, Options) {
    let dir = FixtureDirectory::new();
    dir.add_cas(&["public", "private"]);
    dir.issue("in", leaf("in"), Role::Server, "public");
    dir.issue("out", leaf("out"), Role::Client, "private");
    let stores = [("keyStore", "in"), ("trustStore", "public"), ("client.keyStore", "out"), ("server.trustStore", "private")];
    let keys = stores.map(|(store, file)| (format!("ssl.{store}.location"), dir.path(file).display().to_string()));
    (dir, Options::from_properties("ssl.", &keys.into()))
}

fn load_member(options: &Options) -> Result<Tls, Error> {
    Tls::load_for_member(options.clone(), vec!["localhost".to_owned()])
}

#[test]
fn the_server_trust_store_alone_admits_clients() {
    let (dir, options) = member();
    dir.issue("stranger", leaf("stranger"), Role::Client, "public");
    for server in [load(&options), load(&options.accepting()), load(&Options { trust_store: None, ..options.accepting() })] {
        assert_outcome("private CA", handshake(&server, &dir.options("out", "public")), "accepted");
        assert!(handshake(&server, &dir.options("stranger", "public")).is_err());
        assert_eq!(["out", "stranger"].map(|name| server.trusts_client(&[dir.certificate(name)])), [true, false]);
    }
}

#[test]
fn members_connect_with_the_client_key_store() {
    let (dir, options) = member();
    let tls = load_member(&options).expect("loads");
    assert_eq!(tls.verdict(), Verdict::default());
    assert_outcome("a member", handshake_of(tls.server(), tls.client()), "accepted");
    assert_outcome("a command", handshake(&tls, &options), "accepted");
    let subjects: Vec<_> = tls.expiries().into_iter().map(|expiry| expiry.subject).collect();
    assert_eq!(subjects, ["CN=in", "CN=out", "CN=private", "CN=public"]);
    // The CA of the clients cannot vouch for a server.
    dir.issue("impostor", leaf("impostor"), Role::Server, "private");
    assert!(handshake_of(load(&dir.options("impostor", "private")).server(), tls.client()).is_err());
}

#[test]
fn errors_name_the_store_of_their_direction() {
    let (dir, good) = member();
    let store = |name| Some(Store { path: dir.path(name), ..Store::default() });
    for (options, expected) in [
        (Options { client_key_store: None, ..good.clone() }, "ssl.keyStore.location: in: the other members would refuse"),
        (Options { server_trust_store: None, ..good.clone() }, "ssl.client.keyStore.location: out: the other members would refuse"),
        (Options { client_key_store: store("absent"), ..good.clone() }, "ssl.client.keyStore.location: absent: cannot read"),
        (Options { server_trust_store: store("absent"), ..good.clone() }, "ssl.server.trustStore.location: absent: cannot read"),
        (Options { trust_store: None, ..good.clone() }, "ssl.trustStore.location: not set"),
        (
            Options { server_trust_store: store("ca.p12"), ..dir.options("in", "ca.p12") },
            "the file needs a password; set ssl.server.trustStore.password",
        ),
    ] {
        let outcome = load_member(&options).and_then(|tls| tls.verdict().faults.pop().map_or(Ok(()), Err));
        assert_outcome("a member", outcome.map_err(|error| error.to_string().replace(&*dir.path("").to_string_lossy(), "")), expected);
    }
}

#[test]
fn both_directions_are_renewed_unless_members_would_refuse_the_result() {
    let (dir, options) = member();
    let tls = load_member(&options).expect("loads");
    dir.add_cas(&["next"]);
    dir.issue("out", leaf("new"), Role::Client, "next");
    assert!(matches!(tls.refresh(None), Refresh::Failed(_)));
    assert_outcome("the old certificate", handshake_of(tls.server(), tls.client()), "accepted");
    dir.join("private", &["next"]);
    assert_eq!(tls.refresh(None), Refresh::Renewed);
    assert_outcome("the new certificate", handshake_of(load(&dir.options("in", "next")).server(), tls.client()), "accepted");
    assert!(tls.trusts_client(&[dir.certificate("out")]));
}

#[test]
fn a_renewed_client_certificate_for_another_host_causes_only_a_warning() {
    let dir = FixtureDirectory::new();
    for verify_client_name in [true, false] {
        dir.join("live", &["good.pem"]);
        let client_key_store = Some(Store { path: dir.path("live"), ..Store::default() });
        let options = Options { client_key_store, verify_client_name, ..dir.options("good.pem", "ca.crt") };
        let tls = load_member(&options).expect("loads");
        assert_eq!(tls.verdict(), Verdict::default());
        dir.join("live", &["common.pem"]);
        assert_eq!(tls.refresh(None), Refresh::Renewed);
        let verdict = tls.verdict();
        assert_eq!((verdict.faults.len(), verdict.cautions.len()), (0, usize::from(verify_client_name)));
        dir.join("live", &["old-localhost.pem"]);
        assert!(matches!(tls.refresh(None), Refresh::Failed(error) if error.to_string().contains("expired")));
    }
}
