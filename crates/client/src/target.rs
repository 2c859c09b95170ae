//! Decides how a command connects: with or without TLS, which names and CAs identify the server, and which credentials it presents.
//!
//! Options and their variables take precedence over client JVM flags, and those over the server's `zoo.cfg`. A command that reads or
//! writes znodes never takes its identity from `zoo.cfg`.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::{OnceLock, mpsc};
use std::thread;
use std::time::{Duration, Instant};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use clap::{Args, Command, FromArgMatches};
use paddock_console as console;
use paddock_properties::flags::client_properties;
use paddock_tls::watcher::{self, StoreNotice};
use paddock_tls::{ClientStores, Options, Store};

use super::admin_server::Address;
use super::connect_args::{ConnectArguments, SessionArguments};
use super::sasl_args::{SaslArguments, missing_jaas};
use super::servers::{self, Host};
use super::session::{self, Session};
use super::tls_args::TlsArguments;
use super::transport::Transport;
use super::words::{self, Answer};

/// The time limit for finding out whether the servers accept the settings in JVM flags.
const TRIAL_LIMIT: Duration = Duration::from_secs(5);
const HOST_NAME_LIMIT: Duration = Duration::from_secs(2);

static OF_PROCESS: OnceLock<LocalServer> = OnceLock::new();
static CREDENTIALS: OnceLock<SessionArguments> = OnceLock::new();

type Properties = BTreeMap<String, String>;

/// What a `zoo.cfg` says about one port of the server on this host.
#[derive(Clone, Debug, Default)]
pub struct LocalServer {
    /// Whether to connect with TLS.
    pub is_tls: bool,
    /// The names that the server's certificate or principal may have, the most likely first. One of them is the address to connect to.
    pub names: Vec<String>,
    /// The name of this machine, whose canonical form is accepted too.
    pub machine: Option<String>,
    /// The stores that can verify the server's certificate, if the user names no CA.
    pub trusted: Vec<Store>,
    /// The server's own TLS settings.
    pub own: Option<Options>,
}

impl LocalServer {
    /// Makes this the server of a command whose crate cannot read `zoo.cfg`, and receives only its address.
    pub fn apply_to_process(self) {
        let _ = OF_PROCESS.set(self);
    }

    fn certificate_names(&self) -> Vec<String> {
        let short = self.machine.clone().filter(|name| !name.contains('.'));
        let canonical = first_answer(short, HOST_NAME_LIMIT, |name| paddock_sasl::canonical_host(&name));
        self.names.iter().cloned().chain(canonical).collect()
    }
}

/// What a command does on a client port.
#[derive(Clone, Copy)]
pub enum Usage<'a> {
    /// Replaces `zkCli.sh`, and so obeys these properties even if the server refuses them. The duration limits a Kerberos login.
    Shell(&'a Properties, Duration),
    /// Reads or writes znodes.
    Znodes,
    /// Opens a session only to call `sync`. It may present the server's certificate, and checks no host name.
    Sync,
    /// Like `Sync`, but sends only four-letter words.
    Words,
}

/// Returns the transport for the client ports `hosts`. `local` describes them if they come from a `zoo.cfg`.
///
/// JVM flags are often set for a whole host and for another port. Outside the shell, flags that do not work are dropped with a warning.
///
/// # Errors
/// When the options conflict, or a file that they name cannot be used.
pub fn transport(connect: &ConnectArguments, hosts: &[Host], local: Option<&LocalServer>, usage: Usage<'_>) -> Result<Transport, String> {
    let local = local.or(OF_PROCESS.get());
    let flags = if let Usage::Shell(properties, _) = usage { properties.clone() } else { client_properties() };
    let mut transport = encryption(connect, hosts, local, usage, &flags)?;
    transport.aliases = local.map(|local| local.names.as_slice().into()).unwrap_or_default();
    if let Some(file) = missing_jaas(&flags).filter(|_| !matches!(usage, Usage::Words)) {
        console::message(format_args!("paddock: warning: ignoring the JAAS file in the JVM flags: {} does not exist", file.display()));
    }
    match usage {
        Usage::Words => Ok(transport),
        Usage::Shell(_, limit) => {
            let (transport, warning) = connect.sasl.add_or_warn(transport, &flags, limit)?;
            warning.into_iter().for_each(console::message);
            Ok(transport)
        }
        Usage::Znodes | Usage::Sync => login(connect, hosts, transport, &flags),
    }
}

