//! Parses a command's words. Flags may appear anywhere in the line, as with zkCli's Apache commons-cli `DefaultParser`.
//!
//! * `-sw` means `-s -w`, and both `-v3` and `-v=3` mean `-v 3`. A value may be a negative number, but not a flag.
//! * Words after `--` are arguments, even if they start with a dash. A single dash is also an argument.
//!
//! A `Call` has been checked against the command table, so no command has to look for missing, surplus, repeated or empty words.

use super::command::{Argument, Command, CommandClass, Flag, Kind, Occurs, Presence, flag, flag_with};
use super::failure::Failure;

/// Values of `--output`.
pub(crate) const FORMATS: &[&str] = &["text", "json"];

/// Flags of every command.
pub(crate) const COMMON: &[Flag] = &[
    flag_with("output", "format", Kind::OneOf(FORMATS), "Output format for this command: text or json"),
    flag("json", "The same as --output json").alternative(),
    flag("help", "Describe the command instead of running it"),
];

/// A parsed line.
#[derive(Debug)]
pub(crate) struct Call {
    /// The command's entry in the command table.
    pub command: &'static Command,
    flags: Vec<(&'static str, Option<String>)>,
    /// The word for each argument of the table.
    arguments: Vec<Option<String>>,
    /// The surplus words of a command that tolerates them.
    pub ignored: Vec<String>,
}

impl Call {
    /// Parses the words that follow the command name.
    ///
    /// # Errors
    /// When the words do not match the command's entry in the table.
    pub(crate) fn parse(command: &'static Command, words: &[String]) -> Result<Self, Failure> {
        let call = Self { command, flags: Vec::new(), arguments: Vec::new(), ignored: Vec::new() };
        let mut parser = Parser { call, words: Vec::new(), open: None };
        let mut words = words.iter();
        while let Some(word) = words.next() {
            if word == "--" {
                parser.words.extend(words.by_ref().cloned());
            } else {
                parser.word(word)?;
            }
        }
        parser.require_value()?;
        let mut call = parser.call;
        if !call.has("help") {
            call.check_flags()?;
            call.assign(parser.words)?;
        }
        Ok(call)
    }

    /// Rejects repeated, conflicting and missing flags.
    fn check_flags(&self) -> Result<(), Failure> {
        let mut flags = self.command.flag_groups().flatten().filter(|flag| flag.occurs != Occurs::AnyNumber);
        if let Some(flag) = flags.find(|flag| self.flags.iter().filter(|(name, _)| *name == flag.name).count() > 1) {
            return Err(self.wrong(&format!("{} may be given only once", flag.dashed())));
        }
        for group in self.command.flag_groups() {
            let given: Vec<String> = group.iter().filter(|flag| self.has(flag.name)).map(Flag::dashed).collect();
            match &given[..] {
                [] if group[0].occurs == Occurs::Once => return Err(Failure::Usage(self.command)),
                [first, second, ..] => return Err(self.wrong(&format!("{first} and {second} cannot be used together"))),
                _ => {}
            }
        }
        Ok(())
    }

    /// Assigns the words to the table's arguments, and rejects missing, empty and surplus words.
    fn assign(&mut self, words: Vec<String>) -> Result<(), Failure> {
        let mut words = words.into_iter().peekable();
        for argument in self.command.arguments {
            let is_replaced = argument.replaced_by.is_some_and(|flag| self.has(flag));
            // In `set /a two words`, the last word is surplus, and not ZooKeeper 3.4's version.
            let needs_number = argument.presence == Presence::Legacy && argument.kind == Kind::Number;
            let word = words.next_if(|word| !is_replaced && (!needs_number || word.parse::<i64>().is_ok()));
            match word.as_deref() {
                None if argument.presence == Presence::Required && !is_replaced => return Err(Failure::Usage(self.command)),
                Some("") if argument.kind == Kind::Path => check_path("")?,
                Some("") if !argument.may_be_empty => return Err(self.wrong(&format!("The argument {} must not be empty", argument.name))),
                _ => {}
            }
            self.arguments.push(word);
        }
        self.ignored = words.collect();
        if self.ignored.is_empty() || self.command.class == CommandClass::ZkCliRead {
            return Ok(());
        }
        // The message omits the word, which may be part of a password.
        Err(self.wrong("Too many arguments; put a path or value that contains spaces in quotes"))
    }

