//! Tests of the parser: from the text of a file to settings, problems and notices.

use std::fs;

use super::*;
use crate::{PeerLinkSettings, SnapshotCompression};

fn parse(text: &[u8], file: &Path, environment: &[(String, String)]) -> Result<Loaded, ConfigError> {
    let mut builder = take_text(text, file, environment)?;
    builder.complete();
    builder.finish()
}

fn parsed(text: &str) -> Result<Loaded, ConfigError> {
    parse(text.as_bytes(), Path::new("zoo.cfg"), &[])
}

fn with(text: &str) -> Result<Loaded, ConfigError> {
    parsed(&format!("dataDir=/d\nclientPort=2181\n{text}"))
}

fn refusal(text: &str) -> String {
    with(text).expect_err("refused").to_string()
}

#[test]
fn an_invalid_file_can_still_be_examined() {
    let dir = tempfile::tempdir().expect("a folder");
    let file = dir.path().join("zoo.cfg");
    let text = "dataDir=/nowhere\nclientPort=2181\ninitLimit=5\nsyncLimit=2\nserver.1=a:1:2\nserver.2=b:1:2\nsslQuorum=true\nnio.numWorkerThreads=3\n";
    fs::write(&file, text).expect("writable");
    assert!(load(&file, &[]).is_err());
    let examined = examine(&file, &[]).expect("readable");
    assert_eq!(examined.members.servers.len(), 2);
    assert_eq!(examined.values.get("sslQuorum").map(String::as_str), Some("true"));
    let reasons: Vec<_> = examined.problems.iter().map(|problem| &problem.reason).collect();
    assert!(matches!(reasons[..], [Reason::Without { .. }, Reason::MyIdUnreadable { .. }]), "{reasons:?}");
    assert!(examined.notices.iter().any(|notice| notice.key == "nio.numWorkerThreads"));
    assert!(examine(&dir.path().join("none"), &[]).is_err());
}

#[test]
fn jvm_flags_apply_without_a_configuration_file() {
    let flags = [("JVMFLAGS".to_owned(), "-Dzookeeper.snapCount=1 -Dzookeeper.snapshot.compression.method=GZ".to_owned())];
    let loaded = embedded(Path::new("data"), &flags).expect("accepted");
    assert_eq!((loaded.config.storage.snap_count, loaded.config.storage.snapshot_compression), (Some(2), SnapshotCompression::Gzip));
    assert_eq!(embedded(Path::new("data"), &[]).expect("accepted").config, Config::embedded_default(Path::new("data")));
}

#[test]
fn only_the_value_no_disables_leader_serves() {
    for (value, serves, has_notice) in [("yes", true, false), ("no", false, false), ("No", true, true), ("false", true, true)] {
        let flags = [("JVMFLAGS".to_owned(), format!("-Dzookeeper.leaderServes={value}"))];
        let loaded = embedded(Path::new("data"), &flags).expect("accepted");
        let is_told = told(&loaded).iter().any(|text| text.contains("neither yes nor no"));
        assert_eq!((loaded.config.ensemble.leader_serves, is_told), (serves, has_notice), "{value}");
    }
}

#[test]
fn standalone_enabled_is_ignored_as_a_jvm_flag() {
    let flags = [("JVMFLAGS".to_owned(), "-Dzookeeper.standaloneEnabled=false".to_owned())];
    assert!(from_arguments(&["2181".to_owned(), "/d".to_owned()], &flags).is_ok());
}

#[test]
fn an_invalid_or_ineffective_setting_gets_a_remark() {
    assert_eq!(remark("snapCount", "1000"), None);
    assert!(remark("quorum.auth.serverRequireSasl", "yes").is_some_and(|text| text.contains("must be true or false")));
    assert!(remark("nio.numWorkerThreads", "3").is_some_and(|text| text.contains("has no effect")));
}

#[test]
fn jute_maxbuffer_in_the_file_gets_a_notice() {
    let notices = |loaded: Loaded| loaded.notices.iter().map(ToString::to_string).collect::<Vec<_>>();
    let of_file = notices(with("jute.maxbuffer=4194304").expect("a limit"));
    assert!(matches!(&of_file[..], [one] if one.starts_with("zoo.cfg:3: jute.maxbuffer: applies only")), "{of_file:?}");
    let flags = [("JVMFLAGS".to_owned(), "-Djute.maxbuffer=4194304".to_owned())];
    let of_flag = parse(b"dataDir=/d\nclientPort=2181\n", Path::new("zoo.cfg"), &flags).expect("a limit");
    assert_eq!((of_flag.config.limits.jute_max_buffer_bytes, notices(of_flag)), (4_194_304, vec![]));
}