fn encryption(
    connect: &ConnectArguments,
    hosts: &[Host],
    local: Option<&LocalServer>,
    usage: Usage<'_>,
    flags: &Properties,
) -> Result<Transport, String> {
    let tls = &connect.tls;
    let is_inherited = !tls.is_on() && tls.is_on_with(flags);
    let (is_forced, uses_flags) = match usage {
        Usage::Shell(..) => (tls.is_on_with(flags), tls.is_on_with(flags)),
        Usage::Words => (false, true),
        Usage::Znodes | Usage::Sync => (false, is_inherited),
    };
    let build = || {
        let mut options = if uses_flags { tls.options(flags) } else { tls.options(&Properties::new()) }?;
        if matches!(usage, Usage::Sync | Usage::Words) {
            let has_stores = options.trust_store.is_some() || tls.tls_cert.is_some();
            if let Some(own) = local.and_then(|local| local.own.clone()).filter(|_| !has_stores) {
                options = Options { trust_store: None, require_crl: false, ..own };
            }
            options.verify_server_name = false;
            return tls_transport(
                &options,
                local.map(|local| LocalServer { trusted: local.trusted.clone(), ..LocalServer::default() }).as_ref(),
            );
        }
        // The server reads JVMFLAGS too, so a key store in it is the server's.
        let is_shared = std::env::var("JVMFLAGS").is_ok_and(|flags| flags.contains("zookeeper.ssl.keyStore.location"));
        if is_shared && is_inherited && matches!(usage, Usage::Znodes) {
            options.key_store = None;
            options.key_file = None;
        }
        tls_transport(&options, local)
    };
    if is_forced || local.map_or(tls.is_on(), |local| local.is_tls) {
        return build();
    } else if !is_inherited || local.is_some() {
        return Ok(Transport::default());
    }
    let secure = build();
    if secure.as_ref().is_ok_and(|secure| any_answers(hosts, secure)) || !any_answers(hosts, &Transport::default()) {
        return secure;
    }
    if !matches!(usage, Usage::Words) && would_expose_password(&from_variables().auth, &connect.sasl, hosts, flags) {
        return Err("the JVM flags set zookeeper.client.secure, but only plaintext works, which would expose your credentials; name the \
                    servers' TLS port, or remove that flag"
            .to_owned());
    }
    console::message(
        "paddock: warning: ignoring zookeeper.client.secure in the JVM flags, because only plaintext works; --tls forbids that",
    );
    Ok(Transport::default())
}

/// Whether a session without TLS would send a password, or a digest from which it can be guessed, to another host.
fn would_expose_password(auth: &[String], sasl: &SaslArguments, hosts: &[Host], flags: &Properties) -> bool {
    let has_sasl_password = || {
        let with_sasl = sasl.add_with(Transport::default(), flags).unwrap_or_default();
        with_sasl.sasl().and_then(paddock_sasl::Client::password).is_some()
    };
    !hosts.iter().all(|host| is_loopback(&host.name)) && (!auth.is_empty() || has_sasl_password())
}

fn tls_transport(options: &Options, local: Option<&LocalServer>) -> Result<Transport, String> {
    let trusted = local.filter(|_| options.trust_store.is_none()).map_or(&[][..], |local| &local.trusted);
    let names = local.map(LocalServer::certificate_names).unwrap_or_default();
    watcher::report_to(|notice| {
        if let StoreNotice::Problem(text) = notice {
            console::message(format_args!("paddock: warning: {text}"));
        }
    });
    // The archiver and `changes` locate their servers again after each failure, which must not depend on half-written files.
    if let Some(stores) = watcher::find(options, trusted, &names) {
        return Ok(Transport { tls: Some(stores), ..Transport::default() });
    }
    ClientStores::load(options, trusted, &names).map(Transport::watching).map_err(|error| error.to_string())
}

fn any_answers(hosts: &[Host], transport: &Transport) -> bool {
    let transport = transport.clone();
    let ask = move |host| (!matches!(words::ask_host(&host, &transport, "srvr"), Answer::None(_))).then_some(());
    first_answer(servers::expand(hosts, Instant::now() + TRIAL_LIMIT).unwrap_or_default(), TRIAL_LIMIT, ask).is_some()
}