    fn wrong(&self, why: &str) -> Failure {
        Failure::Message(format!("{why}\n{}", self.command.usage_line()))
    }

    /// Whether a flag is given.
    #[must_use]
    pub(crate) fn has(&self, name: &str) -> bool {
        self.flags.iter().any(|(flag, _)| *flag == name)
    }

    /// The value of a flag that cannot be repeated.
    #[must_use]
    pub(crate) fn value(&self, name: &str) -> Option<&str> {
        self.flags.iter().find(|(flag, _)| *flag == name)?.1.as_deref()
    }

    /// All values of a flag, in order.
    pub(crate) fn values(&self, name: &str) -> impl Iterator<Item = &str> {
        self.flags.iter().filter(move |(flag, _)| *flag == name).filter_map(|(_, value)| value.as_deref())
    }

    /// The value of a flag as a number.
    ///
    /// # Errors
    /// When the value is not a number in the range of `T`.
    pub(crate) fn number<T: std::str::FromStr>(&self, name: &str) -> Result<Option<T>, Failure> {
        let Some(value) = self.value(name) else { return Ok(None) };
        // Like Java's parser, Rust's accepts a leading plus sign.
        value.parse().map(Some).map_err(|_| Failure::Message(format!("-{name} {value:?}: not a whole number in range")))
    }

    /// The word for the table's argument number `index`, from 0.
    #[must_use]
    pub(crate) fn argument(&self, index: usize) -> Option<&str> {
        self.arguments.get(index)?.as_deref()
    }

    /// Argument number `index` as the path of a znode.
    ///
    /// # Errors
    /// When the argument is missing, or is not a valid path.
    pub(crate) fn path(&self, index: usize) -> Result<&str, Failure> {
        let path = self.argument(index).ok_or(Failure::Usage(self.command))?;
        check_path(path)?;
        Ok(path)
    }
}

/// Checks a path as `PathUtils.validatePath` does, with its messages.
///
/// # Errors
/// When the path is invalid.
pub(crate) fn check_path(path: &str) -> Result<(), Failure> {
    let wrong = |why: String| Err(Failure::Message(why));
    if path.is_empty() {
        return wrong("Path length must be > 0".to_owned());
    }
    if !path.starts_with('/') {
        return wrong("Path must start with / character".to_owned());
    }
    if path == "/" {
        return Ok(());
    }
    if path.ends_with('/') {
        return wrong("Path must not end with / character".to_owned());
    }
    let mut start = 1;
    for name in path[1..].split('/') {
        let length = name.chars().count();
        let why = match name {
            "" => "empty node name specified",
            "." | ".." => "relative paths not allowed",
            _ if name.chars().any(is_forbidden) => "invalid character",
            _ => {
                start += length + 1;
                continue;
            }
        };
        return wrong(format!("Invalid path string \"{path}\" caused by {why} @{}", start + length.max(1) - 1));
    }
    Ok(())
}

/// Characters that no path may have (`PathUtils.validatePath`).
fn is_forbidden(c: char) -> bool {
    matches!(c, '\0'..='\x1f' | '\x7f'..='\u{9f}' | '\u{f000}'..='\u{f8ff}' | '\u{fff0}'..='\u{ffff}')
}

struct Parser {
    call: Call,
    /// The words that are neither flags nor their values.
    words: Vec<String>,
    /// The flag that still needs its value.
    open: Option<&'static Flag>,
}

impl Parser {
    fn word(&mut self, word: &str) -> Result<(), Failure> {
        if let Some(flag) = self.open.filter(|_| self.is_value(word)) {
            self.open = None;
            return self.set(flag, Some(word));
        }
        match word.strip_prefix('-') {
            None | Some("") => {
                self.require_value()?;
                self.words.push(word.to_owned());
                Ok(())
            }
            Some(name) => match name.strip_prefix('-') {
                // Single-letter flags are not accepted with two dashes.
                Some(long) if long.split('=').next().is_some_and(|name| name.chars().count() > 1) => self.named(word, long),
                Some(_) => Err(self.unknown(word)),
                None if self.flag(name.split('=').next().unwrap_or(name)).is_some() => self.named(word, name),
                None => self.letters(word, name),
            },
        }
    }