#[test]
fn an_address_to_bind_to_may_have_brackets() {
    for (text, expected) in [("[::1]", "::1"), ("::1", "::1"), ("localhost", "localhost")] {
        let loaded = with(&format!("clientPortAddress={text}")).expect("a name or an address");
        assert_eq!(loaded.config.network.client_port_address.as_deref(), Some(expected));
    }
}

#[test]
fn a_sample_file_loads() {
    let loaded = parsed(
        "tickTime=2000\ninitLimit=10\nsyncLimit=5\ndataDir=/var/lib/zookeeper\nclientPort=2181\nmaxClientCnxns=0\n\
        autopurge.purgeInterval=24\n4lw.commands.whitelist=srvr, mntr,ruok\nsnapCount=1000\nadmin.enableServer=true\n",
    )
    .expect("a common file");
    let config = &loaded.config;
    assert_eq!((config.session.tick_time_ms, config.network.client_port, config.storage.snap_count), (2000, 2181, Some(1000)));
    assert_eq!(config.storage.data_log_dir, config.storage.data_dir);
    assert_eq!((config.network.max_client_cnxns, config.storage.autopurge_purge_interval_hours), (None, Some(24)));
    assert_eq!(config.admin.four_letter_whitelist, "srvr, mntr,ruok");
}

/// Uses the keys that kazoo's test harness sets on every server.
#[test]
fn tls_and_sasl_keys_take_effect() {
    let loaded = with("secureClientPort=2281\nserverCnxnFactory=org.apache.zookeeper.server.NettyServerCnxnFactory\n\
        ssl.keyStore.location=/k.jks\nssl.keyStore.password=x\nauthProvider.1=org.apache.zookeeper.server.auth.SASLAuthenticationProvider\n")
        .expect("accepted");
    assert_eq!((loaded.notices.len(), loaded.config.tls.secure_client_port, loaded.config.sasl.has_scheme), (1, Some(2281), true));
    assert!(loaded.notices.iter().all(|notice| !notice.text.contains('x') || notice.key != "ssl.keyStore.password"));
}

#[test]
fn a_key_without_effect_says_so() {
    for line in [
        "flushDelay=5",
        "maxBatchSize=9",
        "request_throttle_stall_time=7",
        "throttledOpWaitTime=1",
        "multiAddress.reachabilityCheckEnabled=true",
    ] {
        let notices = with(line).expect("accepted").notices;
        assert!(notices.len() == 1 && notices[0].text.starts_with("has no effect here: "), "{line}: {notices:?}");
    }
}

#[test]
fn the_ensemble_scheme_is_configured_by_its_provider() {
    let provider = "authProvider.1=org.apache.zookeeper.server.auth.EnsembleAuthenticationProvider\nensembleAuthName=foo, bar\n";
    let loaded = with(provider).expect("accepted");
    assert!(loaded.config.auth.ensemble_scheme && loaded.notices.is_empty());
    assert_eq!(loaded.config.auth.ensemble_names, Some(["foo", "bar"].map(str::to_owned).into()));
}

#[test]
fn a_security_feature_that_cannot_be_enabled_prevents_startup() {
    for line in [
        "sslQuorum=true",
        "sessionRequireClientSASLAuth=true",
        "quorum.auth.serverRequireSasl=true",
        "quorum.auth.learnerRequireSasl=true",
        "sslQuorum=yes",
        "quorum.auth.serverRequireSasl=1",
        "enforce.auth.enabled=true\nenforce.auth.schemes=sasl",
        "enforce.auth.enabled=true",
        "enforce.auth.enabled=true\nenforce.auth.schemes=nix",
    ] {
        assert!(with(line).is_err(), "{line}");
    }
    assert!(parsed("dataDir=/d\nsecureClientPort=2281\n").is_err());
    let optional = with("quorum.auth.enableSasl=true\nquorum.auth.serverRequireSasl=false\nsslQuorum=False").expect("nothing is demanded");
    assert!(matches!(&optional.notices[..], [one] if one.key == "quorum.auth.enableSasl"), "{:?}", optional.notices);
    let enforced = with("enforce.auth.enabled=true\nenforce.auth.schemes=digest, ip").expect("both are served");
    assert_eq!(enforced.config.auth.enforce_schemes.map(|schemes| schemes.len()), Some(2));
}

