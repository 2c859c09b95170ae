//! Thread beside the line editor: makes the first connection, and lists children for completion. So a silent server does not block the
//! editor.

use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender};

use super::complete::Listing;
use crate::context::Context;
use crate::output::Stream;

/// The work of the thread.
pub struct Background {
    /// The shell.
    pub context: Arc<Context>,
    /// Znodes whose children are wanted.
    pub questions: Receiver<String>,
    /// Their children.
    pub answers: Sender<Listing>,
    /// Told after the first attempt to connect.
    pub has_tried: Sender<()>,
}

impl Background {
    /// Works until the editor has gone.
    pub fn run(self) {
        if let Err(failure) = self.context.session().map(drop) {
            self.context.shared.print(Stream::Err, &format!("{failure}\nThe next command tries again"));
        }
        // The first prompt may not have waited so long.
        let _ = self.has_tried.send(());
        for parent in self.questions {
            if self.answers.send(Listing::read(&self.context, parent)).is_err() {
                return;
            }
        }
    }
}