    /// Whether `word` can be a flag's value, which requires that it is not a known flag itself.
    fn is_value(&self, word: &str) -> bool {
        let Some(name) = word.strip_prefix('-').filter(|name| !name.is_empty()) else { return true };
        let known = |name: &str| self.flag(name.split('=').next().unwrap_or(name)).is_some();
        let first = name.chars().next().map(String::from).unwrap_or_default();
        word.parse::<f64>().is_ok() || !(known(name.trim_start_matches('-')) || known(&first))
    }

    fn flag(&self, name: &str) -> Option<&'static Flag> {
        self.call.command.flags.iter().chain(COMMON).find(|flag| flag.name == name)
    }

    /// Parses a flag given by its full name, with an optional `=value`.
    fn named(&mut self, word: &str, name: &str) -> Result<(), Failure> {
        let (name, value) = name.split_once('=').map_or((name, None), |(name, value)| (name, Some(value)));
        let flag = self.flag(name).ok_or_else(|| self.unknown(word))?;
        match (value, flag.value) {
            (Some(_), None) => Err(self.unknown(word)),
            (None, Some(_)) => self.open(flag),
            (value, _) => self.set(flag, value),
        }
    }

    /// Parses combined single-letter flags. If one of them takes a value, the rest of the word is that value.
    fn letters(&mut self, word: &str, letters: &str) -> Result<(), Failure> {
        for (at, letter) in letters.char_indices() {
            let flag = self.flag(letter.encode_utf8(&mut [0; 4])).ok_or_else(|| self.unknown(word))?;
            let rest = &letters[at + letter.len_utf8()..];
            match flag.value {
                None => self.set(flag, None)?,
                Some(_) if rest.is_empty() => self.open(flag)?,
                Some(_) => return self.set(flag, Some(rest)),
            }
        }
        Ok(())
    }

    fn open(&mut self, flag: &'static Flag) -> Result<(), Failure> {
        self.require_value()?;
        self.open = Some(flag);
        Ok(())
    }

    fn set(&mut self, flag: &'static Flag, value: Option<&str>) -> Result<(), Failure> {
        self.require_value()?;
        if value == Some("") {
            return Err(self.call.wrong(&format!("The value of {} must not be empty", flag.dashed())));
        }
        self.call.flags.push((flag.name, value.map(str::to_owned)));
        Ok(())
    }

    fn require_value(&self) -> Result<(), Failure> {
        let Some((flag, Argument { name, .. })) = self.open.and_then(|flag| Some((flag, flag.value?))) else { return Ok(()) };
        Err(self.call.wrong(&format!("Missing argument for option: {} ({name})", flag.name)))
    }