#[test]
fn authentication_disabled_by_a_malformed_value_gets_a_warning() {
    for key in ["sessionRequireClientSASLAuth", "quorum.auth.enableSasl", "enforce.auth.enabled"] {
        let is_warned_of = |value| {
            let loaded = with(&format!("java.security.auth.login.config=/j\nenforce.auth.schemes=sasl\n{key}={value}")).expect("loads");
            loaded.notices.iter().any(|notice| notice.key == key && notice.level == Level::Warn)
        };
        assert_eq!(["yes", "true # since May", "True", "false"].map(is_warned_of), [true, true, false, false], "{key}");
    }
}

#[test]
fn bad_lines_are_named_with_file_line_key_and_reason() {
    assert_eq!(refusal("tickTime=0"), "zoo.cfg:3: tickTime=0: must be between 1 and 2147483647");
    assert!(refusal("standaloneEnabled=maybe").contains("must be true or false"));
    assert!(refusal("minSessionTimeout=9\nmaxSessionTimeout=8").contains("above"));
    assert!(refusal("standaloneEnabled=false").contains("at least one participant"));
    assert!(parsed("clientPort=1").expect_err("no dataDir").to_string().contains("dataDir"));
}

#[test]
fn a_single_voter_with_observers_requires_standalone_disabled() {
    let lines = "initLimit=5\nsyncLimit=2\nserver.1=a:1:2\nserver.2=b:1:2:observer";
    assert!(refusal(lines).contains("observers without a quorum"));
    assert!(refusal(&format!("{lines}\nstandaloneEnabled=false")).contains("myid"), "the next thing that is missing");
}

#[test]
fn a_member_of_an_ensemble_needs_its_limits_and_its_id() {
    assert!(!with("server.1=a:1:2").expect("standalone").config.ensemble.is_member);
    let dir = tempfile::tempdir().expect("a directory");
    let member = |more: &str| {
        let text = format!("dataDir={}\nserver.1=a:1:2\nserver.2=b:1:2;2190\nserver.3=c:1:2\n{more}", dir.path().display());
        parsed(&text).map(|loaded| loaded.config).map_err(|error| error.to_string())
    };
    let limits = "initLimit=10\nsyncLimit=5\n";
    assert!(member(limits).expect_err("no myid").contains("myid"));
    fs::write(dir.path().join("myid"), "2\n").expect("writable");
    let config = member(limits).expect("a member");
    assert!(config.ensemble.is_member && config.ensemble.server_id == 2);
    assert_eq!(config.network.client_port, 2190, "its own line names it");
    assert!(member("initLimit=10\n").expect_err("no syncLimit").contains("syncLimit"));
    assert!(member(&format!("{limits}clientPort=2181")).expect_err("two client ports").contains("2190"));
    fs::write(dir.path().join("myid"), "9\n").expect("writable");
    assert!(member(limits).expect_err("an id without a line").contains("server.9"));
}

#[test]
fn members_can_be_listed_in_a_dynamic_file() {
    let dir = tempfile::tempdir().expect("a directory");
    let file = dir.path().join("zoo.cfg.dynamic");
    fs::write(dir.path().join("myid"), "1\n").expect("writable");
    fs::write(&file, "server.1=a:1:2;2191\nserver.2=b:1:2\nserver.3=c:1:2:observer\n").expect("writable");
    let text = format!("dataDir={}\ninitLimit=5\nsyncLimit=2\ndynamicConfigFile={}\n", dir.path().display(), file.display());
    let config = parsed(&text).expect("accepted").config;
    assert_eq!((config.ensemble.members.servers.len(), config.network.client_port), (3, 2191));
    let both = parsed(&format!("{text}server.4=d:1:2\n")).expect_err("two lists").to_string();
    assert!(both.contains("server.4=d:1:2: must be in the file"), "{both}");
    fs::write(&file, "server.1=a:1:2\nclientPort=2181\n").expect("writable");
    assert!(parsed(&text).expect_err("no member line").to_string().contains("dynamic"));
    fs::remove_file(&file).expect("it is there");
    assert!(parsed(&text).expect_err("no file").to_string().contains("cannot be read"));
}

