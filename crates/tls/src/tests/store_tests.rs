//! Tests store formats, their error messages, and certificate renewal.

use std::os::unix::fs::symlink;

use rustix::fs::{CWD, FileType, Mode, mknodat};

use super::*;

#[test]
fn the_store_format_is_detected_and_the_password_is_required() {
    let dir = FixtureDirectory::new();
    let mut stores = files_of("openssl/stores");
    assert!(stores.len() > 10, "the test sees the stores");
    stores.extend([dir.path("legacy.p12"), dir.path("rsa.jks")]);
    for file in stores {
        let name = file.to_str().expect("a path of text");
        dir.write("store", fs::read(&file).expect(name));
        let own = store::Contents::decode(&dir.read("store"), "changeit", store::ROUNDS_MAX).expect(name);
        dir.write("trusted", own.certificates.concat());
        let mut options = dir.options("store", "trusted");
        assert_outcome(name, handshake(&load(&options), &options), "accepted");
        for (password, expected) in [(Some("wrong"), "store: wrong password"), (None, "needs a password; set ssl.keyStore.password")] {
            options.key_store.as_mut().expect("is set").password = password.map(str::to_owned);
            assert_outcome(name, Tls::load(options.clone()), expected);
        }
    }
}

#[test]
fn passwords_and_keys_come_from_files() {
    let dir = FixtureDirectory::new();
    load(&Options { key_file: Some(dir.path("good.key")), ..dir.options("good.crt", "ca.p12") });
    for (store, password) in [("empty-password.p12", ""), ("odd-password.p12", " pä ß ")] {
        dir.write("password", format!("{password}\r\n"));
        let mut options = dir.options(store, "ca.crt");
        options.key_store.as_mut().expect("is set").password_file = Some(dir.path("password"));
        load(&options);
    }
}

#[test]
fn a_message_has_key_file_cause_and_remedy() {
    let dir = FixtureDirectory::new();
    dir.write("empty", "");
    dir.write("text", "0 text\n");
    dir.write("cut.pem", &dir.read("good.pem")[..400]);
    dir.write("cut.p12", &dir.read("ec.p12")[..400]);
    dir.write("cut.jks", &dir.read("rsa.jks")[..38]);
    dir.join("mismatch", &["ca.key", "good.crt"]);
    dir.join("scrypt", &["good.crt", "scrypt.key"]);
    dir.join("md5", &["good.crt", "md5.key"]);
    dir.write("jceks", [0xce; 4]);
    fs::File::create(dir.path("huge")).and_then(|file| file.set_len(files::FILE_BYTES_MAX + 1)).expect("is made");
    mknodat(CWD, dir.path("fifo"), FileType::Fifo, Mode::RUSR, 0).expect("is made");
    for (name, expected) in [
        ("absent", "cannot read the file: No such file"),
        ("empty", "the file is empty"),
        ("text", "the file is not PEM, PKCS#12 or JKS"),
        ("cut.pem", "PEM block 2 is damaged or truncated"),
        ("cut.p12", "the content is damaged or truncated"),
        ("cut.jks", "the content is damaged or truncated"),
        ("good.crt", "the file has no private key; add it, or name its file in ssl.keyStore.keyLocation"),
        ("good.key", "the file has no certificate"),
        ("mismatch", "the private key does not belong to the certificate \"CN=good\""),
        ("key-password.jks", "the key has a different password from the store"),
        ("weak.pem", "the private key is of an unsupported kind"),
        ("scrypt", "the key derivation 1.3.6.1.4.1.11591.4.11 is not"),
        ("md5", "key derivation with the hash 1.2.840.113549.2.6 is not"),
        ("jceks", "the format JCEKS is not supported"),
        ("huge", "cannot read the file: it has more than 16 MiB"),
        ("fifo", "cannot read the file: it is not a regular file"),
    ] {
        let expected = format!("ssl.keyStore.location: {}: {expected}", dir.path(name).display());
        assert_outcome(name, Tls::load(dir.options(name, "ca.crt")), &expected);
    }
    let good = dir.options("good.pem", "ca.crt");
    assert_outcome("trust", Tls::load(dir.options("good.pem", "good.key")), "has no trusted certificate");
    assert_outcome("no trust", Tls::load(Options { trust_store: None, ..good.clone() }), "or set ssl.clientAuth=none");
    assert!(load(&Options { require_crl: true, ..good }).warnings()[0].contains("name it in ssl.crl.location"));
    assert_outcome("a command", client_config(&dir.options("old.pem", "ca.crt")), "old.pem: the certificate \"CN=old\" expired at 2");
}

#[test]
fn the_work_to_decode_a_store_is_bounded() {
    let fault = |bytes: &[u8]| store::Contents::decode(bytes, "changeit", 100).err();
    assert!(matches!(fault(include_bytes!("../../fixtures/ec.p12")), Some(store::Fault::Unsupported(what)) if what.contains("rounds")));
    assert!(matches!(fault(&[0x30, 0x80].repeat(1 << 20)), Some(store::Fault::Corrupt(_))));
}

