//! Completion of commands, flags, fixed words, znode paths and file names.

use std::sync::mpsc::{Receiver, Sender};
use std::time::{Duration, Instant};

use paddock_console::characters::is_unsafe;

use crate::command::{self, Argument, Command, Flag, Kind};
use crate::context::Context;
use crate::options::COMMON;
use crate::words;

/// Completion skips znodes with more children than this, because a list of several megabytes would delay the server and the user.
const CHILDREN_MAX: i32 = 100_000;
/// How long to wait for a child list. A late reply is used for the next Tab.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(1);
/// How long a child list is cached, so that a second Tab needs no request.
const FRESH: Duration = Duration::from_secs(3);

/// The children of a znode.
#[derive(Clone, Debug)]
pub(crate) struct Listing {
    parent: String,
    children: Vec<String>,
    read: Instant,
}

impl Listing {
    /// Reads the children. Without a connection, or without the right to read them, there are none.
    #[must_use]
    pub(crate) fn read(context: &Context, parent: String) -> Self {
        let mut children = Vec::new();
        if let Ok(mut session) = context.session() {
            let count = session.exists(&parent, false).ok().flatten().map_or(0, |stat| stat.num_children);
            if (1..=CHILDREN_MAX).contains(&count) {
                children = session.children(&parent, false).unwrap_or_default();
            }
        }
        Self::new(parent, children)
    }

    fn new(parent: String, mut children: Vec<String>) -> Self {
        // Omit names that contain terminal control characters, because they cannot be typed either.
        children.retain(|name| !name.contains(is_unsafe));
        children.sort_unstable();
        Self { parent, children, read: Instant::now() }
    }
}

/// Fetches child lists through the background thread, so that an unresponsive server does not block the editor.
pub(crate) struct Znodes {
    questions: Sender<String>,
    answers: Receiver<Listing>,
    last: Option<Listing>,
}

impl Znodes {
    /// Takes the channels to and from the background thread.
    #[must_use]
    pub(crate) fn new(questions: Sender<String>, answers: Receiver<Listing>) -> Self {
        Self { questions, answers, last: None }
    }

    /// Returns the children of `parent` that start with `prefix`, if the list arrives in time.
    fn children(&mut self, parent: &str, prefix: &str) -> Vec<String> {
        self.last = self.answers.try_iter().last().or(self.last.take());
        let is_known = |listing: &Listing| listing.parent == parent && listing.read.elapsed() < FRESH;
        if !self.last.as_ref().is_some_and(is_known) && self.questions.send(parent.to_owned()).is_ok() {
            let deadline = Instant::now() + ANSWER_TIMEOUT;
            while let Ok(listing) = self.answers.recv_timeout(deadline.saturating_duration_since(Instant::now())) {
                let is_it = listing.parent == parent;
                self.last = Some(listing);
                if is_it {
                    break;
                }
            }
        }
        let listing = self.last.as_ref().filter(|listing| listing.parent == parent);
        let names = listing.into_iter().flat_map(|listing| &listing.children);
        names.filter(|name| name.starts_with(prefix)).cloned().collect()
    }
}

/// A possible replacement for the word at the cursor.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Candidate {
    /// Shown in the list.
    pub shown: String,
    /// Put into the line.
    pub text: String,
}

/// The start of the word at the cursor, and its possible replacements.
pub(crate) struct Completion {
    /// The word's byte offset, including any opening quote.
    pub start: usize,
    /// The candidates.
    pub candidates: Vec<Candidate>,
    /// Whether the word is a file name, which the editor completes itself.
    pub is_file: bool,
}

