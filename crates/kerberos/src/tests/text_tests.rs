//! Principals, krb5.conf and `auth_to_local` rules.

use std::fs;

use super::assert_fails;
use crate::config::{self, Config};
use crate::crypto::Enctype;
use crate::principal::Principal;
use crate::{NameRules, ticket_cache};

const KRB5_CONF: &str = "\
# comment
includedir FOLDER/conf.d
[libdefaults]
\tdefault_realm = \"EXAMPLE.COM\"  # checked
 default_realm = SECOND
 clockskew = 1m 30s # short
 ticket_lifetime=1:30
[realms]
 EXAMPLE.COM =
 {
  kdc = one:88 ; first
  auth_to_local_names = {
   kdc = nested
  }
  kdc = [::1]
 }
[domain_realm]
 .example.com = EXAMPLE.COM
 lab.example.com = LAB
";

fn load(text: &str) -> crate::Result<Config> {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    fs::create_dir(dir.join("conf.d")).unwrap();
    fs::write(dir.join("conf.d/crypto-policies"), "[libdefaults]\npermitted_enctypes = rc4 aes128-sha2, AES -aes128-cts").unwrap();
    fs::write(dir.join("conf.d/old.rpmsave"), "[libdefaults]\ndefault_realm = OLD").unwrap();
    fs::write(dir.join("krb5.conf"), text.replace("FOLDER", dir.to_str().unwrap())).unwrap();
    Config::load(Some(&dir.join("krb5.conf")))
}

#[test]
fn common_krb5_conf_syntax_is_parsed() {
    for text in [KRB5_CONF.to_owned(), format!("\u{feff}{}", KRB5_CONF.replace('\n', " \r\n"))] {
        let config = load(&text).unwrap();
        assert_eq!(config.principal("a/b").unwrap().to_string(), "a/b@EXAMPLE.COM");
        assert_eq!(config.kdcs("EXAMPLE.COM"), ["one:88", "[::1]"]);
        assert_eq!(["clockskew", "ticket_lifetime", "absent"].map(|key| config.seconds(key, 1).unwrap()), [90, 5400, 1]);
        assert_eq!(config.enctypes().unwrap(), [Enctype::Aes128Sha256, Enctype::Aes256Sha1, Enctype::Aes256Sha384]);
        let realms = ["a.example.com", "a.lab.example.com", "badexample.com"].map(|host| config.realm_of_host(host));
        assert_eq!(realms, [Some("EXAMPLE.COM"), Some("LAB"), None]);
    }
}

#[test]
fn errors_in_krb5_conf_are_reported() {
    assert_fails(load("[realms]\n\n}"), "krb5.conf, line 3");
    assert_fails(load(&format!("[realms]\n{}", "a = {\n".repeat(8))), "line 9…too many keys or open braces");
    assert_fails(load(&format!("[realms]\n{} = b", "a".repeat(256))), "line 2: a name is too long");
    assert_fails(load("include FOLDER/krb5.conf"), "includes itself");
    assert_fails(load("include FOLDER/absent"), "cannot read…absent");
    assert_fails(load("[libdefaults]\nclockskew = soon").unwrap().seconds("clockskew", 0), "clockskew = soon");
    assert_fails(load("[libdefaults]\npermitted_enctypes = rc4-hmac").unwrap().enctypes(), "no AES type");
    assert_fails(load("").unwrap().principal("a\nb"), r"a\nb has no realm");
}

#[test]
fn kdc_lists_are_parsed_as_in_java() {
    assert_eq!(load("[realms]\nA = {\nkdc = a,b:1 , c\nkdc = d\te\n}").unwrap().kdcs("A"), ["a", "b:1", "c", "d", "e"]);
    assert_eq!(config::split_flag("a:10.0.0.1:c:750:d"), ["a", "10.0.0.1", "c:750", "d"]);
    for (lines, searches) in [
        ("", true),
        ("dns_lookup_kdc = No", false),
        ("dns_fallback = false", false),
        ("dns_lookup_kdc = maybe", true),
        ("dns_fallback = no\ndns_lookup_kdc = yes", true),
    ] {
        let config = load(&format!("[libdefaults]\n{lines}")).unwrap();
        assert_eq!((config.searches_dns(), config.check_has_kdc("A").is_ok()), (searches, searches), "{lines}");
    }
}

