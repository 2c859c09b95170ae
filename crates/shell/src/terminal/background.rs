//! A background thread that opens the first connection and lists children for completion, so an unresponsive server cannot block the
//! editor.

use std::sync::mpsc::{Receiver, Sender};

use super::complete::Listing;
use crate::context::Context;
use crate::output::Stream;

/// Signals `has_tried` after the first connection attempt. Then lists the children of each path from `questions` until the editor exits.
pub(crate) fn run(context: &Context, questions: Receiver<String>, answers: &Sender<Listing>, has_tried: &Sender<()>) {
    if let Err(failure) = context.session().map(drop) {
        context.shared.print(Stream::Err, &format!("{failure}\nThe next command tries again"));
    }
    // The first prompt may already have stopped waiting for this signal.
    let _ = has_tried.send(());
    for parent in questions {
        if answers.send(Listing::read(context, parent)).is_err() {
            return;
        }
    }
}