    fn unknown(&self, word: &str) -> Failure {
        self.call.wrong(&format!("Unrecognized option: {word}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command;

    fn parse(line: &str) -> Result<Call, String> {
        let words: Vec<String> = line.split(' ').map(str::to_owned).collect();
        Call::parse(command::find(&words[0]).expect("a command"), &words[1..]).map_err(|failure| failure.to_string())
    }

    fn arguments(line: &str) -> String {
        parse(line).expect(line).arguments.into_iter().map(Option::unwrap_or_default).collect::<Vec<_>>().join(",")
    }

    #[test]
    fn words_are_assigned_to_the_arguments_that_no_flag_replaces() {
        for (line, expected) in [
            ("create /a --file f ip:::1:r", "/a,,ip:::1:r"),
            ("create /a  ip:::1:r", "/a,,ip:::1:r"),
            ("set /a --file f 3", "/a,,3"),
            ("set /a x 3", "/a,x,3"),
            ("delete /a 3", "/a,3"),
            ("ls2 /a true", "/a,true"),
        ] {
            assert_eq!(arguments(line), expected, "{line}");
        }
    }

    #[test]
    fn no_flag_may_be_empty_and_only_lists_of_members_may_be_repeated() {
        for command in command::all() {
            for flag in command.flag_groups().flatten().filter(|flag| flag.name != "help") {
                let once = format!("{}{}", flag.dashed(), if flag.value.is_some() { "=1" } else { "" });
                let twice = parse(&format!("{} {once} {once}", command.name));
                let is_list = command.name == "reconfig" && ["add", "remove", "members"].contains(&flag.name);
                assert_eq!(twice.is_err_and(|why| why.contains("only once")), !is_list, "{} {once}", command.name);
                let empty = parse(&format!("{} {} ", command.name, flag.dashed()));
                assert!(flag.value.is_none() || empty.is_err_and(|why| why.contains("must not be empty")), "{} {once}", command.name);
            }
        }
    }

    #[test]
    fn flags_may_appear_anywhere() {
        for line in ["set -sv 3 /a x", "set /a -v=3 x -s", "set -v3 /a -s -- x", "set -s /a -v 3 x"] {
            let call = parse(line).expect(line);
            assert_eq!((call.has("s"), call.value("v"), arguments(line)), (true, Some("3"), "/a,x,".to_owned()), "{line}");
        }
        assert_eq!(parse("set -v -1 /a -").expect("a negative number is a value").number("v").ok(), Some(Some(-1)));
        assert_eq!(arguments("set -- -a -b"), "-a,-b,");
        assert_eq!(parse("reconfig --add a -add b -remove 1").expect("long flags").values("add").collect::<Vec<_>>(), ["a", "b"]);
    }

    #[test]
    fn a_wrong_line_is_refused_with_the_usage() {
        for (line, part) in [
            ("ls -h /", "Unrecognized option: -h\nls [-s]"),
            ("get -s=1 /a", "Unrecognized option: -s=1"),
            ("get --s=1 /a", "Unrecognized option: --s=1"),
            ("delete -v", "Missing argument for option: v"),
            ("delete -v -v 3 /a", "Missing argument for option: v"),
            ("ls", "ls [-s] [-w] [-R] path"),
            ("set /a", "set [-s] [-v version] [-b] [--file file] path data"),
            ("setquota /a", "setquota -n val|-b val|-N val|-B val path"),
            ("addauth digest", "addauth scheme auth"),
            ("cp --keep --overwrite /a /b", "--overwrite and --keep cannot be used together"),
            ("set /a two words", "Too many arguments"),
            ("set /a x --file f", "Too many arguments"),
            ("delete /a 99 -v 0", "Too many arguments"),
        ] {
            let why = parse(line).expect_err(line);
            assert!(why.contains(part), "{line}: {why}");
        }
    }

    #[test]
    fn paths_are_checked_as_java_does() {
        for (path, part) in [
            ("", "> 0"),
            ("a", "start with"),
            ("//", "end with"),
            ("/c/./a", "relative paths not allowed @3"),
            ("/c/../a", "not allowed @4"),
            ("/c//a", "empty node name specified @3"),
            ("/c/\u{1b}[m", "invalid character"),
        ] {
            assert!(check_path(path).expect_err(path).to_string().contains(part), "{path}");
        }
        for path in ["/", "/a", "/a/...", "/ü b"] {
            assert!(check_path(path).is_ok(), "{path}");
        }
    }
}
