//! Tests that realistic container definitions yield the same settings as with the original images' scripts.

use std::fs;
use std::path::Path;

use tempfile::TempDir;

use crate::container::Container;
use crate::plan::{Plan, Request};
use crate::style::Style;
use crate::{Stop, files};

const BITNAMI_DATA: &str = "bitnami/zookeeper/data/version-2/snapshot.0";
const CONFLUENT_DATA: &str = "var/lib/zookeeper/data/version-2/snapshot.0";
const OFFICIAL_DATA: &str = "data/version-2/snapshot.0";
const LOGIN: &str = "ZOO_ENABLE_AUTH=yes|ZOO_SERVER_USERS=kafka,nifi|ZOO_SERVER_PASSWORDS=one;two";

/// A simulated container in a temporary directory. Variables are separated by `|`. A file is `NAME` or `NAME=TEXT`, and a volume `NAME/`.
struct Scene {
    root: TempDir,
    container: Container,
}

impl Scene {
    fn new(variables: &str, files: &[&str]) -> Self {
        let root = TempDir::new().expect("a folder");
        let mut volumes = Vec::new();
        for file in files {
            let (name, text) = file.split_once('=').unwrap_or((file, ""));
            let path = root.path().join(name);
            if name.ends_with('/') {
                volumes.push(path);
            } else {
                fs::create_dir_all(path.parent().expect("a folder")).expect("writable");
                fs::write(path, text).expect("writable");
            }
        }
        let of_image = include_str!("../../../docker/Dockerfile").lines().filter_map(|line| line.strip_prefix("ENV "));
        let variables = variables.replace("ROOT/", &format!("{}/", root.path().display()));
        let all = of_image.flat_map(|line| line.split(' ')).filter(|word| !word.starts_with("ZOOCFGDIR")).chain(variables.split('|'));
        let pairs = all.filter_map(|word| word.split_once('=')).map(|(name, value)| (name.to_owned(), value.to_owned()));
        let container = Container::new(pairs, root.path().to_owned(), volumes);
        Self { root, container }
    }

    fn plan(&self) -> Result<Plan, Stop> {
        let plan = Plan::new(&self.container, &Request { is_server: true, ..Request::default() })?;
        plan.check(&self.container).map(|()| plan)
    }

    fn lines(&self) -> Vec<String> {
        let root = self.root.path().display().to_string();
        self.plan().expect("it starts").translation.lines.iter().map(|line| line.replace(&root, "")).collect()
    }

    fn has(&self, wanted: &[&str]) {
        let lines = self.lines();
        assert!(wanted.iter().all(|line| lines.iter().any(|own| own == line)), "{wanted:?} in {lines:#?}");
    }
}

