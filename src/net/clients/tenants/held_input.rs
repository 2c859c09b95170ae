//! Answers the pings of a rate-limited connection immediately, ahead of its buffered requests.
//!
//! This is the only exception to the reply order. It is safe because clients match ping replies separately. It is necessary because some
//! clients disconnect if a ping reply is late, even while other replies arrive. Never send an unsolicited ping reply: the Rust client
//! treats that as an error.

use crate::net::clients::connection::Connection;
use crate::net::clients::connection::requests::{Cut, cut, header};
use crate::net::clients::stats::Done;
use crate::proto::op_code::OpCode;
use crate::replica::View;
use crate::tree::watch::WatchAccess;

/// Removes the pings from the complete frames in `buffered`, and returns their xids.
fn take_pings(buffered: &mut Vec<u8>, frame_bytes_max: usize) -> Vec<i32> {
    let mut pings = Vec::new();
    let mut read = 0;
    let mut written = 0;
    while let Cut::Frame(frame) = cut(&buffered[read..], frame_bytes_max) {
        let bytes = 4 + frame.len();
        if let Some((xid, OpCode::PING, _)) = header(frame) {
            pings.push(xid);
        } else {
            if written < read {
                buffered.copy_within(read..read + bytes, written);
            }
            written += bytes;
        }
        read += bytes;
    }
    buffered.drain(written..read);
    pings
}

impl Connection {
    /// Answers and removes the pings in `buffered`, which must start at a frame boundary.
    pub(in crate::net::clients) fn answer_held_pings(&self, buffered: &mut Vec<u8>) {
        let context = &self.context;
        let before = buffered.len();
        let pings = take_pings(buffered, context.settings.frame_bytes_max);
        if pings.is_empty() {
            return;
        }
        let now_ms = context.now_ms();
        let tree = context.tree();
        let mut done = Done::default();
        let mut view = View { tree: &tree, watches: WatchAccess::Free(&context.shared.watches) };
        let mut state = self.state.lock();
        let identities = state.identities.clone();
        for &xid in &pings {
            self.answer_read(&mut state, &mut view, (xid, OpCode::PING, &[], None), Some(&identities), (now_ms, now_ms), &mut done);
        }
        state.stats.received += pings.len() as u64;
        state.account.pings_when_held = true;
        state.heard(now_ms);
        drop(state);
        drop(tree);
        context.stats.add_received(pings.len() as u64, (before - buffered.len()) as u64);
        context.stats.add_done(&done);
        self.flush();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_complete_ping_frames_are_removed() {
        let ping = [0, 0, 0, 8, 255, 255, 255, 254, 0, 0, 0, 11];
        let get = [&[0, 0, 0, 20, 0, 0, 0, 1, 0, 0, 0, 4][..], &ping].concat();
        let mut buffered = [&ping[..], &get, &ping, &get, &ping, &ping[..5]].concat();
        assert_eq!(take_pings(&mut buffered, 100), [-2; 3]);
        assert_eq!(buffered, [&get[..], &get, &ping[..5]].concat());
    }
}
