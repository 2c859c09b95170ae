//! The child process that compiles and renders one template. MiniJinja limits the number of steps, but not the stack, memory or time that
//! one step uses. A separate process keeps a runaway template from crashing the agent.

use std::io::{self, Write};
use std::sync::LazyLock;
use std::time::Duration;

use foldhash::HashMap;
use minijinja::syntax::SyntaxConfig;
use minijinja::value::Kwargs;
use minijinja::{AutoEscape, Environment, Error, ErrorKind, UndefinedBehavior, Value};
use paddock_console::foreign_text::foreign;
use paddock_console::size;
use parking_lot::Mutex;
use procfs::process::Process;
use rustix::process::{Resource, Rlimit, setrlimit};
use rustix::time::{ClockId, clock_gettime};
use serde_json::Value as Json;

use super::parent::{self, ZnodeCopy};
use super::protocol::{self, EngineLine, PATH_BYTES_MAX, RoleQuery, TemplateJob};
use super::strict;

/// The maximum number of MiniJinja instructions per rendering. Strings cost fuel by their length, three times for an operand of `~`.
const FUEL: u64 = 15_000_000;
const OUTPUT_BYTES_MAX: usize = 16 << 20;
const RESIDENT_BYTES_MAX: u64 = 256 << 20;
const CPU_SECONDS_MAX: i64 = 10;
const LIMITS_INTERVAL: Duration = Duration::from_millis(10);
const NAME: &str = "template";

/// A function's name and arguments: the path or role, `raw` and `min`.
type CallKey = (&'static str, String, bool, Option<usize>);

#[derive(Default)]
struct CallState {
    znodes: ZnodeCopy,
    /// The results so far, so that a repeated call is neither parsed nor reported again.
    answers: HashMap<CallKey, Value>,
}

static CALLS: LazyLock<Mutex<CallState>> = LazyLock::new(Mutex::default);

/// Reads one request to compile or render a template from standard input, and writes the result to standard output.
///
/// # Errors
/// When standard input has no such request.
pub fn run() -> io::Result<()> {
    let _ = setrlimit(Resource::Core, Rlimit { current: Some(0), maximum: Some(0) });
    std::thread::Builder::new().spawn(enforce_limits)?;
    let job: TemplateJob =
        parent::receive().ok_or_else(|| io::Error::other("this command is internal; only the agent and `paddock render` start it"))?;
    CALLS.lock().znodes.is_discovery = job.is_discovery;
    let result = compile(&job).and_then(|compiled| if job.host.is_none() { Ok(String::new()) } else { render(&compiled, &job) });
    parent::send(&EngineLine::End(result.map_err(|error| describe(&error))));
    Ok(())
}

/// Exits the process when it exceeds its memory or CPU limit. An rlimit would not work for memory, because it counts address space, and the
/// allocator reserves far more than it uses.
fn enforce_limits() {
    let excess = loop {
        std::thread::sleep(LIMITS_INTERVAL);
        let pages = Process::myself().and_then(|own| own.statm()).map_or(0, |memory| memory.resident);
        if pages > RESIDENT_BYTES_MAX / procfs::page_size() {
            break format!("{} of memory", size::format(RESIDENT_BYTES_MAX));
        } else if clock_gettime(ClockId::ProcessCPUTime).tv_sec >= CPU_SECONDS_MAX {
            break format!("{CPU_SECONDS_MAX} s of CPU time");
        }
    };
    parent::send(&EngineLine::End(Err(format!("the template takes more than {excess}"))));
    std::process::exit(1);
}

fn compile(job: &TemplateJob) -> Result<Environment<'static>, Error> {
    let mut environment = Environment::new();
    let syntax = SyntaxConfig::builder().keep_trailing_newline(true).build()?;
    environment.set_syntax(syntax.clone());
    environment.set_auto_escape_callback(|_| AutoEscape::None);
    environment.set_debug(true);
    environment.set_fuel(Some(FUEL));
    environment.set_recursion_limit(100);
    if job.is_discovery {
        environment.set_undefined_behavior(UndefinedBehavior::Chainable);
        environment.add_filter("quote", |value: Value| value);
        environment.add_template_owned(NAME, job.source.clone())?;
    } else {
        strict::enforce(&mut environment);
        environment.add_template_owned(NAME, strict::guard(&job.source, &syntax))?;
    }
    Ok(environment)
}