#[test]
fn the_style_is_detected_despite_stray_variables() {
    use Style::{Bitnami, Confluent, Official};
    let cases: [(Style, &str, &[&str]); 21] = [
        (Official, "", &[]),
        (Official, "ZOO_TICK_TIME=500", &[]),
        (Official, "ZOOKEEPER_CLIENT_PORT=tcp://10.0.0.1:2181", &[]),
        (Official, "ZOOKEEPER_CLIENT_PORT=2181|ZOOKEEPER_TICK_TIME=2000|ZOO_4LW_COMMANDS_WHITELIST=*", &[]),
        (Official, "ALLOW_ANONYMOUS_LOGIN=yes|ZOO_MY_ID=1", &[]),
        (Official, "ALLOW_ANONYMOUS_LOGIN=yes|ZOO_SERVER_ID=1|ZOO_ENABLE_AUTH=no", &[OFFICIAL_DATA]),
        (Official, "ZOOKEEPER_CLIENT_PORT=2181", &["data/"]),
        (Official, "ZOOKEEPER_SERVER_ID=2", &["var/lib/zookeeper/data/"]),
        (Official, "ZOO_DATA_DIR=/bitnami/zookeeper/data|ZOO_MY_ID=2", &[BITNAMI_DATA]),
        (Official, "PADDOCK_IMAGE_STYLE=official|ZOO_ENABLE_AUTH=yes", &[BITNAMI_DATA]),
        (Bitnami, "ALLOW_ANONYMOUS_LOGIN=yes", &[]),
        (Bitnami, "ALLOW_ANONYMOUS_LOGIN=yes|ZOOKEEPER_CLIENT_PORT=2181", &[]),
        (Bitnami, "ALLOW_ANONYMOUS_LOGIN=yes|ZOO_4LW_COMMANDS_WHITELIST=*", &[]),
        (Bitnami, "ZOO_SERVERS=0.0.0.0:2888:3888", &[]),
        (Bitnami, "ZOO_MY_ID=1", &["bitnami/"]),
        (Bitnami, "ZOOKEEPER_CLIENT_PORT=32181", &[BITNAMI_DATA]),
        (Bitnami, "ZOO_MY_ID=2|ZOO_SERVERS=a:2888:3888,b:2888:3888", &[]),
        (Bitnami, "", &["opt/bitnami/zookeeper/conf/zoo.cfg=clientPort=2181"]),
        (Confluent, "ZOOKEEPER_CLIENT_PORT=2181", &[]),
        (Confluent, "ZOOKEEPER_CLIENT_PORT=32181|ALLOW_ANONYMOUS_LOGIN=yes", &[]),
        (Confluent, "ZOOKEEPER_CLIENT_PORT=2181|ZOO_MY_ID=1|ZOO_SERVERS=server.1=zoo1:2888:3888", &[CONFLUENT_DATA]),
    ];
    for (style, variables, files) in cases {
        assert_eq!(Scene::new(variables, files).plan().map(|plan| plan.style).map_err(|stop| stop.why), Ok(style), "{variables} {files:?}");
    }
}

#[test]
fn unsatisfiable_settings_prevent_startup() {
    let mounted = "opt/bitnami/zookeeper/conf/zoo.cfg=clientPort=2181";
    let cases: [(&str, &[&str], u8, &str); 19] = [
        ("ZOOKEEPER_CLIENT_PORT=2181|ZOOKEEPER_SERVERS=a:1:2;b:1:2", &[], 2, "needs ZOOKEEPER_SERVER_ID"),
        ("ZOOKEEPER_SERVERS=a:1:2;b:1:2", &[], 2, "set ZOOKEEPER_CLIENT_PORT"),
        ("ZOOKEEPER_SERVERS=a:1:2;b:1:2", &[OFFICIAL_DATA], 2, "ZOOKEEPER_SERVERS asks for an ensemble"),
        ("ZOOKEEPER_SECURE_CLIENT_PORT=2182", &["data/"], 2, "asks for TLS for clients"),
        ("ZOOKEEPER_CLIENT_PORT=2181", &["etc/confluent/docker/zookeeper.properties.template=a={{env['A']}}"], 2, "Jinja"),
        (LOGIN, &[OFFICIAL_DATA], 2, "ZOO_ENABLE_AUTH asks for client authentication"),
        (LOGIN, &[mounted], 2, "zoo.cfg overrides the variables"),
        ("ZOO_SERVERS=a:1:2 b:1:2", &[mounted], 2, "asks for an ensemble"),
        ("ZOO_ENABLE_AUTH=yes", &[], 2, "needs users in ZOO_SERVER_USERS"),
        ("ZOO_ENABLE_AUTH=\"yes\"", &[], 2, "must be yes or no"),
        ("ZOO_ENABLE_AUTH=yes|ZOO_SERVER_USERS=a|ZOO_SERVER_PASSWORDS=two words", &[], 2, "there are 1 and 2"),
        ("ZOO_ENABLE_AUTH_FILE=ROOT/missing", &[], 2, "which ZOO_ENABLE_AUTH_FILE names"),
        ("ALLOW_ANONYMOUS_LOGIN=no", &[], 2, "needs ZOO_ENABLE_AUTH=yes"),
        ("ZOO_TLS_QUORUM_ENABLE=true", &[], 2, "needs ZOO_TLS_QUORUM_KEYSTORE_FILE"),
        ("ZOO_SERVERS=a:2888:3888::1,b:2888:3888", &[], 2, "must be like HOST:2888:3888::ID"),
        ("PADDOCK_IMAGE_STYLE=apache", &[], 2, "must be official, bitnami or confluent"),
        ("", &[OFFICIAL_DATA, BITNAMI_DATA], 3, "can use only one"),
        ("", &["conf/zoo.cfg=clientPort=2181", CONFLUENT_DATA], 3, "contains data from Confluent's image"),
        ("ZOO_SERVER_ID=1", &["bitnami/zookeeper/version-2/snapshot.0"], 3, "found nearby"),
    ];
    for (variables, files, code, text) in cases {
        let stop = Scene::new(variables, files).plan().err().unwrap_or_else(|| panic!("{variables} {files:?} starts"));
        assert!(stop.code == code && stop.why.contains(text), "{variables} {files:?}: {stop:?}");
    }
}

