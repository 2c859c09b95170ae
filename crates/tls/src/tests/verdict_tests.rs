//! Tests how a server validates and selects its own certificates, and which expiry dates it reports.

use super::issuing::{ca, leaf, private_key, revocation_list};
use super::*;

/// The last arc of the extension's OID.
const DISTRIBUTION_POINTS: u8 = 31;

fn member(options: Options) -> Tls {
    Tls::load_for_member(options, vec!["localhost".to_owned(), "0.0.0.0".to_owned()]).expect("loads")
}

/// The worst finding with its kind.
fn worst(tls: &Tls) -> String {
    let verdict = tls.verdict();
    let kinds = [("fault", &verdict.faults), ("doubt", &verdict.cautions), ("difference", &verdict.differences)];
    kinds.iter().find_map(|(kind, findings)| Some(format!("{kind}: {}", findings.first()?))).unwrap_or_else(|| "none".to_owned())
}

fn expired(tls: &Tls) -> Vec<String> {
    let expired = tls.expiries().into_iter().filter(|expiry| expiry.not_after < crate::asn1::now());
    expired.map(|expiry| format!("{} {}", expiry.store, expiry.subject)).collect()
}

#[test]
fn local_certificates_are_validated_as_a_peer_would_validate_them() {
    let dir = FixtureDirectory::new();
    dir.join("both.pem", &["client.pem", "server.pem"]);
    dir.join("weak-too.crt", &["ca.crt", "weak.crt"]);
    for (key_store, trust_store, as_member, as_server, words) in [
        ("good.pem", "ca.crt", "none", "none", ""),
        ("both.pem", "ca.crt", "none", "none", ""),
        ("server.pem", "ca.crt", "fault", "none", "has the wrong key usage"),
        ("client.pem", "ca.crt", "fault", "doubt", "has the wrong key usage"),
        ("foreign.pem", "ca.crt", "fault", "none", "unknown CA"),
        ("common.pem", "ca.crt", "fault", "none", "not for localhost"),
        ("sha1.pem", "ca.crt", "fault", "difference", "such as SHA-1"),
        ("good.pem", "weak-too.crt", "difference", "difference", "the key of \"CN=weak\""),
        ("old-localhost.pem", "ca.crt", "fault", "doubt", "expired"),
        ("old-localhost.pem", "old-localhost.crt", "doubt", "doubt", "expired"),
        ("localhost.pem", "localhost-twin.crt", "doubt", "none", "the other members need it"),
    ] {
        let options = dir.options(key_store, trust_store);
        for (found, kind) in [(worst(&member(options.clone())), as_member), (worst(&load(&options)), as_server)] {
            assert!(found.starts_with(kind) && (kind == "none" || found.contains(words)), "{key_store}, {trust_store}: {found}");
        }
    }
    let both = member(dir.options("both.pem", "ca.crt"));
    assert_outcome("a key for each role", handshake_of(both.server(), both.client()), "accepted");
}

#[test]
fn a_client_presents_the_key_from_a_ca_that_the_server_names() {
    let dir = FixtureDirectory::new();
    dir.join("both.pem", &["foreign.pem", "good.pem"]);
    assert_outcome("both", handshake(&load(&dir.options("good.pem", "ca.crt")), &dir.options("both.pem", "ca.crt")), "accepted");
}

#[test]
fn a_renewed_certificate_that_members_would_reject_is_not_loaded() {
    let dir = FixtureDirectory::new();
    dir.join("live", &["good.pem"]);
    dir.join("trusted", &["ca.crt"]);
    let tls = member(dir.options("live", "trusted"));
    for name in ["server", "common", "old-localhost", "foreign"] {
        dir.join("live", &[&format!("{name}.pem")]);
        assert!(matches!(tls.refresh(None), Refresh::Failed(error) if error.to_string().contains("members would refuse")), "{name}");
        assert_eq!(tls.refresh(None), Refresh::Unchanged);
        assert_outcome(name, handshake_of(tls.server(), tls.client()), "accepted");
    }
    // After the last step, the member no longer trusts its own certificate. Such a change must be accepted.
    for step in [&["ca.crt", "other.crt"][..], &["ca.crt"]] {
        dir.join("trusted", step);
        assert_eq!(tls.refresh(None), Refresh::Renewed, "{step:?}");
    }
}