/// Completes the word that ends at the end of `line`.
pub(crate) fn complete(line: &str, znodes: &mut Znodes) -> Completion {
    let (before, start, quote) = word_at_end(line);
    let typed = &line[start + quote.map_or(0, char::len_utf8)..];
    let fixed = |texts: Vec<String>| -> Vec<Candidate> {
        let fitting = texts.into_iter().filter(|text| text.starts_with(typed));
        fitting.map(|text| Candidate { text: format!("{text} "), shown: text }).collect()
    };
    let mut is_file = false;
    let candidates = match expected(&before, typed) {
        Expected::Nothing => Vec::new(),
        Expected::Words(words) => fixed(words),
        Expected::Argument(kind) => match kind {
            Kind::Path | Kind::RemotePath => paths(typed, quote, znodes),
            Kind::OneOf(words) => fixed(words.iter().map(|word| (*word).to_owned()).collect()),
            Kind::Command => fixed(command_names()),
            Kind::File => {
                is_file = true;
                Vec::new()
            }
            Kind::Server | Kind::Acl | Kind::Number | Kind::Text => Vec::new(),
        },
    };
    Completion { start, candidates, is_file }
}

/// Returns the words before the last word, the offset of the last word, and its opening quote if any.
fn word_at_end(line: &str) -> (Vec<String>, usize, Option<char>) {
    match words::locate(line) {
        Ok(mut located) => {
            let last = located.pop_if(|word| word.end == line.len());
            let start = last.map_or(line.len(), |word| word.start);
            let quote = line[start..].chars().next().filter(|c| matches!(c, '"' | '\''));
            (located.into_iter().map(|word| word.text).collect(), start, quote)
        }
        Err(open) => {
            let start = line.char_indices().nth(open.at - 1).map_or(line.len(), |(start, _)| start);
            (words::split(&line[..start]).unwrap_or_default(), start, Some(open.quote))
        }
    }
}

/// What is expected at the cursor.
enum Expected {
    Nothing,
    Words(Vec<String>),
    Argument(Kind),
}

fn expected(before: &[String], typed: &str) -> Expected {
    let Some((name, before)) = before.split_first() else { return Expected::Words(command_names()) };
    let Some(command) = command::find(name) else { return Expected::Nothing };
    let flag = |word: &str| {
        let name = word.strip_prefix('-').map(|name| name.trim_start_matches('-'))?;
        command.flags.iter().chain(COMMON).find(|flag| flag.name == name)
    };
    if let Some(Argument { kind, .. }) = before.last().and_then(|word| flag(word)?.value) {
        return Expected::Argument(kind);
    }
    if typed.starts_with('-') {
        return Expected::Words(flag_names(command));
    }
    let mut position = 0;
    let mut is_value = false;
    for word in before {
        let is_flag = word.len() > 1 && word.starts_with('-');
        position += usize::from(!is_flag && !is_value);
        is_value = flag(word).is_some_and(|flag| flag.value.is_some());
    }
    let argument = command.arguments.get(position);
    argument.map_or(Expected::Nothing, |argument| Expected::Argument(argument.kind))
}

fn command_names() -> Vec<String> {
    command::all().into_iter().map(|command| command.name.to_owned()).collect()
}

fn flag_names(command: &Command) -> Vec<String> {
    command.flags.iter().chain(COMMON).map(Flag::dashed).collect()
}