/// A missing `/conf` stands for a read-only one, because root can write to any directory.
#[test]
fn config_names_the_file_that_the_server_reads() {
    for (present, expected) in [("data/other", "data/conf/zoo.cfg"), ("conf/other", "conf/zoo.cfg")] {
        let scene = Scene::new("", &[present]);
        let plan = scene.plan().expect("it starts");
        let text = crate::show::describe(&scene.container, &plan);
        let file = scene.root.path().join(expected);
        assert!(text.contains(&format!("# file: {}\n", file.display())), "{text}");
        assert_eq!(files::configure(&scene.container, &plan, true).map_err(|stop| stop.why), Ok(Some(file)));
    }
}

#[test]
fn a_mounted_file_with_the_requested_features_is_accepted() {
    let files = [
        "opt/bitnami/zookeeper/conf/zoo.cfg=server.1=a:1:2\nserver.2=b:1:2",
        "opt/bitnami/zookeeper/conf/java.env=JVMFLAGS=-Djava.security.auth.login.config=/jaas",
    ];
    let plan = Scene::new(&format!("{LOGIN}|ZOO_SERVERS=a:1:2 b:1:2"), &files).plan().expect("it starts");
    assert!(plan.existing.is_some() && plan.translation.lines.is_empty() && plan.translation.jaas.is_none());
}

#[test]
fn confluent_has_only_the_keys_that_are_set() {
    let scene = Scene::new("ZOOKEEPER_CLIENT_PORT=32181|ZOOKEEPER_DATA_DIR=/x|ZOOKEEPER_SERVICE_HOST=h", &[]);
    assert_eq!(scene.lines(), ["dataDir=/var/lib/zookeeper/data", "dataLogDir=/var/lib/zookeeper/log", "clientPort=32181"]);
    let notes = scene.plan().expect("it starts").notes(&scene.container);
    assert!(notes[0].contains(": ZOOKEEPER_DATA_DIR;"), "{notes:?}");
}

#[test]
fn confluent_ensemble_tls_and_flag_variables_are_translated() {
    let scene = Scene::new(
        "ZOOKEEPER_SECURE_CLIENT_PORT=2182|ZOOKEEPER_SERVER_ID=2|ZOOKEEPER_SERVERS=a:2888:3888;b:2888:3888;c:2888:3888:observer|\
         ZOOKEEPER_SYNC_LIMIT=2|ZOOKEEPER_GROUPS=1:2|ZOOKEEPER_WEIGHTS=1;3|ZOOKEEPER_SSL_KEYSTORE_LOCATION=/k.jks|\
         ZOOKEEPER_SSL_QUORUM=true|\
         ZOOKEEPER_SSL_QUORUM_OCPS=false|ZOOKEEPER_SSL_QUORUM_CIPHER_SUITES=A,B|ZOOKEEPER_LOG4J_ROOT_LOGLEVEL=WARN|ZOO_CFG_EXTRA=a=b|\
         KAFKA_OPTS=-Da=1 -Xss1m|EXTRA_ARGS=-name zookeeper -Db=2|KAFKA_HEAP_OPTS=-Xmx1g -Dc=3",
        &["etc/confluent/docker/zookeeper.properties.template=4lw.commands.whitelist=*\n"],
    );
    scene.has(&["secureClientPort=2182", "initLimit=10", "syncLimit=2", "server.1=a:2888:3888", "server.3=c:2888:3888:observer"]);
    scene.has(&["group.1=1:2", "weight.2=3", "ssl.keyStore.location=/k.jks", "sslQuorum=true", "ssl.quorum.ocsp=false"]);
    scene.has(&["ssl.quorum.ciphersuites=A,B", "4lw.commands.whitelist=*", "a=b"]);
    let plan = scene.plan().expect("it starts");
    assert!(!plan.values.contains_key("clientPort") && plan.replaces_id());
    assert_eq!(plan.translation.exports, [("RUST_LOG", "warn".to_owned()), ("KAFKA_OPTS", "-Dc=3 -Da=1 -Xss1m -Db=2".to_owned())]);
}