#[test]
fn a_renewal_is_loaded_although_this_machine_cannot_download_its_revocation_list() {
    let dir = FixtureDirectory::new();
    dir.add_cas(&["next"]);
    dir.join("live", &["good.pem"]);
    dir.join("trusted", &["ca.crt", "next"]);
    let tls = member(Options { require_crl: true, crl_file: Some(dir.path("gone.crl")), ..dir.options("live", "trusted") });
    assert_eq!(worst(&tls), "none");
    let draft = || leaf("new").with(issuing::ALT_NAMES, false, &issuing::nested(&[asn1::SEQUENCE, 0x82], b"localhost"));
    dir.write_pem("live", Some("new"), &[draft().by("next")]);
    assert!(matches!(tls.refresh(None), Refresh::Failed(error) if error.to_string().contains("names no distribution point")));
    let url = format!("file:{}", dir.path("absent").display());
    let points = issuing::nested(&[asn1::SEQUENCE, asn1::SEQUENCE, 0xa0, 0xa0, 0x86], url.as_bytes());
    dir.write_pem("live", Some("new"), &[draft().with(DISTRIBUTION_POINTS, false, &points).by("next")]);
    assert_eq!(tls.refresh(None), Refresh::Renewed);
    assert!(worst(&tls).contains("without the revocation list at"), "{}", worst(&tls));
}

#[test]
fn an_expired_trust_store_entry_is_trusted_and_reported_once_used() {
    let dir = FixtureDirectory::new();
    dir.join("trusted", &["former-expired.crt", "old.crt", "ca.crt"]);
    let server = load(&dir.options("good.pem", "trusted"));
    assert_eq!(server.warnings().len(), 2);
    assert!(server.trusts_client(&[dir.certificate("old.crt")]));
    assert!(expired(&server).is_empty(), "a certificate without its key proves no use");
    assert_outcome("itself", handshake(&server, &dir.options("old.pem", "trusted")), "accepted");
    assert_eq!(expired(&server), ["trust CN=old"]);
    assert_outcome("root", handshake(&server, &dir.options("below-former.pem", "trusted")), "accepted");
    assert_eq!(expired(&server), ["trust CN=former", "trust CN=old"]);
    assert_eq!(expired(&load(&dir.options("old.pem", "ca.crt"))), ["key CN=old"]);
}

/// Loads DER stores. `chain` starts with a certificate for `own`.
fn server_with(chain: &[Vec<u8>], trusted: &[Vec<u8>]) -> Tls {
    let dir = FixtureDirectory(tempfile::tempdir().expect("a folder"));
    dir.write("key", private_key("own"));
    dir.write("chain", chain.concat());
    dir.write("trusted", trusted.concat());
    load(&Options { key_file: Some(dir.path("key")), ..dir.options("chain", "trusted") })
}

#[test]
fn a_certificate_that_is_not_valid_yet_is_reported() {
    let found = worst(&server_with(&[leaf("own").valid(1, 2).by("root")], &[ca("root").by("root")]));
    assert!(found.starts_with("doubt") && found.contains("\"CN=own\" is not valid before"), "{found}");
}

#[test]
fn an_expired_intermediate_ca_is_reported_unless_the_trust_store_replaces_it() {
    let chain = [leaf("own").by("middle"), ca("middle").valid(-2, -1).by("root")];
    for (trusted, expected) in [(ca("root"), "key CN=middle"), (leaf("middle"), "key CN=middle"), (ca("middle"), "")] {
        assert_eq!(expired(&server_with(&chain, &[trusted.by("root")])).concat(), expected);
    }
}

#[test]
fn an_expiry_warning_is_given_only_for_a_certificate_in_use_near_the_end_of_its_lifetime() {
    let root = || ca("root").by("root");
    let expiring = |name| ca(name).valid(-365, 13).by(name);
    let list = revocation_list(asn1::now(), &[], &[]).expect("decodes").der;
    for (case, own, trusted, expected) in [
        ("13 days left", leaf("own").valid(-365, 13), vec![root()], "CN=own"),
        ("15 days left", leaf("own").valid(-365, 15), vec![root()], ""),
        ("short-lived", leaf("own").valid(-20, 10), vec![root()], ""),
        ("a CA in use", leaf("own"), vec![expiring("root")], "CN=root"),
        ("a reissued CA", leaf("own"), vec![expiring("root"), ca("root").serial("second").by("root")], ""),
        ("an unused CA", leaf("own"), vec![expiring("other"), root()], ""),
        ("a revocation list", leaf("own"), vec![root(), list], ""),
    ] {
        let server = server_with(&[own.by("root")], &trusted);
        assert_eq!(worst(&server), "none", "{case}");
        let warnings: Vec<_> = server.expiries().iter().filter_map(|expiry| server.expiry_warning(expiry)).collect();
        assert_eq!(warnings.iter().filter_map(|text| text.split('"').nth(1)).collect::<String>(), expected, "{case}");
    }
}
