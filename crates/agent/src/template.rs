//! Jinja templates over roles and znodes. Whatever is missing or malformed is an error, never an empty text.

use std::collections::BTreeSet;
use std::io::{self, Write};
use std::sync::Arc;

use minijinja::syntax::SyntaxConfig;
use minijinja::value::Kwargs;
use minijinja::{AutoEscape, Environment, Error, ErrorKind, UndefinedBehavior, Value};
use parking_lot::Mutex;
use serde_json::Value as Json;

use crate::snapshot::{Content, Part, Snapshot, Want};
use crate::view::View;

/// Instructions of one rendering.
const FUEL: u64 = 5_000_000;
const OUTPUT_BYTES_MAX: usize = 16 << 20;
/// Of one znode, without `raw=true`.
const DATA_BYTES_MAX: usize = 64 << 10;
/// A server closes the connection of a request that is too large.
const PATH_BYTES_MAX: usize = 4096;
/// Allowed in the name of a child beside letters and digits, without `raw=true`.
const NAME_SIGNS: &str = "-_.:@=,+%[]";
const NAME: &str = "template";

/// A compiled template.
#[derive(Clone)]
pub struct Template(Environment<'static>);

/// What a template knows of the host on which it runs.
#[derive(Clone)]
pub struct HostFacts {
    pub host: String,
    pub site: Option<String>,
    /// The znode above the roles.
    pub root: String,
}

/// What a rendering has asked for.
#[derive(Default)]
pub struct Reads {
    pub wants: BTreeSet<Want>,
    /// Whether it stopped at something that the snapshot does not have yet.
    pub is_incomplete: bool,
}

impl Template {
    pub fn parse(source: &str) -> Result<Self, String> {
        if source.is_empty() {
            return Err("the template is empty; for an empty file write {# nothing #}".to_owned());
        }
        let mut environment = Environment::new();
        let syntax = SyntaxConfig::builder().keep_trailing_newline(true).build();
        environment.set_syntax(syntax.map_err(|error| describe(&error))?);
        environment.set_undefined_behavior(UndefinedBehavior::Strict);
        environment.set_auto_escape_callback(|_| AutoEscape::None);
        environment.set_formatter(|output, state, value| {
            if value.is_none() {
                Err(unknown("null", "cannot be printed; test for it, or use tojson"))
            } else {
                minijinja::escape_formatter(output, state, value)
            }
        });
        environment.set_debug(true);
        environment.set_fuel(Some(FUEL));
        environment.set_recursion_limit(100);
        environment.add_filter("quote", |text: String| format!("'{}'", text.replace('\'', r"'\''")));
        environment.add_template_owned(NAME, source.to_owned()).map_err(|error| describe(&error))?;
        Ok(Self(environment))
    }

    /// Without `view`, roles come from the snapshot.
    pub fn render(
        &self,
        place: &HostFacts,
        snapshot: Arc<Snapshot>,
        view: Option<Arc<View>>,
        is_stale: bool,
    ) -> (Result<Vec<u8>, String>, Reads) {
        let scope = Arc::new(Scope { snapshot, view, root: place.root.clone(), reads: Mutex::default() });
        let function = |call: fn(&Scope, &str, &Kwargs) -> Result<Value, Error>| {
            let scope = Arc::clone(&scope);
            Value::from_function(move |name: String, options: Kwargs| {
                let value = call(&scope, &name, &options)?;
                options.assert_all_used().map(|()| value)
            })
        };
        let context = Value::from_pairs([
            ("host", Value::from(&place.host)),
            ("site", place.site.as_ref().map(Value::from).unwrap_or_default()),
            ("stale", Value::from(is_stale)),
            ("role", function(Scope::role)),
            ("held", function(Scope::held)),
            ("get", function(Scope::get)),
            ("text", function(Scope::text)),
            ("children", function(Scope::children)),
            ("exists", function(|scope, path, _| Ok(scope.read(path, Part::Data)?.is_some().into()))),
        ]);
        let mut output = Bounded(Vec::new());
        let result = self.0.get_template(NAME).and_then(|template| template.render_captured_to(context, &mut output).map(drop));
        (result.map(|()| output.0).map_err(|error| describe(&error)), std::mem::take(&mut *scope.reads.lock()))
    }
}

fn describe(error: &Error) -> String {
    let why = match (error.kind(), error.detail()) {
        (ErrorKind::OutOfFuel, _) => format!("the template takes more than {FUEL} steps"),
        (ErrorKind::WriteFailure, _) => format!("the result has more than {} MiB", OUTPUT_BYTES_MAX >> 20),
        (ErrorKind::InvalidOperation, Some(detail)) => detail.to_owned(),
        (kind, Some(detail)) => format!("{kind}: {detail}"),
        (kind, None) => kind.to_string(),
    };
    // The line is not quoted: it may have a password, and problems are published in the host's znode.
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

/// The data behind the functions of one rendering.
struct Scope {
    snapshot: Arc<Snapshot>,
    view: Option<Arc<View>>,
    root: String,
    reads: Mutex<Reads>,
}

fn unknown(subject: &str, why: &str) -> Error {
    Error::new(ErrorKind::InvalidOperation, format!("{:.200}: {why}", subject.escape_debug().to_string()))
}

fn is_raw(options: &Kwargs) -> Result<bool, Error> {
    Ok(options.get::<Option<bool>>("raw")? == Some(true))
}

impl Scope {
    fn note<T>(&self, path: &str, want: fn(String) -> Want, found: Option<T>) -> Result<T, Error> {
        let mut reads = self.reads.lock();
        reads.wants.insert(want(path.to_owned()));
        reads.is_incomplete |= found.is_none();
        found.ok_or_else(|| unknown(path, "not read yet"))
    }

    fn read(&self, path: &str, part: Part) -> Result<Option<Arc<Content>>, Error> {
        if path.len() > PATH_BYTES_MAX || !paddock_proto::path::is_valid(path) {
            return Err(unknown(path, "not the path of a znode, such as /shop/limits"));
        }
        let want = if part == Part::Data { Want::Data } else { Want::Children };
        self.note(path, want, self.snapshot.get(path, part))?.clone().map_err(|why| unknown(path, &why))
    }

    fn data(&self, path: &str, is_raw: bool) -> Result<String, Error> {
        let content = self.read(path, Part::Data)?.ok_or_else(|| unknown(path, "no such znode"))?;
        if content.data.len() > DATA_BYTES_MAX && !is_raw {
            return Err(unknown(path, &format!("more than {DATA_BYTES_MAX} bytes; raw=true allows that")));
        }
        let text = std::str::from_utf8(&content.data).map_err(|_| unknown(path, "not UTF-8"))?;
        Ok(if is_raw { text } else { text.trim_start_matches('\u{feff}').trim_end_matches(['\r', '\n']) }.to_owned())
    }

    fn text(&self, path: &str, options: &Kwargs) -> Result<Value, Error> {
        let is_raw = is_raw(options)?;
        convert(path, Json::String(self.data(path, is_raw)?), is_raw)
    }

    fn get(&self, path: &str, options: &Kwargs) -> Result<Value, Error> {
        let is_raw = is_raw(options)?;
        let json = serde_json::from_str(&self.data(path, is_raw)?);
        convert(path, json.map_err(|error| unknown(path, &format!("not JSON ({error}); text() reads plain text")))?, is_raw)
    }

    fn children(&self, path: &str, options: &Kwargs) -> Result<Value, Error> {
        let (min, is_raw) = (options.get::<Option<usize>>("min")?.unwrap_or(0), is_raw(options)?);
        let names = &self.read(path, Part::Names)?.ok_or_else(|| unknown(path, "no such znode"))?.names;
        if names.len() < min {
            return Err(unknown(path, &format!("{} children, fewer than min={min}", names.len())));
        }
        match names.iter().find(|name| !is_raw && !name.chars().all(|c| c.is_alphanumeric() || NAME_SIGNS.contains(c))) {
            Some(name) => {
                Err(unknown(&format!("{path}/{name}"), &format!("the name has signs other than {NAME_SIGNS}; raw=true allows that")))
            }
            None => Ok(names.iter().map(Value::from).collect()),
        }
    }

    fn view(&self) -> Result<&View, Error> {
        self.view.as_deref().map_or_else(|| self.note(&self.root, Want::View, self.snapshot.view.as_deref()), Ok)
    }

    fn held(&self, name: &str, _: &Kwargs) -> Result<Value, Error> {
        let role = self.view()?.roles.get(name);
        match role.and_then(|role| role.unknown.as_ref()) {
            Some(why) => Err(unknown(&format!("role {name}"), why)),
            None => Ok(role.is_some_and(|role| role.active().is_some()).into()),
        }
    }

    fn role(&self, name: &str, _: &Kwargs) -> Result<Value, Error> {
        let view = self.view()?;
        let term = view.holder(name).map_err(|why| Error::new(ErrorKind::InvalidOperation, why))?;
        let mut fields = vec![("name", Value::from(&term.host)), ("term", term.number.into()), ("token", view.roles[name].token.into())];
        fields.extend(term.site.as_ref().map(|site| ("site", site.into())));
        if let Some(address) = &term.address {
            fields.extend([("address", address.to_string().into()), ("host", Value::from(&address.host)), ("port", address.port.into())]);
        }
        Ok(Value::from_pairs(fields))
    }
}

/// A line break in a value would let whoever writes the znode add lines to a configuration file.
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