#[test]
fn bitnami_has_its_own_defaults() {
    let scene = Scene::new("ALLOW_ANONYMOUS_LOGIN=yes|ZOO_SERVERS=0.0.0.0:2888:3888", &[]);
    scene.has(&["dataDir=/bitnami/zookeeper/data", "clientPort=2181", "initLimit=10", "syncLimit=5", "4lw.commands.whitelist=srvr, mntr"]);
    assert!(!scene.lines().iter().any(|line| line.starts_with("dataLogDir") || line.starts_with("server.")));
    let scene = Scene::new("ZOO_SERVER_ID=1|ZOO_INIT_LIMIT=5|ZOO_SYNC_LIMIT=2|ZOO_DATA_LOG_DIR=/datalog|ZOO_TICK_TIME=", &[]);
    scene.has(&["initLimit=5", "syncLimit=2", "dataLogDir=/datalog", "tickTime=2000"]);
}

#[test]
fn bitnami_server_lists_are_translated() {
    Scene::new("ZOO_PORT_NUMBER=2999|ZOO_SERVERS=a:1:2, b:1:2;c:1:2:observer ", &[])
        .has(&["server.2=b:1:2;2999", "server.3=c:1:2:observer;2999"]);
    Scene::new("ZOO_SERVERS=a:1:2::4 b:1:2:participant::7", &[]).has(&["server.4=a:1:2;2181", "server.7=b:1:2:participant;2181"]);
}

#[test]
fn bitnami_tls_file_and_generic_variables_are_translated() {
    let scene = Scene::new(
        "ZOO_TLS_CLIENT_ENABLE=True|ZOO_TLS_CLIENT_KEYSTORE_FILE=/k|ZOO_TLS_CLIENT_TRUSTSTORE_FILE=/t|ZOO_CFG_ssl_clientAuth=want|\
         ZOO_TLS_CLIENT_KEYSTORE_PASSWORD=old|ZOO_TLS_CLIENT_KEYSTORE_PASSWORD_FILE=ROOT/secret|ZOO_ENABLE_PROMETHEUS_METRICS=1",
        &["secret=a&b $c\n"],
    );
    scene.has(&[
        "clientPort=2181",
        "secureClientPort=3181",
        "ssl.clientAuth=want",
        "ssl.keyStore.password=a&b $c",
        "metricsProvider.httpPort=7000",
    ]);
    assert!(!scene.lines().contains(&"ssl.clientAuth=need".to_owned()));
}

