//! Implements the line editor's traits for completion, hints and highlighting.

use std::borrow::Cow;
use std::cell::RefCell;
use std::rc::Rc;

use rustyline::completion::{Completer, FilenameCompleter, Pair};
use rustyline::highlight::{CmdKind, Highlighter};
use rustyline::hint::{Hint, Hinter};
use rustyline::validate::Validator;
use rustyline::{CompletionType, Context, Helper};

use super::complete::{Znodes, complete};
use super::hint::hint;
use crate::command;

const GREEN: &str = "\x1b[32m";
const YELLOW: &str = "\x1b[33m";
const RED: &str = "\x1b[31m";
const BOLD: &str = "\x1b[1m";
const DIM: &str = "\x1b[2m";
const PLAIN: &str = "\x1b[0m";

/// The line editor passes only the text of the prompt, whose format is zkCli's.
fn is_connected_in_zkcli_prompt(prompt: &str) -> bool {
    prompt.contains("(CONNECTED)")
}

/// Provides completion, hints and highlighting to rustyline.
#[derive(Clone)]
pub(crate) struct LineHelper {
    znodes: Rc<RefCell<Znodes>>,
    files: Rc<FilenameCompleter>,
    has_colours: bool,
}

impl LineHelper {
    /// Completes with `znodes`.
    #[must_use]
    pub(crate) fn new(znodes: Znodes, has_colours: bool) -> Self {
        Self { znodes: Rc::new(RefCell::new(znodes)), files: Rc::new(FilenameCompleter::new()), has_colours }
    }
}

/// A display-only hint, which cannot be inserted into the line.
pub(crate) struct UsageHint(String);

impl Hint for UsageHint {
    fn display(&self) -> &str {
        &self.0
    }

    fn completion(&self) -> Option<&str> {
        None
    }
}

impl Helper for LineHelper {}

impl Validator for LineHelper {}

impl Completer for LineHelper {
    type Candidate = Pair;

    fn complete(&self, line: &str, pos: usize, _: &Context<'_>) -> rustyline::Result<(usize, Vec<Pair>)> {
        let found = complete(&line[..pos], &mut self.znodes.borrow_mut());
        if found.is_file {
            return self.files.complete_path(line, pos);
        }
        let pairs = found.candidates.into_iter().map(|candidate| Pair { display: candidate.shown, replacement: candidate.text });
        Ok((found.start, pairs.collect()))
    }
}

impl Hinter for LineHelper {
    type Hint = UsageHint;

    fn hint(&self, line: &str, pos: usize, _: &Context<'_>) -> Option<UsageHint> {
        // Without colours a hint would look as if it had been typed.
        (self.has_colours && pos == line.len()).then(|| hint(line)).flatten().map(UsageHint)
    }
}

impl Highlighter for LineHelper {
    /// Shows the first word in bold if it is a command, and in red if it is complete but unknown.
    fn highlight<'l>(&self, line: &'l str, _: usize) -> Cow<'l, str> {
        let name = line.split(char::is_whitespace).next().unwrap_or_default();
        let rest = &line[name.len()..];
        match (name, command::find(name)) {
            ("", _) => Cow::Borrowed(line),
            (_, Some(_)) => Cow::Owned(format!("{BOLD}{name}{PLAIN}{rest}")),
            (_, None) if rest.is_empty() => Cow::Borrowed(line),
            (_, None) => Cow::Owned(format!("{RED}{name}{PLAIN}{rest}")),
        }
    }

    /// Shows the connection state in green if it is CONNECTED, and in yellow otherwise.
    fn highlight_prompt<'b, 's: 'b, 'p: 'b>(&'s self, prompt: &'p str, _: bool) -> Cow<'b, str> {
        let colour = if is_connected_in_zkcli_prompt(prompt) { GREEN } else { YELLOW };
        match (prompt.rfind('('), prompt.rfind(')')) {
            (Some(open), Some(close)) if self.has_colours && open < close => {
                Cow::Owned(format!("{}{colour}{}{PLAIN}{}", &prompt[..=open], &prompt[open + 1..close], &prompt[close..]))
            }
            _ => Cow::Borrowed(prompt),
        }
    }

    fn highlight_hint<'h>(&self, hint: &'h str) -> Cow<'h, str> {
        Cow::Owned(format!("{DIM}{hint}{PLAIN}"))
    }

    fn highlight_candidate<'c>(&self, candidate: &'c str, _: CompletionType) -> Cow<'c, str> {
        Cow::Borrowed(candidate)
    }

    fn highlight_char(&self, _: &str, _: usize, _: CmdKind) -> bool {
        true
    }
}