/// Adds the SASL credentials. The flags count only if no server refuses the resulting login.
fn login(connect: &ConnectArguments, hosts: &[Host], transport: Transport, flags: &Properties) -> Result<Transport, String> {
    let given = connect.sasl.add_to(transport.clone());
    if !flags.keys().any(|key| ["java.security.", "zookeeper.sasl.", "zookeeper.server."].iter().any(|prefix| key.starts_with(prefix))) {
        return given;
    }
    let why = match connect.sasl.add_with(transport, flags) {
        Ok(inherited) if inherited.sasl().is_none() => return given,
        Ok(inherited) => {
            let deadline = Some(Instant::now() + TRIAL_LIMIT);
            let options = session::Options { deadline, transport: inherited.clone(), ..session::Options::default() };
            match Session::open(hosts, options).and_then(|session| session.close()) {
                Err(error) if error.is_access_denied() => error.to_string(),
                _ => return Ok(Transport { is_sasl_optional: given.is_ok_and(|given| given.sasl().is_none()), ..inherited }),
            }
        }
        Err(why) => why,
    };
    given.inspect(|_| console::message(format_args!("paddock: warning: ignoring the SASL settings in the JVM flags: {why}")))
}

/// Records the credential options of this process's command, which already include their variables.
pub fn set_credentials(session: SessionArguments) {
    let _ = CREDENTIALS.set(session);
}

/// The credentials of [`set_credentials`], or else those in the environment, for code that does not declare these options itself.
#[must_use]
pub fn from_variables() -> SessionArguments {
    if let Some(session) = CREDENTIALS.get() {
        return session.clone();
    }
    let matches = SessionArguments::augment_args(Command::new("paddock")).try_get_matches_from(["paddock"]);
    matches.and_then(|matches| SessionArguments::from_arg_matches(&matches)).unwrap_or_else(|error| {
        let why = error.to_string();
        console::message(format_args!(
            "paddock: warning: ignoring the credentials in variables: {}",
            why.lines().next().unwrap_or_default()
        ));
        SessionArguments::default()
    })
}

/// The session options of a command that does not declare `--auth` itself.
#[must_use]
pub fn session_options(transport: &Transport, deadline: Instant) -> session::Options {
    let auth = from_variables().credentials().unwrap_or_default();
    session::Options { auth, deadline: Some(deadline), transport: transport.clone(), ..session::Options::default() }
}

/// Like [`from_variables`], for a command that has the TLS options.
#[must_use]
pub fn with_variables(tls: &TlsArguments) -> SessionArguments {
    let mut session = from_variables();
    session.connect.tls = tls.clone();
    session
}

/// Returns the AdminServer at `url`, with the user's credentials. The TLS options decide the scheme only if `url` has none.
///
/// # Errors
/// When the URL or the TLS options are invalid.
pub fn admin_server(url: &str, session: &SessionArguments, local: Option<&LocalServer>) -> Result<Address, String> {
    let ConnectArguments { tls, sasl, .. } = &session.connect;
    let flags = client_properties();
    let mut address = Address::without_tls(url)?;
    if url.starts_with("https://") || (tls.is_on() && !url.starts_with("http://")) {
        let inherited = || {
            let mut options = tls.options(&flags).ok().filter(|_| !tls.is_on() && tls.is_on_with(&flags))?;
            // The flags describe the client port. A proxy in front of the AdminServer may have a certificate from a public CA.
            let mut server = local.cloned().unwrap_or_default();
            server.trusted.extend(options.trust_store.take());
            tls_transport(&Options { verify_server_name: true, ..options }, Some(&server)).ok()
        };
        address.transport = inherited().map_or_else(|| tls_transport(&tls.options(&Properties::new())?, local), Ok)?;
    }
    let has_certificate = address.transport.tls.as_ref().is_some_and(|stores| stores.config().client_auth_cert_resolver.has_certs());
    address.logins.extend(has_certificate.then(|| "x509".to_owned()));
    if address.transport.is_tls() || is_loopback(&address.host.name) {
        address.logins.extend(session.auth.iter().filter_map(|auth| Some(format!("digest {}", auth.strip_prefix("digest:")?))));
        let with_sasl = sasl.add_with(Transport::default(), &flags).unwrap_or_default();
        let password = with_sasl.sasl().and_then(paddock_sasl::Client::password);
        address.logins.extend(password.map(|(user, password)| format!("sasl {}", STANDARD.encode(format!("{user}:{password}")))));
    }
    // Try `ip` last, because a report omits the paths that the accepted identity may not see, and the server logs a refused snapshot.
    address.logins.rotate_left(1);
    Ok(address)
}

