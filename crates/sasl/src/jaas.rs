//! JAAS login files: `Section { module flag option=value ...; ... };`, as `javax.security.auth.login.Configuration` describes them.
//!
//! Errors report the line number but never the text, because after a missing quote any word may be part of a password.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use paddock_kerberos::RealmFlags;

use super::{Error, KerberosOptions, realm_flags};

const FILE_BYTES_MAX: u64 = 4 << 20;
/// The maximum size of a value in bytes, after property expansion.
const VALUE_BYTES_MAX: usize = 64 << 10;
const FLAGS: [&str; 4] = ["required", "requisite", "sufficient", "optional"];

type Options = BTreeMap<String, String>;

/// The sections of a file.
pub struct Jaas {
    file: String,
    sections: BTreeMap<String, Section>,
}

/// The login modules of one section, each with its class name.
pub struct Section {
    /// The file and section name, for messages.
    place: String,
    modules: Vec<(String, Options)>,
    realm_flags: Option<RealmFlags>,
}

impl Jaas {
    /// Converts a value of `java.security.auth.login.config` to a path. The value may be a `file:` URL, and may start with an extra `=`.
    #[must_use]
    pub fn path(value: &str) -> PathBuf {
        local_path(value.strip_prefix('=').unwrap_or(value))
    }

    /// Reads a file. `${name}` in a value stands for one of `properties`.
    ///
    /// # Errors
    /// When it cannot be read or parsed.
    pub fn read(file: &Path, properties: &Options) -> Result<Self, Error> {
        let name = file.display().to_string();
        match paddock_console::named_files::read_settings(file, FILE_BYTES_MAX) {
            Ok(bytes) => Self::parse(&bytes, &name, properties),
            Err(error) => Err(Error::new(format!("cannot read the JAAS file {name}: {error}"))),
        }
    }

    /// Parses the content of `file`, in UTF-8 or UTF-16.
    ///
    /// # Errors
    /// The first syntax error.
    pub fn parse(bytes: &[u8], file: &str, properties: &Options) -> Result<Self, Error> {
        let text = String::from_utf8_lossy(&paddock_properties::encoding::decode(bytes)).replace("\r\n", "\n").replace('\r', "\n");
        let mut parser = Parser { rest: &text, properties };
        let sections = parser.sections(file).map_err(|problem| {
            let line = 1 + text[..text.len() - parser.rest.len()].matches('\n').count();
            Error::new(format!("JAAS file {file}:{line}: {problem}"))
        })?;
        Ok(Self { file: file.to_owned(), sections })
    }

    /// The section with this name.
    ///
    /// # Errors
    /// When it is missing or has no module.
    pub fn section(&self, name: &str) -> Result<&Section, Error> {
        self.sections.get(name).ok_or_else(|| {
            let others: Vec<_> = self.sections.keys().map(|other| format!("{other:?}")).collect();
            let others = if others.is_empty() { "none".to_owned() } else { others.join(", ") };
            Error::new(format!("the JAAS file {} has no section {name:?} with a login module; it has {others}", self.file))
        })
    }
}

impl Section {
    /// Returns the options of the section's `Krb5LoginModule`, if any. Every other module is treated as a source of passwords, because
    /// ZooKeeper ignores the class name, and Kafka's files often use `PlainLoginModule`.
    pub(crate) fn kerberos(&self, krb5_conf: Option<&Path>) -> Option<KerberosOptions> {
        let (_, options) = self.modules.iter().find(|(class, _)| class.ends_with("Krb5LoginModule"))?;
        let is_true = |name: &str| options.get(name).is_some_and(|value| value.eq_ignore_ascii_case("true"));
        Some(KerberosOptions {
            principal: options.get("principal").cloned(),
            keytab: options.get("keyTab").map(|path| local_path(path)),
            use_keytab: is_true("useKeyTab"),
            ticket_cache: options.get("ticketCache").map(|path| local_path(path)),
            use_ticket_cache: is_true("useTicketCache"),
            krb5_conf: krb5_conf.map(Path::to_owned),
            realm_flags: self.realm_flags.clone(),
        })
    }

    /// Whether the section has a `Krb5LoginModule`.
    #[must_use]
    pub fn is_kerberos(&self) -> bool {
        self.kerberos(None).is_some()
    }

    /// Returns the passwords from the section's `user_NAME` options, by user name.
    pub(crate) fn users(&self) -> Options {
        let options = self.modules.iter().flat_map(|(_, options)| options);
        options.filter_map(|(name, password)| Some((name.strip_prefix("user_")?.to_owned(), password.clone()))).collect()
    }

    pub(crate) fn option(&self, name: &str) -> Option<&str> {
        self.modules.iter().find_map(|(_, options)| options.get(name)).map(String::as_str)
    }