#[test]
fn constructed_ber_strings_are_accepted() {
    let mut fields = asn1::Reader(&[0x30, 0x80, 0x24, 0x80, 4, 1, 7, 4, 2, 0, 0, 0, 0, 2, 1, 5, 0, 0]).sequence().expect("ends");
    assert_eq!((fields.octets(), fields.number(), fields.is_empty()), (Some(vec![7, 0, 0]), Some(5), true));
}

#[test]
fn changed_files_are_used_and_broken_ones_are_not() {
    let dir = FixtureDirectory::new();
    symlink("good.pem", dir.path("live")).expect("is linked");
    let (server, client) = (load(&dir.options("live", "ca.crt")), dir.options("good.pem", "ca.crt"));
    let served = || handshake(&server, &client).expect("serves").peer_certificates().expect("a chain")[0].to_vec();
    assert_eq!(server.refresh(None), Refresh::Unchanged);
    let assert_kept = || {
        assert_eq!(server.refresh(None), Refresh::Failed(server.failure().expect("is kept")));
        assert_eq!((server.refresh(None), served()), (Refresh::Unchanged, dir.certificate("good.crt")));
    };
    fs::remove_file(dir.path("live")).expect("is removed");
    assert_kept();
    dir.join("live", &["v1.key", "good.crt"]);
    assert_kept();
    fs::remove_file(dir.path("live")).expect("is removed");
    symlink("v1.pem", dir.path("live")).expect("is linked");
    assert_eq!((server.refresh(None), server.failure(), served()), (Refresh::Renewed, None, dir.certificate("v1.crt")));
    let expiries = server.expiries();
    let names: Vec<_> = expiries.iter().map(|expiry| (expiry.store, &*expiry.subject)).collect();
    assert_eq!(names, [("key", "CN=localhost"), ("key", "CN=ca"), ("trust", "CN=ca")]);
    assert!(jiff::Timestamp::from_second(expiries[0].not_after).expect("a time").to_string().starts_with("2119-12-08T"));
}

#[test]
fn the_errors_of_a_command_name_its_flags() {
    let dir = FixtureDirectory::new();
    let good = Options { prefix: Options::FLAGS.to_owned(), ..dir.options("good.pem", "ca.p12") };
    let store = good.trust_store.clone().expect("is set");
    let trusting = |store| Options { trust_store: Some(store), ..good.clone() };
    for (options, expected) in [
        (trusting(Store { kind: Some("jks".to_owned()), ..store.clone() }), "accepted"),
        (trusting(Store { kind: Some("BCFKS".to_owned()), ..store.clone() }), "zookeeper.ssl.trustStore.type: ca.p12: the type BCFKS is"),
        (trusting(Store { password: None, ..store.clone() }), "--tls-ca: ca.p12: the file needs a password; set --tls-ca-password"),
        (trusting(Store { password_file: Some(dir.path("absent")), ..store }), "--tls-ca-password-file: absent: cannot read"),
        (Options { crl_file: Some(dir.path("ca.crt")), ..good.clone() }, "--tls-crl: ca.crt: the file has no revocation list"),
        (Options { key_store: None, key_file: Some(dir.path("good.key")), ..good.clone() }, "--tls-cert: not set"),
    ] {
        let outcome = client_config(&options).map_err(|error| error.to_string().replace(&*dir.path("").to_string_lossy(), ""));
        assert_outcome("a command", outcome, expected);
    }
}

#[test]
fn a_path_in_utf_8_is_shown_with_the_escapes_that_it_needs() {
    let error = |path: String| {
        let options = Options { trust_store: Some(Store { path: path.into(), ..Store::default() }), ..Options::new("ssl.") };
        client_config(&options).map(drop).expect_err("the file is missing").to_string()
    };
    let misread = error("/absent/clés.pem".bytes().map(char::from).collect());
    assert!(misread.ends_with(r"ISO 8859-1, so write /absent/clés.pem as /absent/cl\u00e9s.pem"), "{misread}");
    for path in ["/absent/clés.pem", "/absent/ключ.pem", "/absent/key.pem"] {
        assert!(error(path.to_owned()).ends_with("may read it"), "{path}");
    }
}

#[test]
fn debug_output_omits_passwords() {
    let text = format!("{:?}", load(&FixtureDirectory::new().options("good.pem", "ca.crt")));
    assert!(text.contains("good.pem") && !text.contains("changeit"), "{text}");
}

#[test]
fn only_the_certificate_entries_of_a_jks_store_are_trusted() {
    let all = ["own", "issuer", "trusted"].map(|name| issuing::ca(name).by("issuer"));
    for (version, kind) in [(1, &b""[..]), (2, b"\0\x05X.509")] {
        let number = |value: usize| (value as u32).to_be_bytes().to_vec();
        let certificate = |at: usize| [kind, &number(all[at].len()), &all[at]].concat();
        let alias_and_time = vec![0; 10];
        let key_entry = [number(1), alias_and_time.clone(), number(0), number(2), certificate(0), certificate(1)].concat();
        let certificate_entry = [number(2), alias_and_time, certificate(2)].concat();
        let file = [number(0xfeed_feed), number(version), number(2), key_entry, certificate_entry, vec![0; 20]].concat();
        let contents = store::Contents::decode(&file, "", 0).expect("decodes");
        assert_eq!(contents.certificates, all);
        assert_eq!(contents.of_keys, all[..1]);
        assert_eq!(contents.trusted, all[2..]);
    }
}