/// Whether `name` means this host whatever DNS says.
#[must_use]
pub fn is_loopback(name: &str) -> bool {
    name.parse().map_or(name.eq_ignore_ascii_case("localhost"), |address: IpAddr| address.is_loopback())
}

/// Asks all `servers` at once, so that a hung server delays no other. Returns the first answer within `limit`.
pub fn first_answer<S: Send + 'static, T: Send + 'static>(
    servers: impl IntoIterator<Item = S>,
    limit: Duration,
    ask: impl Fn(S) -> Option<T> + Clone + Send + 'static,
) -> Option<T> {
    let (sender, answers) = mpsc::channel();
    for server in servers {
        let sender = sender.clone();
        let ask = ask.clone();
        let _ = thread::Builder::new().spawn(move || ask(server).map(|answer| sender.send(answer)));
    }
    drop(sender);
    answers.recv_timeout(limit).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_server_is_located_again_while_the_tls_files_are_broken() {
        let file = tempfile::NamedTempFile::new().expect("a file");
        std::fs::copy("../tls/fixtures/rsa.der", file.path()).expect("writable");
        let mut session = SessionArguments::default();
        session.connect.tls.tls_ca = Some(file.path().to_owned());
        let _in_use = admin_server("https://zk1", &session, None).expect("valid");
        std::fs::write(file.path(), "half").expect("writable");
        assert!(admin_server("https://zk1", &session, None).is_ok());
    }

    #[test]
    fn a_password_is_offered_only_over_tls_or_loopback() {
        let mut session = SessionArguments { auth: vec!["digest:a:b".to_owned()], ..SessionArguments::default() };
        session.connect.tls.tls_ca = Some("../tls/fixtures/rsa.der".into());
        session.connect.sasl.sasl_user = Some("c".to_owned());
        session.connect.sasl.sasl_password = Some("d".to_owned());
        let logins = |url| admin_server(url, &session, None).expect("valid").logins;
        for url in ["https://zk1", "zk1", "http://localhost", "http://127.0.0.2", "http://[::1]"] {
            assert_eq!(logins(url), ["digest a:b", "sasl Yzpk", "ip"], "{url}");
        }
        for url in ["http://zk1", "http://192.0.2.1", "http://localhost.example.test"] {
            assert_eq!(logins(url), ["ip"], "{url}");
        }
    }

    #[test]
    fn plaintext_replaces_the_tls_of_jvm_flags_only_if_no_password_leaves_the_host() {
        let exposes = |auth: &[String], sasl: &SaslArguments, servers: &str| {
            would_expose_password(auth, sasl, &servers::parse(servers).expect("valid").0, &Properties::new())
        };
        let auth = ["digest:a:b".to_owned()];
        let none = SaslArguments::default();
        let sasl = SaslArguments { sasl_user: Some("c".to_owned()), sasl_password: Some("d".to_owned()), ..SaslArguments::default() };
        assert!(exposes(&auth, &none, "localhost,zk1") && exposes(&[], &sasl, "zk1"));
        assert!(!exposes(&[], &none, "zk1") && !exposes(&auth, &sasl, "localhost,127.0.0.2"));
    }

    #[test]
    fn only_commands_that_touch_no_znode_open_the_key_store_of_the_server() {
        let store = |path: &str| Store { path: path.into(), ..Store::default() };
        let own = Some(Options { key_store: Some(store("server-key.pem")), ..Options::new("ssl.") });
        let local = LocalServer { is_tls: true, trusted: vec![store("../tls/fixtures/rsa.der")], own, ..LocalServer::default() };
        // JVMFLAGS is shared with the server.
        let flags = Properties::from([("zookeeper.ssl.keyStore.location".to_owned(), "server-key.pem".to_owned())]);
        let connect = |usage| encryption(&ConnectArguments::default(), &[], Some(&local), usage, &flags);
        assert!([Usage::Znodes, Usage::Shell(&flags, TRIAL_LIMIT)].into_iter().all(|usage| connect(usage).is_ok_and(|it| it.is_tls())));
        assert!([Usage::Sync, Usage::Words].into_iter().all(|usage| connect(usage).is_err()));
    }

    #[test]
    fn a_hung_server_does_not_hide_the_answer_of_another() {
        let ask = |is_hung| {
            thread::sleep(Duration::from_secs(if is_hung { 600 } else { 0 }));
            Some(is_hung)
        };
        assert_eq!(first_answer([true, false], Duration::from_secs(60), ask), Some(false));
    }
}
