//! Answers slow four-letter words on a background thread, so that they delay no client request.
//!
//! A queue answers one word at a time, which bounds the CPU and memory that monitors can use. Its thread exits when the queue is empty.

use std::collections::VecDeque;
use std::sync::Arc;
use std::thread;

use parking_lot::Mutex;

use super::context::Context;
use crate::admin::Word;
use crate::ids::ConnectionId;

/// The words that wait for the thread. `None` while no thread runs.
#[derive(Default)]
pub(super) struct WordQueue(Mutex<Option<VecDeque<(ConnectionId, Word)>>>);

impl WordQueue {
    /// Adds a word, and returns true if the caller must start the thread.
    fn push(&self, id: ConnectionId, word: Word) -> bool {
        let mut queue = self.0.lock();
        let was_idle = queue.is_none();
        queue.get_or_insert_default().push_back((id, word));
        was_idle
    }

    /// Takes the next word. After `None`, the thread must exit.
    fn pop(&self) -> Option<(ConnectionId, Word)> {
        let mut queue = self.0.lock();
        queue.take_if(|words| words.is_empty());
        queue.as_mut()?.pop_front()
    }
}

impl Context {
    /// Queues a connection's word. The caller must hold no lock.
    pub(super) fn queue_word(self: &Arc<Self>, id: ConnectionId, word: Word) {
        let index = word.queue_index();
        if !self.word_queues[index].push(id, word) {
            return;
        }
        let context = Arc::clone(self);
        let answer_all = move || {
            while let Some((id, word)) = context.word_queues[index].pop() {
                if let Some(connection) = context.table.get(id) {
                    connection.answer_queued_word(word);
                }
            }
        };
        // Monitoring must still work when the process has reached its thread limit.
        if thread::Builder::new().name("four-letter".to_owned()).spawn(answer_all.clone()).is_err() {
            answer_all();
        }
    }
}
