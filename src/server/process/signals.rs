//! Handles signals: SIGTERM and SIGINT stop the server, SIGHUP reloads its configuration, and SIGQUIT logs its state.

use std::io;
use std::sync::{Arc, OnceLock};

use tokio::runtime::Runtime;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::watch;

use super::log_output::finish_log;
use crate::server::audit::Operator;
use crate::server::operator::reload::Reloader;
use crate::server::operator::view::NodeView;

/// Counts SIGTERM and SIGINT. Until the returned sender has a subscriber, a signal exits immediately, which is safe while data is being
/// loaded. Handlers are needed even then, because PID 1 in a container has no default signal actions.
pub(in crate::server) fn stop_signals(runtime: &Runtime) -> io::Result<watch::Sender<u64>> {
    let _context = runtime.enter();
    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    let stop = watch::Sender::new(0);
    let sender = stop.clone();
    runtime.spawn(async move {
        for count in 1.. {
            tokio::select! {
                _ = terminate.recv() => tracing::info!("SIGTERM: stopping"),
                _ = interrupt.recv() => tracing::info!("SIGINT: stopping"),
            }
            if sender.send(count).is_err() {
                finish_log();
                std::process::exit(0);
            }
        }
    });
    Ok(stop)
}

/// Installs the SIGHUP handler. A signal that arrives during startup stays pending until [`reload_on`] runs.
pub(in crate::server) fn reload_signal(runtime: &Runtime) -> io::Result<Signal> {
    let _context = runtime.enter();
    signal(SignalKind::hangup())
}

/// Reloads the configuration on each SIGHUP. Signals that arrive during a reload are merged into one further reload.
pub(in crate::server) async fn reload_on(mut hangup: Signal, reloader: Arc<Reloader>) {
    while hangup.recv().await.is_some() {
        tracing::info!("SIGHUP: reloading");
        let reloader = Arc::clone(&reloader);
        let _ = tokio::task::spawn_blocking(move || reloader.reload(Operator::Signal)).await;
    }
}

/// Logs the server's state on SIGQUIT, and ignores SIGUSR1 and SIGUSR2. SIGQUIT must not kill the process, because operators send it to
/// ZooKeeper for a thread dump (`kill -3`, `jstack`, `jcmd`). `view` is set once the server opens its ports.
pub(in crate::server) fn handle_other_signals(runtime: &Runtime, view: Arc<OnceLock<Arc<NodeView>>>) -> io::Result<()> {
    let _context = runtime.enter();
    let mut quit = signal(SignalKind::quit())?;
    runtime.spawn(async move {
        while quit.recv().await.is_some() {
            match view.get().cloned() {
                // `log_state` waits for locks, so it must not run on a tokio worker.
                Some(view) => drop(tokio::task::spawn_blocking(move || view.log_state())),
                None => tracing::info!("SIGQUIT: the server is starting, and has no port open yet"),
            }
        }
    });
    for (kind, name) in [(SignalKind::user_defined1(), "SIGUSR1"), (SignalKind::user_defined2(), "SIGUSR2")] {
        let mut ignored = signal(kind)?;
        runtime.spawn(async move {
            while ignored.recv().await.is_some() {
                tracing::info!("{name}: ignored");
            }
        });
    }
    Ok(())
}
