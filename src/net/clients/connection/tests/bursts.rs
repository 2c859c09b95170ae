//! Tests that bursts of watches, events, connections and slow requests neither block other clients nor exhaust memory.

use std::io::{Read, Write};
use std::net::Shutdown;
use std::os::unix::net::UnixStream;
use std::time::Instant;

use paddock_event_loop::{Handler, Next, Ready};

use super::*;
use crate::net::clients::watch_sweep::{STEP_WATCHES, WatchSweep};
use crate::tree::watch::modes;

const PATIENCE: Duration = Duration::from_secs(60);

/// Closes a new connection that has `count` watches, and returns its slot.
fn close_with_watches(fixture: &mut Fixture, count: usize) -> u32 {
    let connection = fixture.session();
    let slot = connection.id().slot;
    (0..count).for_each(|index| fixture.context.shared.watches.lock().add(slot, &format!("/{index}"), modes::DATA));
    connection.close();
    connection.leave();
    slot
}

/// Sends a word to the event loop, which has one thread, and closes the sending side.
fn send_word(fixture: &Fixture, word: &str) -> UnixStream {
    let _runtime = fixture.runtime.enter();
    let mut client = fixture.context.connect_in_process(([127, 0, 0, 1], 1).into(), Arc::new([])).expect("no limit");
    client.set_nonblocking(false).and_then(|()| client.set_read_timeout(Some(PATIENCE))).expect("an open socket");
    client.write_all(word.as_bytes()).and_then(|()| client.shutdown(Shutdown::Write)).expect("an open socket");
    client
}

fn read_answer(client: UnixStream) -> String {
    std::io::read_to_string(client).expect("an answer")
}

#[test]
fn watches_are_removed_in_steps_and_no_new_connection_inherits_them() {
    let mut fixture = Fixture::new(NetSettings { connections_per_address_max: 2, ..settings() });
    let slot = close_with_watches(&mut fixture, STEP_WATCHES + 7);
    let mut sweep = WatchSweep(Arc::clone(&fixture.context));
    assert_eq!(sweep.run(Ready::default()), Next::Again);
    assert_eq!(fixture.context.shared.watches.lock().total(), 7);
    assert!(fixture.context.table.is_empty());
    assert_ne!(fixture.session().id().slot, slot);
    assert_eq!(sweep.run(Ready::default()), Next::Done);
    assert_eq!(fixture.session().id().slot, slot);
}

#[test]
fn the_event_loop_removes_watches_after_each_burst() {
    let mut fixture = Fixture::new(settings());
    assert_eq!(read_answer(send_word(&fixture, "ruok")), "ruok");
    let deadline = Instant::now() + PATIENCE;
    for _ in 0..2 {
        close_with_watches(&mut fixture, 3 * STEP_WATCHES);
        while fixture.context.shared.watches.lock().total() > 0 {
            assert!(Instant::now() < deadline, "watches remain");
            std::thread::yield_now();
        }
    }
}

#[test]
fn the_connection_table_shrinks_without_reusing_ids() {
    let mut fixture = Fixture::new(settings());
    let burst: Vec<_> = (0..40).map(|_| fixture.session()).collect();
    burst[1..].iter().for_each(|connection| connection.leave());
    assert!(fixture.context.table.capacity() < 8);
    assert_eq!(fixture.session().id().slot, burst[1].id().slot);
    burst[1..].iter().for_each(|connection| connection.leave());
    assert_eq!(fixture.context.table.len(), 2);
}

#[test]
fn a_long_list_blocks_neither_the_event_loop_nor_slow_reads_nor_mntr() {
    let fixture = Fixture::new(settings());
    let gate = fixture.inbox.list_gate.lock();
    let lists = [send_word(&fixture, "wchc"), send_word(&fixture, "wchc")];
    for word in ["ruok", "mntr", "mntr", "stat"] {
        assert_eq!(read_answer(send_word(&fixture, word)), word);
    }
    assert!(fixture.context.begin_slow_request(&Arc::default(), &mut None).is_some());
    drop(gate);
    assert_eq!(lists.map(read_answer), ["wchc"; 2]);
}

#[test]
fn a_connection_that_cannot_use_the_permit_passes_it_on() {
    let mut fixture = Fixture::new(settings());
    let waiting = [fixture.session(), fixture.session(), fixture.session()];
    fixture.grow_ephemerals(200);
    let read = frame(OpCode::GET_EPHEMERALS, 4);
    let run = |index: usize| waiting[index].wait_after(waiting[index].handle(&read).next, read.len()).1;
    let woken = || waiting.each_ref().map(|connection| was_woken(connection));
    let permit = fixture.context.begin_slow_request(&Arc::default(), &mut None);
    assert_eq!([0, 1, 2].map(run), [Wait::Permit; 3]);
    queue_event(&waiting[0], OUTPUT_BYTES_PAUSE);
    drop(permit);
    assert_eq!(woken(), [true, false, false]);
    assert_eq!(run(0), Wait::Wake);
    assert_eq!(woken(), [false, true, false]);
    waiting[1].abandon();
    assert_eq!(woken(), [false, false, true]);
    assert_eq!(run(2), Wait::Input);
}

#[test]
fn the_events_of_one_batch_stay_within_the_output_limit() {
    const LIMIT: usize = 200_000;
    const EVENT_BYTES: usize = 1000;
    let mut fixture = Fixture::new(NetSettings { output_bytes_max: LIMIT, ..settings() });
    let stalled = fixture.session();
    let reader = fixture.session();
    let mut peer = fixture.peers.pop().expect("connected").into_std().expect("an open socket");
    peer.set_nonblocking(false).and_then(|()| peer.set_read_timeout(Some(PATIENCE))).expect("an open socket");
    let mut unread_bytes = 0;
    while phase(&stalled) == Phase::Open {
        queue_event(&stalled, EVENT_BYTES);
        queue_event(&reader, EVENT_BYTES);
        assert!(fixture.context.stats.output.bytes() <= LIMIT + 2 * FREE_BYTES);
        let sent_bytes = unread_bytes + EVENT_BYTES - reader.output_bytes();
        peer.read_exact(&mut vec![0; sent_bytes]).expect("no event is lost");
        unread_bytes = reader.output_bytes();
    }
    assert_eq!(phase(&reader), Phase::Open);
}

#[test]
fn events_for_a_held_connection_close_the_largest_backlog_instead() {
    let mut fixture = Fixture::new(NetSettings { output_bytes_max: 200_000, ..settings() });
    let stalled = fixture.session();
    let held = fixture.session();
    queue_event(&stalled, 190_000);
    held.state.lock().output.hold();
    (0..40).for_each(|_| queue_event(&held, 1000));
    assert_eq!([phase(&stalled), phase(&held)], [Phase::Closed, Phase::Open]);
}