    pub(crate) fn error(&self, problem: &dyn std::fmt::Display) -> Error {
        Error::new(format!("{}: {problem}", self.place))
    }
}

fn local_path(text: &str) -> PathBuf {
    ["file://", "file:", "FILE:"].iter().find_map(|scheme| text.strip_prefix(scheme)).unwrap_or(text).into()
}

type Parsed<T> = Result<T, &'static str>;

struct Parser<'a> {
    rest: &'a str,
    properties: &'a Options,
}

impl Parser<'_> {
    fn sections(&mut self, file: &str) -> Parsed<BTreeMap<String, Section>> {
        let mut sections = BTreeMap::new();
        while self.skip_comments()? {
            let name = self.word("expected the name of a section, such as Server")?;
            if sections.contains_key(&name) {
                return Err("an earlier section has the same name; merge the two");
            } else if !self.take('{')? {
                return Err("expected { after the name of the section");
            }
            let mut modules = Vec::new();
            while !self.take('}')? {
                modules.push(self.module()?);
            }
            self.take(';')?;
            if !modules.is_empty() {
                let place = format!("JAAS file {file}, section {name}");
                sections.insert(name, Section { place, modules, realm_flags: realm_flags(self.properties) });
            }
        }
        Ok(sections)
    }

    fn module(&mut self) -> Parsed<(String, Options)> {
        const NO_FLAG: &str = "expected a login module and a flag such as required; only the last option of a module ends with ;";
        let class = self.word("expected a login module, or } at the end of the section")?;
        if !FLAGS.contains(&self.word(NO_FLAG)?.to_ascii_lowercase().as_str()) {
            return Err(NO_FLAG);
        }
        let mut options = Options::new();
        while !self.take(';')? {
            let name = self.word("expected an option, or ; after the last one")?;
            if !self.take('=')? {
                return Err("expected = after the name of an option; a value with blanks needs quotes");
            }
            let value = self.word("expected a value after =")?;
            options.insert(name, self.expand(&value)?);
        }
        Ok((class, options))
    }

    /// Skips comments and whitespace. Returns false at the end of the file.
    fn skip_comments(&mut self) -> Parsed<bool> {
        loop {
            self.rest = self.rest.trim_start_matches(is_space);
            if let Some(comment) = self.rest.strip_prefix("/*") {
                self.rest = comment.split_once("*/").ok_or("a comment begins here and has no */")?.1;
            } else if self.rest.starts_with("//") || self.rest.starts_with('#') {
                self.rest = self.rest.trim_start_matches(|c| c != '\n');
            } else {
                return Ok(!self.rest.is_empty());
            }
        }
    }

    fn take(&mut self, sign: char) -> Parsed<bool> {
        self.skip_comments()?;
        Ok(self.rest.strip_prefix(sign).map(|rest| self.rest = rest).is_some())
    }

    fn word(&mut self, if_missing: &'static str) -> Parsed<String> {
        self.skip_comments()?;
        match self.rest.chars().next() {
            Some(quote @ ('"' | '\'')) => return self.quoted(quote),
            Some('“' | '”' | '„' | '‘' | '’') => return Err("typographic quotes; write \" instead"),
            _ => {}
        }
        let is_comment = |at: usize| self.rest[at..].starts_with("//") || self.rest[at..].starts_with("/*");
        let end = self.rest.char_indices().find(|&(at, c)| is_space(c) || "{};=,\"'".contains(c) || is_comment(at));
        let word;
        (word, self.rest) = self.rest.split_at(end.map_or(self.rest.len(), |(at, _)| at));
        if word.is_empty() { Err(if_missing) } else { Ok(word.to_owned()) }
    }

    /// A string with the escapes of `java.io.StreamTokenizer`.
    fn quoted(&mut self, quote: char) -> Parsed<String> {
        const OPEN: &str = "a quote is not closed in its line";
        let mut text = String::new();
        let mut rest = self.rest[1..].chars();
        loop {
            text.push(match rest.next().filter(|c| *c != '\n').ok_or(OPEN)? {
                '\\' => match rest.next().ok_or(OPEN)? {
                    first @ '0'..='7' => {
                        let mut code = first as u8 - b'0';
                        for digit in rest.clone().take(if first <= '3' { 2 } else { 1 }).map_while(|c| c.to_digit(8)) {
                            code = code * 8 + digit as u8;
                            rest.next();
                        }
                        code.into()
                    }
                    // These letters stand for the control characters 7 to 13, in order.
                    other => "abtnvfr".find(other).map_or(other, |index| (7 + index as u8).into()),
                },
                c if c == quote => break,
                c => c,
            });
        }
        self.rest = rest.as_str();
        Ok(text)
    }

    fn expand(&self, mut value: &str) -> Parsed<String> {
        let mut expanded = String::new();
        while let Some((before, (name, after))) = value.split_once("${").and_then(|(before, rest)| Some((before, rest.split_once('}')?))) {
            let found = self.properties.get(name).cloned().or_else(|| match name {
                "/" | "file.separator" => Some("/".to_owned()),
                // Java has no way to write `${` in a value.
                "$" => Some("$".to_owned()),
                "user.home" => Some(std::env::home_dir()?.display().to_string()),
                "user.dir" => Some(std::env::current_dir().ok()?.display().to_string()),
                "user.name" => std::env::var("USER").ok(),
                // Java leaves `${{...}}` as it is.
                _ => name.starts_with('{').then(|| format!("${{{name}}}")),
            });
            expanded += before;
            expanded += &found.ok_or("${...} names a property that is not set; set it with -DNAME=VALUE in JVMFLAGS")?;
            if expanded.len() > VALUE_BYTES_MAX {
                return Err("a value is too long once its properties are expanded");
            }
            value = after;
        }
        Ok(expanded + value)
    }
}