#[test]
fn a_data_directory_keeps_the_bytes_that_java_keeps() {
    for name in ["/données-là", "/Å", "/данных", "/pasted\u{a0}"] {
        let loaded = parsed(&format!("dataDir= {name} \t\nclientPort=2181\n")).expect("a path");
        let as_java_reads_it: String = name.bytes().map(char::from).collect();
        assert_eq!(loaded.config.storage.data_dir, Path::new(&as_java_reads_it));
    }
}

/// Creates a data directory with this `myid`. Also returns a member's configuration, without the `server.N` lines.
fn member_dir(id: &str) -> (tempfile::TempDir, String) {
    let dir = tempfile::tempdir().expect("a directory");
    fs::write(dir.path().join("myid"), id).expect("writable");
    let lines = format!("dataDir={}\ninitLimit=5\nsyncLimit=2\n", dir.path().display());
    (dir, lines)
}

fn told(loaded: &Loaded) -> Vec<String> {
    loaded.notices.iter().map(ToString::to_string).collect()
}

#[test]
fn jvm_flags_for_file_only_keys_have_no_effect() {
    let flags = "-Dzookeeper.autopurge.purgeInterval=1 -Dzookeeper.maxClientCnxns=1 -Dzookeeper.server.1=a:1:2 -Dzookeeper.snapCount=9";
    let environment = [("SERVER_JVMFLAGS".to_owned(), flags.to_owned())];
    let loaded = parse(b"dataDir=/d\nclientPort=1\n", Path::new("zoo.cfg"), &environment).expect("accepted");
    let storage = &loaded.config.storage;
    assert_eq!((storage.autopurge_purge_interval_hours, storage.snap_count), (None, Some(9)));
    assert_eq!((loaded.config.network.max_client_cnxns, loaded.config.ensemble.members.servers.len()), (Some(60), 0));
    assert!(matches!(&told(&loaded)[..], [one] if one.contains("SERVER_JVMFLAGS: ") && one.contains("have no effect")));
}

#[test]
fn a_jvm_flag_overrides_a_line_that_zookeeper_ignores() {
    let environment = [("JAVA_TOOL_OPTIONS".to_owned(), "-Djute.maxbuffer=5000 -Dzookeeper.snapCount=9".to_owned())];
    let text = b"dataDir=/d\nclientPort=1\njute.maxbuffer=6000\nsnapCount=7\n";
    let loaded = parse(text, Path::new("zoo.cfg"), &environment).expect("accepted");
    assert_eq!((loaded.config.limits.jute_max_buffer_bytes, loaded.config.storage.snap_count), (5000, Some(7)));
    assert!(matches!(&told(&loaded)[..], [one] if one.starts_with("zoo.cfg:3: jute.maxbuffer: the JVM flag in JAVA_TOOL_OPTIONS takes")));
}

#[test]
fn a_file_with_a_byte_order_mark_or_in_utf_16_is_read() {
    let text = "\u{feff}tickTime=2500\r\ndataDir=/d\r\nclientPort=2181\r\n";
    let units: Vec<u16> = text.encode_utf16().collect();
    let little: Vec<u8> = units.iter().flat_map(|unit| unit.to_le_bytes()).collect();
    let big: Vec<u8> = units.iter().flat_map(|unit| unit.to_be_bytes()).collect();
    for bytes in [text.as_bytes(), &little, &big] {
        let loaded = parse(bytes, Path::new("zoo.cfg"), &[]).expect("accepted");
        assert_eq!((loaded.config.session.tick_time_ms, told(&loaded)), (2500, vec![]));
    }
    let (dir, lines) = member_dir("\u{feff}1\r\n");
    let dynamic = dir.path().join("dynamic");
    fs::write(&dynamic, "\u{feff}server.1=a:1:2;3\nserver.2=b:1:2\nserver.3=c:1:2\n").expect("writable");
    let loaded = parsed(&format!("{lines}dynamicConfigFile={}\n", dynamic.display())).expect("accepted");
    assert_eq!((loaded.config.ensemble.members.servers.len(), loaded.config.ensemble.server_id), (3, 1));
}

