//! Asks the operator before a command overwrites or deletes data.
//!
//! Only `--yes` or an answer on a terminal is consent. Piped input is not, because it was written before the question was known.

use std::io::{self, IsTerminal, Write};

/// Why a command may not continue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NoConsent {
    /// Nobody can be asked, and `--yes` was not given.
    NoTerminal,
    /// The answer was not `y` or `yes`.
    Declined,
}

/// Asks `question` on the terminal, unless the command line `has_yes`.
///
/// # Errors
/// When the operator has not consented.
pub fn ask(question: &str, has_yes: bool) -> Result<(), NoConsent> {
    if has_yes {
        return Ok(());
    }
    if !io::stdin().is_terminal() {
        return Err(NoConsent::NoTerminal);
    }
    let mut answer = String::new();
    let asked = write!(io::stderr(), "{question} [y/N] ").and_then(|()| io::stdin().read_line(&mut answer));
    let is_yes = asked.is_ok() && matches!(answer.trim().to_ascii_lowercase().as_str(), "y" | "yes");
    is_yes.then_some(()).ok_or(NoConsent::Declined)
}
