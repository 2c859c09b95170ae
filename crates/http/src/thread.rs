//! The thread that serves HTTP, and the few threads for work that blocks.

use std::io;
use std::sync::Arc;

use tokio::runtime::{Builder, Handle};
use tokio::sync::{Semaphore, oneshot};

use crate::{Handler, Options, listener};

/// The maximum number of concurrent [`blocking`] calls.
const BLOCKING_MAX: usize = 4;

/// A thread for any number of ports. Dropping it closes them and their connections.
pub struct HttpThread {
    runtime: Handle,
    _stop: oneshot::Sender<()>,
}

impl HttpThread {
    /// Starts the thread.
    ///
    /// # Errors
    /// When the runtime or the thread cannot be created.
    pub fn start() -> io::Result<Self> {
        let runtime = Builder::new_current_thread().thread_name("http-work").enable_all().build()?;
        let handle = runtime.handle().clone();
        let (stop, stopped) = oneshot::channel();
        std::thread::Builder::new().name("http".to_owned()).spawn(move || {
            let _ = runtime.block_on(stopped);
            runtime.shutdown_background();
        })?;
        Ok(Self { runtime: handle, _stop: stop })
    }

    /// Runs a task on the thread.
    pub fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.spawn_boxed(Box::pin(task));
    }

    fn spawn_boxed(&self, task: std::pin::Pin<Box<dyn Future<Output = ()> + Send>>) {
        self.runtime.spawn(task);
    }

    /// Serves a port.
    ///
    /// # Errors
    /// When the listener cannot be registered with the runtime.
    pub fn serve(&self, port: std::net::TcpListener, options: Options, handler: Arc<dyn Handler>) -> io::Result<()> {
        let _entered = self.runtime.enter();
        port.set_nonblocking(true)?;
        self.spawn(listener::accept(tokio::net::TcpListener::from_std(port)?, options, handler));
        Ok(())
    }
}

/// Runs `work` on another thread. Dropping the future cancels work that is still waiting, so disconnected clients leave no backlog.
///
/// # Panics
/// When the work panics.
pub async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    let (sender, result) = oneshot::channel();
    run_blocking(Box::new(move || drop(sender.send(work())))).await;
    result.await.expect("the work has ended without a panic")
}

async fn run_blocking(work: Box<dyn FnOnce() + Send>) {
    static TURNS: Semaphore = Semaphore::const_new(BLOCKING_MAX);
    let turn = TURNS.acquire().await;
    let task = tokio::task::spawn_blocking(move || {
        work();
        drop(turn);
    });
    if task.await.is_err_and(|error| error.is_cancelled()) {
        // The runtime is shutting down, and drops the caller next.
        std::future::pending::<()>().await;
    }
}