#[test]
fn all_problems_are_reported_in_line_order() {
    let text = "tickTime=2s\nmaxClientCnxns=1,000\nstandaloneEnabled=yes\njaasLoginRenew=3600000\nClientPort=2181;\n\
                autopurge.purgeInterval=1x\ndataDir=\"C:\\zk\"\nminSessionTimeout=9000\n";
    let lines: Vec<String> = parsed(text).expect_err("refused").to_string().lines().map(str::to_owned).collect();
    let expected = [
        "zoo.cfg:1: tickTime=2s: is not a whole number",
        "zoo.cfg:2: maxClientCnxns=1,000: is not a whole number",
        "zoo.cfg:3: standaloneEnabled=yes: must be true or false",
        "zoo.cfg:4: jaasLoginRenew: has no effect",
        "zoo.cfg:5: ClientPort: is an unknown key, so it has no effect; did you mean clientPort?",
        "zoo.cfg:6: autopurge.purgeInterval=1x: must be a number of hours, or a time with its unit",
        "zoo.cfg:7: dataDir is ",
    ];
    assert_eq!(lines.len(), expected.len(), "{lines:#?}");
    for (line, expected) in lines.iter().zip(expected) {
        assert!(line.starts_with(expected), "{line}");
    }
}

#[test]
fn a_trailing_backslash_in_a_path_is_reported() {
    let error = parsed("dataDir=C:\\zk\\\nclientPort=2181\n").expect_err("no client port").to_string();
    assert!(error.starts_with("zoo.cfg:1: dataDir: the backslash at the end of the line makes the next one a part"), "{error}");
    let secret = parsed("dataDir=/d\nclientPort=\\\nssl.keyStore.password=hidden\n").expect_err("no port").to_string();
    assert!(!secret.contains("hidden"), "{secret}");
    let password = parsed("dataDir=/d\nclientPort=1\nsslQuorum=ssl.quorum.keyStore.password:hidden\n").expect_err("no word").to_string();
    assert!(!password.contains("hidden"), "{password}");
}

#[test]
fn an_invisible_character_is_reported() {
    let loaded = with("4lw.commands.whitelist=srvr,\u{a0}mntr\nx509\u{a0}=1").expect("accepted");
    assert!(told(&loaded)[0].starts_with("zoo.cfg:3: 4lw.commands.whitelist: an invisible character"));
}

#[test]
fn the_last_value_of_a_duplicate_key_wins() {
    let loaded = with("tickTime=1000\nsnapCount=5\ntickTime=2000").expect("accepted");
    assert_eq!(loaded.config.session.tick_time_ms, 2000);
    assert_eq!(told(&loaded), ["zoo.cfg:5: tickTime: is also set in line 3; the last value is used, as in ZooKeeper"]);
}

#[test]
fn the_server_line_says_whether_a_member_votes() {
    let (_dir, lines) = member_dir("3");
    let servers = "clientPort=1\nserver.1=a:1:2;\nserver.2=b:1:2\nserver.3=c:1:2";
    let remarks = |more: &str| {
        let loaded = parsed(&format!("{lines}{servers}{more}\n")).expect("accepted");
        told(&loaded).into_iter().filter(|notice| notice.contains("peerType")).count()
    };
    assert_eq!((remarks("\npeerType=observer"), remarks("\npeerType=Participant"), remarks("")), (1, 0, 0));
    assert_eq!((remarks(":observer\npeerType=observer"), remarks(":observer\npeerType=participant")), (0, 1));
}

#[test]
fn a_disabled_feature_gets_no_notice() {
    for (text, count) in [
        ("admin.enableServer=false\nadmin.serverPort=9090", 0),
        ("jaasLoginRenew=3600000", 1),
        ("audit.enable=false\nfips-mode=false\njaasLoginRenew=false", 0),
    ] {
        let notices = with(text).expect("accepted").notices;
        assert_eq!(notices.iter().filter(|notice| notice.level > Level::Debug).count(), count, "{text}");
    }
    for key in ["jaasLoginRenew=3600000", "requireClientAuthScheme=sasl"] {
        assert!(told(&with(key).expect("accepted"))[0].contains("has no effect"));
    }
}

#[test]
fn a_member_needs_no_client_port() {
    let (_dir, lines) = member_dir("1");
    let servers = "server.1=a:1:2\nserver.2=b:1:2\nserver.3=c:1:2\n";
    let loaded = parsed(&format!("{lines}{servers}")).expect("accepted");
    assert!(!loaded.config.network.has_client_port && told(&loaded)[0].contains("serves no client"));
    assert!(parsed(&format!("{lines}{servers}secureClientPort=2281\n")).is_err(), "its clients would find it closed");
    assert!(parsed(&format!("{lines}{servers}clientPort=0\n")).expect("any port").config.network.has_client_port);
}

