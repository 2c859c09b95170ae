//! Commands about the session and its server: addauth, close, connect, sync, version, whoami, word.

use paddock_client::servers;
use paddock_client::words::{self, Answer};
use serde_json::{Value, json};

use crate::command::{Command, CommandClass, Kind, optional, required};
use crate::context::Context;
use crate::failure::{At, Failure};
use crate::options::Call;
use crate::output::Output;

/// Starts with the zkCli version whose commands this shell implements, because scripts parse that part.
const VERSION: &str = concat!("3.9.6-paddock-", env!("CARGO_PKG_VERSION"));

/// The four-letter words that completion offers.
const WORDS: &[&str] = &[
    "conf", "cons", "crst", "dirs", "dump", "envi", "gtmk", "hash", "isro", "lcnt", "mntr", "ruok", "srst", "srvr", "stat", "stmk", "wchc",
    "wchp", "wchs",
];

pub(crate) const COMMANDS: &[Command] = &[
    Command {
        name: "addauth",
        class: CommandClass::Prerequisite,
        help: "Authenticate the session, e.g. addauth digest alice:secret",
        flags: &[],
        arguments: &[required("scheme", Kind::OneOf(&["digest"])), required("auth", Kind::Text)],
        run: add_auth,
    },
    Command {
        name: "close",
        class: CommandClass::Ordinary,
        help: "Close the session, which deletes its ephemeral znodes; connect opens a new session",
        flags: &[],
        arguments: &[],
        run: close,
    },
    Command {
        name: "connect",
        class: CommandClass::Prerequisite,
        help: "Close the session, which deletes its ephemeral znodes, and open a new session on the same or another server",
        flags: &[],
        arguments: &[optional("host:port", Kind::Server)],
        run: connect,
    },
    Command {
        name: "sync",
        class: CommandClass::ZkCliRead,
        help: "Wait until the server has applied all previously committed writes",
        flags: &[],
        arguments: &[required("path", Kind::Path)],
        run: sync,
    },
    Command {
        name: "version",
        class: CommandClass::ZkCliRead,
        help: "Print the version of this shell",
        flags: &[],
        arguments: &[],
        run: version,
    },
    Command {
        name: "whoami",
        class: CommandClass::ZkCliRead,
        help: "Print the authenticated identities of this session",
        flags: &[],
        arguments: &[],
        run: who_am_i,
    },
    Command {
        name: "word",
        class: CommandClass::Ordinary,
        help: "Print the answer of each server to a four-letter word, e.g. word mntr",
        flags: &[],
        arguments: &[required("word", Kind::OneOf(WORDS))],
        run: word,
    },
];

fn add_auth(context: &Context, call: &Call, _: &mut Output) -> Result<(), Failure> {
    let scheme = call.argument(0).ok_or(Failure::Usage(call.command))?;
    let credentials = call.argument(1).ok_or(Failure::Usage(call.command))?;
    context.authenticate(scheme, credentials)
}

fn close(context: &Context, _: &Call, _: &mut Output) -> Result<(), Failure> {
    context.close(None)
}

fn connect(context: &Context, call: &Call, output: &mut Output) -> Result<(), Failure> {
    let server = call.argument(0).map_or_else(|| context.server(), str::to_owned);
    // Ignore a failure to close the old session, which then expires after its timeout.
    let _ = context.close(Some(&server));
    let id = context.session()?.id();
    output.json(|| json!({ "server": server, "session": id.0 }))
}

fn sync(context: &Context, call: &Call, output: &mut Output) -> Result<(), Failure> {
    let path = call.path(0)?;
    context.session()?.sync(path).at(path)?;
    output.line("Sync is OK")
}

fn version(_: &Context, _: &Call, output: &mut Output) -> Result<(), Failure> {
    output.line(format!("ZooKeeper CLI version: {VERSION}"))?;
    output.json(|| json!({ "version": VERSION }))
}

fn who_am_i(context: &Context, _: &Call, output: &mut Output) -> Result<(), Failure> {
    let identities = context.session()?.who_am_i().at("/")?;
    output.line("Auth scheme: User")?;
    for (scheme, user) in &identities {
        output.line(format!("{scheme}: {user}"))?;
    }
    output.json(|| identities.iter().map(|(scheme, user)| json!({ "scheme": scheme, "user": user })).collect::<Value>())
}

fn word(context: &Context, call: &Call, output: &mut Output) -> Result<(), Failure> {
    let word = call.argument(0).filter(|word| word.len() == 4).ok_or(Failure::Usage(call.command))?;
    let (hosts, _) = servers::parse(&context.server()).map_err(|error| Failure::Message(error.to_string()))?;
    let mut failures = Vec::new();
    for host in &hosts {
        let why = match words::ask_host(host, &context.transport(), word) {
            Answer::Text(text) => {
                if hosts.len() > 1 {
                    output.line(format!("{host}:"))?;
                }
                output.line(text.trim_end())?;
                output.item(|| json!({ "server": host.to_string(), "answer": text }))?;
                continue;
            }
            Answer::NotAllowed => format!("{word} is not in its 4lw.commands.whitelist"),
            Answer::NotServing => "it is not currently serving requests".to_owned(),
            Answer::None(why) => why,
        };
        failures.push(format!("{host}: {why}"));
    }
    if failures.is_empty() { Ok(()) } else { Err(Failure::Prevented(failures.join("\n"))) }
}