#[test]
fn timeouts_are_read_as_java_reads_them() {
    for (defaults, of_realm, milliseconds, attempts) in [
        ("", "", 30_000, 3),
        ("kdc_timeout = 20s\nmax_retries = 1", "", 20_000, 1),
        ("kdc_timeout = 20s\nmax_retries = 1", "kdc_timeout = 2500\nmax_retries = 5", 2500, 5),
        ("kdc_timeout = 5s\nmax_retries = -1", "kdc_timeout = 1m\nmax_retries = 0", 5000, 3),
        ("kdc_timeout = 3", "", 1000, 3),
    ] {
        let timeouts = load(&format!("[libdefaults]\n{defaults}\n[realms]\nA = {{\n{of_realm}\n}}")).unwrap().timeouts("A");
        assert_eq!((timeouts.each.as_millis(), timeouts.attempts), (milliseconds, attempts), "{defaults} {of_realm}");
    }
}

#[test]
fn separators_within_a_component_stay_escaped() {
    let principal = Principal::parse(r"a\/b\@c/d@R").unwrap();
    assert_eq!(principal.components, ["a/b@c", "d"]);
    assert_eq!(principal.to_string(), r"a\/b\@c/d@R");
    for bad in ["", "a@", "@R", "a//b", "a@R@S"] {
        assert_fails(Principal::parse(bad), "not a Kerberos principal");
    }
}

#[test]
fn key_principals_are_compared_case_insensitively() {
    let is_same = |name| Principal::parse(name).unwrap().eq_ignore_case(&Principal::parse("a/b@R").unwrap());
    assert!(is_same("A/B@r"));
    assert_eq!(["a@R", "a/b/c@R", "a/c@R", "a/b@S", r"a\/b@R"].map(is_same), [false; 5]);
}

#[test]
fn the_first_rule_that_applies_gives_the_short_name() {
    let rules = r"RULE:[1:$1@$0](.*@\QB.ORG\E$)s/@.*// RULE:[2:$1@$0](nn@A|jn@A)s/.*/hdfs/RULE:[2:$2](a.b.c)s/\.(.)/_$1x/g
                  RULE:[1:$1](twice)s/.*/x/g RULE:[1:$1@$0](.*@C) DEFAULT";
    let rules = NameRules::parse(rules).unwrap();
    for (name, short) in
        [("bob@B.ORG", "bob"), ("jn/h@A", "hdfs"), ("xjn/h@A", "xjn"), ("s/a.b.c@Z", "a_bx_cx"), ("twice@A", "xx"), ("a/b", "a/b")]
    {
        assert_eq!(rules.short_name(name, "A").unwrap(), short);
    }
    assert_fails(rules.short_name("bob@BxORG", "A"), "no auth_to_local rule applies to bob@BxORG");
    assert_fails(rules.short_name("bob@C", "A"), "remove / and @");
    assert_fails(rules.short_name("a/b/c@A", "A"), "neither the form");
    assert_fails(rules.short_name(r"s\/a.b.c@A", "A"), "neither the form");
    for bad in ["default", "RULE:[1:$2]", "RULE:[x:$1]", "RULE:[1:$1]([)", "RULE:[1:$1]s/a/$1/", "RULE:[1:$1]s/a/b"] {
        assert_fails(NameRules::parse(bad), bad);
    }
}

#[test]
fn the_default_ticket_cache_is_a_file_of_the_user() {
    let uid = rustix::process::getuid().as_raw();
    for (value, prefix) in [("", "/tmp/krb5cc_"), ("KEYRING:%{uid}", "/tmp/krb5cc_"), ("FILE:/a/%{uid}", "FILE:/a/"), ("/%{euid}", "/")] {
        let config = load(&format!("[libdefaults]\ndefault_ccache_name = {value}")).unwrap();
        assert_eq!(ticket_cache::default_name(&config).display().to_string(), format!("{prefix}{uid}"));
    }
}