#[test]
fn a_members_server_line_may_set_the_secure_port() {
    let (_dir, lines) = member_dir("1");
    let with_end = |end: &str, more: &str| {
        let text = format!("{lines}server.1=a:1:2{end}\nserver.2=b:1:2;;9\nserver.3=c:1:2\n{more}");
        parsed(&text).map(|loaded| loaded.config).map_err(|error| error.to_string())
    };
    let store = "ssl.keyStore.location=/k\n";
    let both = with_end(";2181;h:2281", store).expect("accepted");
    assert_eq!((both.network.client_port, both.tls.secure_client_port), (2181, Some(2281)));
    assert_eq!(both.tls.secure_client_port_address.as_deref(), Some("h"));
    let only = with_end(";;2281", &format!("{store}enforce.auth.enabled=true\nenforce.auth.schemes=x509")).expect("accepted");
    assert!(!only.network.has_client_port && only.tls.serves_clients());
    let fixed = with_end(";2181", &format!("{store}secureClientPort=2281")).expect("accepted");
    assert!(!fixed.ensemble.members.text(0).contains("2281"), "a port of the static file is not told to other members");
    for (more, part) in [(format!("{store}secureClientPort=2282"), "differs"), (format!("{store}ssl.ocsp=true"), "OCSP")] {
        assert!(with_end(";2181;2281", &more).is_err_and(|error| error.contains(part)), "{more}");
    }
    assert!(with_end(";;2281", "").is_err_and(|error| error.contains("ssl.keyStore.location")));
    let later = |more: &str| with_end(";2181", &format!("{store}{more}")).expect("accepted").tls.may_serve_clients_later;
    assert_eq!(["reconfigEnabled=true", "", "reconfigEnabled=true\nssl.ocsp=true"].map(later), [true, false, false]);
}

#[test]
fn the_purge_interval_may_have_a_unit() {
    let ms = |value: &str| {
        let loaded = with(&format!("autopurge.purgeInterval={value}")).ok()?;
        Some(loaded.config.storage.purge_interval().map_or(0, |interval| interval.as_millis()))
    };
    for value in ["24", "+24", "1d", "1D", "24h", "1440m", "86400s", "86400000ms", "86400000MS"] {
        assert_eq!(ms(value), Some(86_400_000), "{value}");
    }
    assert_eq!(["0", "-1", "0s", "-5m"].map(ms), [Some(0); 4]);
    assert_eq!(["", "h", "1x", "1.5", "--1h", "99999999999"].map(ms), [None; 6]);
}

#[test]
fn ids_that_look_like_ttls_are_refused() {
    let (_dir, lines) = member_dir("1");
    let with_id = |id: u32, more: &str| {
        let text = format!("{lines}clientPort=1\nserver.1=a:1:2\nserver.2=b:1:2\nserver.{id}=c:1:2\n{more}");
        parsed(&text).map(|_| ()).map_err(|error| error.to_string())
    };
    let (ttl, old) = ("extendedTypesEnabled=true\n", "extendedTypesEnabled=true\nemulate353TTLNodes=true\n");
    assert!(with_id(255, "").is_ok() && with_id(254, ttl).is_ok() && with_id(127, old).is_ok());
    let error = with_id(255, ttl).expect_err("refused");
    assert!(error.contains("zoo.cfg:7: server.255: extendedTypesEnabled=true allows no server id above 254"), "{error}");
    assert!(with_id(128, old).is_err_and(|error| error.contains("emulate353TTLNodes=true")));
}

