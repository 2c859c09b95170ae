//! Tests of connections when the memory of the server runs out.

use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use super::*;
use crate::tree::watch::modes;

const MIB: usize = 1 << 20;

/// Sets a memory limit of 100 MiB, with 6 MiB guaranteed to clients. The test sets the simulated process memory through the returned value.
fn limited(fixture: &Fixture) -> Arc<AtomicUsize> {
    let resident = Arc::new(AtomicUsize::new(0));
    let gauge = Arc::clone(&resident);
    fixture.context.stats.budget.set(100 * MIB, 6 * MIB, Box::new(move || gauge.load(Relaxed)));
    fixture.context.shared.watches.lock().memory_bytes = Arc::clone(&fixture.context.stats.budget.watches);
    resident
}

fn measure(fixture: &Fixture, resident: &AtomicUsize, mib: usize) {
    resident.store(mib * MIB, Relaxed);
    fixture.context.stats.measure_memory(&fixture.context.table);
}

fn watch(fixture: &Fixture, connection: &Connection, mib: usize) {
    let slot = connection.id().slot;
    for index in 0..mib * 16 {
        fixture.context.shared.watches.lock().add(slot, &format!("/{slot}/{index}{}", "w".repeat(64 << 10)), modes::DATA);
    }
}

/// Returns the first part of a setData frame whose body has `bytes` bytes.
fn partial_frame(bytes: usize) -> Vec<u8> {
    frame(OpCode::SET_DATA, bytes)[..2 * FREE_BYTES].to_vec()
}

#[test]
fn the_connection_using_the_most_memory_is_closed_only_at_the_memory_limit() {
    let mut fixture = Fixture::new(settings());
    let resident = limited(&fixture);
    let all = [fixture.session(), fixture.session(), fixture.session()];
    let open = || all.each_ref().map(|connection| phase(connection) == Phase::Open);
    watch(&fixture, &all[0], 8);
    watch(&fixture, &all[1], 20);
    queue_event(&all[2], 10 * MIB);
    measure(&fixture, &resident, 100);
    assert_eq!(open(), [true; 3]);
    measure(&fixture, &resident, 102);
    assert_eq!(open(), [true, false, true]);
    measure(&fixture, &resident, 102);
    assert_eq!(open(), [true, false, true], "the allocator has kept the memory, and closing more would gain nothing");
    measure(&fixture, &resident, 104);
    assert_eq!(open(), [true, false, true], "the closed connection's watches are freed first");
    let remaining_bytes = fixture.context.reclaim_dead_watches(usize::MAX);
    assert!((15 * MIB..17 * MIB).contains(&remaining_bytes), "only the excess is freed at once");
    measure(&fixture, &resident, 106);
    assert_eq!(open(), [true, false, false]);
}

#[test]
fn small_connections_stay_open_when_the_tree_uses_all_memory() {
    let mut fixture = Fixture::new(settings());
    let resident = limited(&fixture);
    let connection = fixture.session();
    watch(&fixture, &connection, 4);
    measure(&fixture, &resident, 300);
    assert_eq!(connection.account_input(&mut partial_frame(1_000_000), 0, Wait::Input), Wait::Input);
    assert_eq!(phase(&connection), Phase::Open);
}

#[test]
fn a_large_frame_waits_for_free_memory() {
    let mut fixture = Fixture::new(NetSettings { input_bytes_max: 1_500_000, ..settings() });
    let [first, second] = [fixture.session(), fixture.session()];
    let mut kept = [partial_frame(1_000_000), partial_frame(1_000_000)];
    assert_eq!(first.account_input(&mut kept[0], 0, Wait::Input), Wait::Input);
    assert_eq!(second.account_input(&mut kept[1], 0, Wait::Input), Wait::Retry);
    assert_eq!(first.handle(&frame(OpCode::SET_DATA, 1_000_000)).next, Wait::Input);
    first.account_input(&mut Vec::new(), 0, Wait::Input);
    assert_eq!(second.account_input(&mut kept[1], 0, Wait::Input), Wait::Input);
    assert_eq!([phase(&first), phase(&second)], [Phase::Open; 2]);
}

#[test]
fn a_large_reply_waits_until_a_stalled_reader_is_closed() {
    let mut fixture = Fixture::new(settings());
    let resident = limited(&fixture);
    let [stalled, reader] = [fixture.session(), fixture.session()];
    let request =
        CreateTxn { path: Some("/big".into()), data: Some(vec![0; 1_000_000].into()), acl: None, ephemeral: false, parent_c_version: 1 };
    let header = TxnHeader { client_id: 1, cxid: 1, zxid: 1, time: 1, type_: OpCode::CREATE.0 };
    fixture.context.shared.tree.write().apply(&Txn { header, body: Body::Create(request), digest: None }, &mut ());
    let mut read = frame(OpCode::GET_DATA, 9);
    read[12..20].copy_from_slice(b"\0\0\0\x04/big");
    read[20] = 0;
    measure(&fixture, &resident, 100);
    queue_event(&stalled, 5 * MIB);
    resident.store(100 * MIB, Relaxed);
    assert_eq!(reader.handle(&read), Handled { used: 0, next: Wait::Retry });
    assert_eq!(reader.handle(&frame(OpCode::PING, 0)).used, 12, "a small one passes");
    while reader.handle(&read).used == 0 {
        std::thread::sleep(Duration::from_millis(50));
    }
    assert_eq!([phase(&stalled), phase(&reader)], [Phase::Closed, Phase::Open]);
}