fn render(environment: &Environment<'_>, job: &TemplateJob) -> Result<String, Error> {
    let is_discovery = job.is_discovery;
    let functions = ["role", "held", "get", "text", "children", "exists"].map(|function| {
        let call = move |name: String, options: Kwargs| match call(function, &name, &options) {
            Err(_) if is_discovery => Ok(Value::UNDEFINED),
            result => result,
        };
        (function, Value::from_function(call))
    });
    let texts = [("host", &job.host), ("site", &job.site)].map(|(key, text)| (key, text.as_deref().map(Value::from).unwrap_or_default()));
    let context = Value::from_pairs(functions.into_iter().chain(texts).chain([("stale", Value::from(job.is_stale))]));
    let mut output = Bounded(Vec::new());
    environment.get_template(NAME)?.render_captured_to(context, &mut output)?;
    Ok(String::from_utf8_lossy(&output.0).into())
}

fn call(function: &'static str, name: &str, options: &Kwargs) -> Result<Value, Error> {
    let is_raw = ["get", "text", "children"].contains(&function) && options.get::<Option<bool>>("raw")? == Some(true);
    let min = if function == "children" { options.get::<Option<usize>>("min")? } else { None };
    options.assert_all_used()?;
    let name = &name[..name.ceil_char_boundary(PATH_BYTES_MAX + 1)];
    let key = (function, name.to_owned(), is_raw, min);
    let calls = &mut *CALLS.lock();
    if let Some(value) = calls.answers.get(&key) {
        return Ok(value.clone());
    }
    let answer = match function {
        "role" => parent::ask(RoleQuery::Holder(name.to_owned())),
        "held" => parent::ask(RoleQuery::IsHeld(name.to_owned())),
        "get" => calls.znodes.json(name, is_raw),
        "text" => calls.znodes.text(name, is_raw).map(Json::from),
        "children" => calls.znodes.children(name, min.unwrap_or(0), is_raw),
        _ => calls.znodes.exists(name).map(Json::from),
    };
    let value = convert(name, answer.map_err(own_error)?, is_raw)?;
    calls.answers.insert(key, value.clone());
    Ok(value)
}

pub(super) fn unknown(subject: &str, why: &str) -> Error {
    own_error(protocol::unknown(subject, why))
}

/// Marks an error whose text the agent has written.
#[derive(Debug, thiserror::Error)]
#[error("the agent has refused the value")]
struct OwnError;

fn own_error(why: String) -> Error {
    Error::new(ErrorKind::InvalidOperation, why).with_source(OwnError)
}

fn describe(error: &Error) -> String {
    let why = match (error.kind(), error.detail()) {
        (ErrorKind::OutOfFuel, _) => format!("the template takes more than {FUEL} steps"),
        (ErrorKind::WriteFailure, _) => format!("the result has more than {}", size::format(OUTPUT_BYTES_MAX as u64)),
        (_, Some(detail)) if std::error::Error::source(error).is_some_and(|source| source.is::<OwnError>()) => detail.to_owned(),
        // MiniJinja may quote a value.
        (kind, Some(detail)) => format!("{kind}: {}", foreign(detail)),
        (kind, None) => kind.to_string(),
    };
    // Report only the line number. The line itself may contain a password, and errors are published in the host's znode.
    error.line().map_or(why.clone(), |line| format!("{why} (line {line} of the template)"))
}

struct Bounded(Vec<u8>);

impl Write for Bounded {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.0.len() + bytes.len() > OUTPUT_BYTES_MAX { Err(io::ErrorKind::FileTooLarge.into()) } else { self.0.write(bytes) }
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Converts JSON to a template value. Unless `is_raw`, control characters are rejected, because a line break would let anyone who can write
/// the znode inject lines into a configuration file.
fn convert(path: &str, json: Json, is_raw: bool) -> Result<Value, Error> {
    let inner = |json| convert(path, json, is_raw);
    Ok(match json {
        Json::Null => Value::from(()),
        Json::Bool(value) => value.into(),
        Json::Number(number) => number.as_i64().map(Value::from).or(number.as_u64().map(Value::from)).unwrap_or(number.as_f64().into()),
        Json::String(text) if !is_raw && text.contains(char::is_control) => {
            return Err(unknown(path, "has a line break or another control character; raw=true allows that"));
        }
        Json::String(text) => text.into(),
        Json::Array(items) => items.into_iter().map(inner).collect::<Result<_, _>>()?,
        Json::Object(fields) => {
            let pairs = fields.into_iter().map(|(key, value)| Ok((inner(Json::String(key))?, inner(value)?)));
            Value::from_pairs(pairs.collect::<Result<Vec<_>, Error>>()?)
        }
    })
}