#[test]
fn peer_connection_keys_are_parsed() {
    let config = with(
        "server.1=a:1:2|b:3:4\nmultiAddress.enabled=true\ninitLimit=10\nsyncLimit=5\nquorumListenOnAllIPs=true\n\
        cnxTimeout=100\nquorumCnxnTimeoutMs=-1\nelectionPortBindRetry=0\nleaderConnectDelayDuringRetryMs=7\ntcpKeepAlive=true\n\
        connectToLearnerMasterLimit=0\nobserverMasterPort=2191\nobserverMaster.sizeLimit=9\nobserver.reconnectDelayMs=3\n\
        jute.maxbuffer=5000\njute.maxbuffer.extrasize=10\n",
    )
    .expect("accepted")
    .config;
    assert_eq!((config.ensemble.init_limit_ticks, config.ensemble.sync_limit_ticks), (10, 5));
    assert_eq!(config.ensemble.members.servers.len(), 1);
    let peers = PeerLinkSettings {
        listens_on_all_ips: true,
        multi_address_enabled: true,
        connect_timeout_ms: 100,
        handshake_timeout_ms: None,
        connect_to_leader_limit_ticks: None,
        leader_connect_pause_ms: 7,
        election_port_bind_attempts: 0,
        tcp_keep_alive: true,
        observer_master_port: Some(2191),
        observer_queue_bytes_max: 9,
    };
    assert_eq!((config.peers, config.ensemble.observer_reconnect_delay_max_ms), (peers, 3));
    assert_eq!(with("observerMasterPort=-1").expect("off").config.peers.observer_master_port, None);
    assert_eq!(config.limits.record_bytes_max(), 5000 + 1024);
    assert_eq!(with("").expect("accepted").config.limits.record_bytes_max(), 2 * 0xf_ffff);
    assert!(with("quorumListenOnAllIPs=yes").is_err() && with("initLimit=-1").is_err());
    assert!(with("observerMasterPort=65536").is_err() && with("observerMasterPort=x").is_err());
}

#[test]
fn local_session_keys_are_parsed() {
    let local = |text: &str| {
        let loaded = with(text).expect("accepted");
        assert!(loaded.notices.is_empty(), "{text}: {:?}", loaded.notices);
        (loaded.config.ensemble.local_sessions_enabled, loaded.config.ensemble.local_sessions_upgrading_enabled)
    };
    assert_eq!(local(""), (false, false));
    assert_eq!(local("localSessionsEnabled=true"), (true, false));
    assert_eq!(local("localSessionsEnabled=TRUE\nlocalSessionsUpgradingEnabled=true"), (true, true));
    assert!(with("localSessionsEnabled=yes").is_err() && with("localSessionsUpgradingEnabled=1").is_err());
}

#[test]
fn jvm_flags_apply_unless_the_file_overrides_them() {
    let environment =
        [("JVMFLAGS".to_owned(), "-Dzookeeper.snapCount=50 -Djute.maxbuffer=4096 -Dzookeeper.extendedTypesEnabled=true".to_owned())];
    let text = b"dataDir=/d\nclientPort=1\nsnapCount=70\n";
    let config = parse(text, Path::new("zoo.cfg"), &environment).expect("accepted").config;
    assert_eq!((config.storage.snap_count, config.limits.jute_max_buffer_bytes), (Some(70), 4096));
    assert!(config.tree.extended_types_enabled);
}

#[test]
fn arguments_can_replace_the_configuration_file() {
    let arguments = ["2182", "/d", "500"].map(str::to_owned);
    let config = from_arguments(&arguments, &[]).expect("accepted").config;
    assert_eq!((config.network.client_port, config.session.tick_time_ms, config.network.max_client_cnxns), (2182, 500, None));
    assert!(from_arguments(&["x".to_owned(), "/d".to_owned()], &[]).is_err());
    assert!(from_arguments(&["1", "/d", "1", "1", "1"].map(str::to_owned), &[]).is_err());
}

/// The input comes from a linear congruential generator with a fixed seed.
#[test]
fn random_bytes_never_panic() {
    let mut state = 7_u64;
    for _ in 0..2000 {
        let text: Vec<u8> = (0..60)
            .map(|_| {
                state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
                b"\\u=:# \n.aserv1group".get((state >> 33) as usize % 24).copied().unwrap_or((state >> 40) as u8)
            })
            .collect();
        let _ = parse(&text, Path::new("zoo.cfg"), &[]);
    }
}

#[cfg(debug_assertions)]
#[test]
#[should_panic(expected = "has no row")]
fn reading_a_key_that_is_not_in_the_table_panics() {
    Seen::default().get("paddock.withoutRow");
}

#[test]
fn a_store_without_a_location_and_a_limit_with_a_unit_get_a_warning() {
    let notices = |lines| told(&with(lines).expect("valid")).join("\n");
    assert!(notices("ssl.server.trustStore.password=x").ends_with("has no effect without ssl.server.trustStore.location"));
    assert_eq!(notices("ssl.server.trustStore.password=x\nssl.server.trustStore.location=/t"), "");
    assert!(notices("multiRead.maxResponseBytes=64MiB").ends_with("which is no limit"));
}
