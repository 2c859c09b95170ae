//! Runs the timers that expire sessions and drive Zab's timeouts.

use std::sync::Arc;
use std::time::Duration;

use paddock_event_loop::{Handler, Next, Ready};
use tokio::time::sleep;

use super::node::Node;
use crate::net::IdleConnections;
use crate::replica::Input;
use crate::zab;

/// Sends the replica a tick at every multiple of `tickTime`, because session expiry times are rounded to those multiples.
pub(super) async fn tick(node: Arc<Node>, tick_time_ms: i64) {
    let mut silence = IdleConnections::new(tick_time_ms);
    loop {
        let now_ms = node.clock.now().monotonic_ms;
        let wait_ms = tick_time_ms - now_ms.rem_euclid(tick_time_ms);
        sleep(Duration::from_millis(wait_ms as u64)).await;
        silence.look(&node.table, node.clock.now().monotonic_ms);
        node.submit(vec![Input::Tick]);
    }
}

/// Delivers Zab's ticks. It shares the peer connections' event loop, so a heartbeat can postpone the timer without waking another thread.
pub(super) struct CoreTicks(pub(super) Arc<Node>);

impl Handler for CoreTicks {
    fn run(&mut self, _: Ready) -> Next {
        let Self(node) = self;
        let Some(ensemble) = &node.ensemble else { return Next::Done };
        if ensemble.wake.is_due(node.clock.monotonic().now_ms()) {
            node.submit(vec![Input::Zab(zab::Input::Tick)]);
        }
        Next::Wait(ensemble.wake.due(node.clock.monotonic().now_ms()))
    }
}