#[test]
fn bitnami_credentials_reach_the_jaas_file_unchanged() {
    let variables = "ZOO_ENABLE_QUORUM_AUTH=yes|ZOO_QUORUM_SERVER_USERS=q|ZOO_QUORUM_SERVER_PASSWORDS=p\"\\n|ZOO_QUORUM_LEARNER_USER=q|\
                     ZOO_QUORUM_LEARNER_PASSWORD=p\"\\n";
    let scene = Scene::new(&format!("{LOGIN}|{variables}"), &[]);
    scene.has(&["quorum.auth.serverRequireSasl=true", "requireClientAuthScheme=sasl"]);
    let plan = scene.plan().expect("it starts");
    assert_eq!(plan.translation.owners, [("kafka".to_owned(), "one".to_owned()), ("nifi".to_owned(), "two".to_owned())]);
    let read = |name: &str| fs::read_to_string(scene.root.path().join(name)).expect("written");
    for _ in 0..2 {
        files::write_with_logins(&scene.root.path().join("zoo.cfg"), &plan.translation).expect("writable");
    }
    assert_eq!(read("java.env").matches("zoo_jaas.conf").count(), 1);
    let jaas = paddock_sasl::Jaas::read(&scene.root.path().join("zoo_jaas.conf"), &Default::default()).expect("valid");
    assert!(["Server", "QuorumServer", "QuorumLearner"].iter().all(|name| jaas.section(name).is_ok()) && jaas.section("Client").is_err());
    assert!(read("zoo_jaas.conf").contains(r#""user_q"="p\"\\n""#));
    assert!(Scene::new(&format!("{LOGIN}|ZOO_SERVER_ID=2"), &[]).plan().expect("it starts").translation.owners.is_empty());
}

#[test]
fn passwords_read_back_from_the_generated_files() {
    const PASSWORD: &str = "\\u00e9\\é${x}${{y}}$\"😀\\";
    let saved = format!("secret=\u{feff}{PASSWORD}\r\n");
    let scene = Scene::new(
        "ZOO_TLS_CLIENT_ENABLE=yes|ZOO_TLS_CLIENT_KEYSTORE_FILE=/k|ZOO_TLS_CLIENT_TRUSTSTORE_FILE=/t|ZOO_ENABLE_AUTH=yes|\
         ZOO_TLS_CLIENT_KEYSTORE_PASSWORD_FILE=ROOT/secret|ZOO_SERVER_USERS=app|ZOO_SERVER_PASSWORDS_FILE=ROOT/secret|\
         ZOO_CLIENT_USER=app|ZOO_CLIENT_PASSWORD_FILE=ROOT/secret",
        &[&saved],
    );
    let plan = scene.plan().expect("it starts");
    assert_eq!(plan.translation.owners, [("app".to_owned(), PASSWORD.to_owned())]);
    let file = scene.root.path().join("zoo.cfg");
    files::write_with_logins(&file, &plan.translation).expect("writable");
    assert_eq!(paddock_config::examine(&file, &[]).expect("readable").values["ssl.keyStore.password"], PASSWORD);
    let jaas = paddock_sasl::Jaas::read(&file.with_file_name("zoo_jaas.conf"), &Default::default()).expect("valid");
    let client = paddock_sasl::Client::of_section(
        jaas.section("Client").expect("there"),
        None,
        paddock_sasl::ServiceName { pattern: String::new(), canonicalizes: false },
    )
    .expect("valid");
    assert_eq!(client.password(), Some(("app", PASSWORD)));
}

#[test]
fn the_official_style_finds_data_in_a_subdirectory() {
    let dirs = |files: &[&str]| {
        let scene = Scene::new("", files);
        let dirs = scene.plan().map(|plan| plan.dirs).map_err(|stop| stop.code);
        let relative = |dir: &Path| dir.strip_prefix(scene.root.path()).expect("below").display().to_string();
        dirs.map(|dirs| format!("{} {}", relative(&dirs.data), relative(&dirs.log)))
    };
    assert_eq!(dirs(&["data/data/version-2/snapshot.0", "data/data/version-2/log.1"]), Ok("data/data data/data".to_owned()));
    assert_eq!(dirs(&["data/data/version-2/snapshot.0", "data/log/version-2/log.1"]), Ok("data/data data/log".to_owned()));
    assert_eq!(dirs(&["data/data/version-2/snapshot.0", "datalog/version-2/log.1"]), Ok("data/data datalog".to_owned()));
    assert_eq!(dirs(&["data/data/version-2/snapshot.0", "data/zookeeper/version-2/snapshot.0"]), Err(3));
}