fn is_space(c: char) -> bool {
    c <= ' ' || c.is_whitespace()
}

#[cfg(test)]
mod tests {
    use super::*;

    const FILE: &str = r#"/* ; */ Server { // }
        a.DigestLoginModule REQUIRED user_jörg="a\"b\\c\101\t//" "user_a b"='${x}${/}$' user_c=plain// no value
        ; b.Other optional user_d="";
    };
    Empty {};
    Client { c.Krb5LoginModule required useKeyTab="True" keyTab="file:///k" principal="a/b@C"; }"#;

    fn parse(bytes: &[u8]) -> Result<Jaas, Error> {
        Jaas::parse(bytes, "f", &[("x".to_owned(), "y".to_owned())].into())
    }

    #[test]
    fn parsing_does_not_depend_on_the_file_encoding() {
        let marked = format!("\u{feff}{}", FILE.replace('\n', "\r\n"));
        let wide = |unit: fn(u16) -> [u8; 2]| marked.encode_utf16().flat_map(unit).collect::<Vec<u8>>();
        for bytes in [FILE.into(), FILE.replace('\n', "\r").into(), marked.clone().into(), wide(u16::to_le_bytes), wide(u16::to_be_bytes)] {
            let jaas = parse(&bytes).expect("valid");
            let users = [("jörg", "a\"b\\cA\t//"), ("a b", "y/$"), ("c", "plain"), ("d", "")];
            assert_eq!(jaas.section("Server").expect("there").users(), users.map(|(name, password)| (name.into(), password.into())).into());
            let kerberos = jaas.section("Client").expect("there").kerberos(None).expect("its module");
            assert_eq!((kerberos.keytab, kerberos.use_keytab, kerberos.use_ticket_cache), (Some("/k".into()), true, false));
            assert!(jaas.section("Empty").is_err());
        }
    }

    #[test]
    fn a_syntax_error_reports_the_line_number_but_not_the_text() {
        for (rest, expected) in [
            ("user_a=\"hidden;\n};", "f:2: a quote is not closed"),
            ("user_a=\"hidden\"\n};", "f:3: expected an option, or ;"),
            ("user_a=b;\nuser_b=hidden; };", "f:3: expected a login module and a flag"),
            ("user_a=well hidden; };", "f:2: expected ="),
            ("user_a=“hidden”; };", "f:2: typographic quotes"),
            ("user_a=\"${hidden}\"; };", "f:2: ${...} names a property"),
            ("; };\nServer {};", "f:3: an earlier section"),
            ("/* hidden", "f:2: a comment"),
            (";", "f:2: expected a login module, or }"),
        ] {
            let error = parse(format!("Server {{ m required\n{rest}").as_bytes()).err().expect("invalid").to_string();
            assert!(error.contains(expected) && !error.contains("hidden"), "{error}");
        }
    }

    #[test]
    fn files_and_expanded_values_have_size_limits() {
        let file = tempfile::NamedTempFile::new().expect("a file");
        file.as_file().set_len(FILE_BYTES_MAX + 1).expect("extended");
        assert!(Jaas::read(file.path(), &Options::new()).is_err_and(|error| error.to_string().contains("it has more than")));
        let expand = |length| Jaas::parse(b"S { m required a=\"${x}${x}\"; };", "f", &[("x".to_owned(), "y".repeat(length))].into());
        assert!(expand(VALUE_BYTES_MAX / 2).is_ok());
        assert!(expand(VALUE_BYTES_MAX / 2 + 1).is_err_and(|error| error.to_string().contains("too long")));
    }
}