/// Completes the last component of a path. A unique match is a valid path as it stands, and ends the word unless it has children.
fn paths(typed: &str, quote: Option<char>, znodes: &mut Znodes) -> Vec<Candidate> {
    let Some(slash) = typed.rfind('/').filter(|_| typed.starts_with('/')) else {
        // The paths of another server are not looked up.
        return if typed.is_empty() { vec![Candidate { shown: "/".to_owned(), text: "/".to_owned() }] } else { Vec::new() };
    };
    let above = &typed[..=slash];
    let prefix = &typed[slash + 1..];
    let parent = if slash == 0 { "/" } else { &typed[..slash] };
    let mut names = znodes.children(parent, prefix);
    let has = |c: char| above.contains(c) || names.iter().any(|name| name.contains(c));
    let free_quote = if has('"') && !has('\'') { '\'' } else { '"' };
    let quote = quote.or_else(|| names.iter().any(|name| name.contains(char::is_whitespace)).then_some(free_quote));
    // There is no escape character, so a quoted word cannot contain its own quote.
    names.retain(|name| quote.is_none_or(|quote| !above.contains(quote) && !name.contains(quote)));
    let open = quote.map_or_else(String::new, String::from);
    if let [only] = &names[..] {
        let path = format!("{above}{only}");
        let end = if znodes.children(&path, "").is_empty() { " " } else { "" };
        return vec![Candidate { text: format!("{open}{path}{open}{end}"), shown: only.clone() }];
    }
    names.into_iter().map(|name| Candidate { text: format!("{open}{above}{name}"), shown: name }).collect()
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;
    use std::thread;

    use super::*;

    /// Completes in a tree with these children.
    fn texts(line: &str, tree: &'static [(&'static str, &'static [&'static str])]) -> (usize, Vec<String>) {
        let (asked, questions) = mpsc::channel::<String>();
        let (answers, answered) = mpsc::channel();
        let server = thread::spawn(move || {
            for parent in questions {
                let children = tree.iter().find(|(path, _)| *path == parent).map_or(&[][..], |(_, children)| *children);
                let children = children.iter().map(|name| (*name).to_owned()).collect();
                answers.send(Listing::new(parent, children)).expect("is read");
            }
        });
        let mut znodes = Znodes::new(asked, answered);
        let done = complete(line, &mut znodes);
        drop(znodes);
        server.join().expect("ends");
        (done.start, done.candidates.into_iter().map(|candidate| candidate.text).collect())
    }

    #[test]
    fn commands_and_flags_are_completed() {
        assert!(texts("ge", &[]).1.contains(&"get ".to_owned()));
        assert!(texts("get -", &[]).1.contains(&"-s ".to_owned()));
        assert_eq!(texts("nonsense /", &[]).1, [""; 0]);
        assert!(texts("help ge", &[]).1.contains(&"get ".to_owned()));
    }

    #[test]
    fn paths_are_completed_below_their_parent() {
        const TREE: &[(&str, &[&str])] = &[("/", &["app", "apple", "b c", "d"]), ("/d", &["e"]), ("/app", &["x"]), ("/app/x", &[])];
        assert_eq!(texts("get ", TREE), (4, vec!["/".to_owned()]));
        assert_eq!(texts("get -s /ap", TREE), (7, vec!["/app".to_owned(), "/apple".to_owned()]));
        assert_eq!(texts("get /app/", TREE), (4, vec!["/app/x ".to_owned()]));
        assert_eq!(texts("get /b", TREE), (4, vec!["\"/b c\" ".to_owned()]));
        assert_eq!(texts("ls /apple", TREE), (3, vec!["/apple ".to_owned()]));
        assert_eq!(texts("get \"/b c", TREE), (4, vec!["\"/b c\" ".to_owned()]));
        assert_eq!(texts("ls /d", TREE), (3, vec!["/d".to_owned()]), "it has children");
        assert_eq!(texts("ls /b", &[("/", &["b c"]), ("/b c", &["x"])]).1, ["\"/b c\""]);
        assert_eq!(texts("get /app /", TREE).1, [""; 0], "get takes one path");
    }

    #[test]
    fn a_name_with_a_quote_is_completed_so_that_it_can_be_read_back() {
        const TREE: &[(&str, &[&str])] = &[("/", &["a\"b", "c \"d\"", "e's f", "g \"h's\""])];
        for (line, path) in [("get /a", "/a\"b"), ("get '/a", "/a\"b"), ("get /c", "/c \"d\""), ("get /e", "/e's f")] {
            assert_eq!(words::split(&texts(line, TREE).1.concat()).expect("closed quotes"), [path], "{line}");
        }
        for line in ["get \"/a", "get '/e", "get /g"] {
            assert_eq!(texts(line, TREE).1, [""; 0], "{line}");
        }
    }
}
