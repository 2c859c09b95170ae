//! The test that every engine has to pass.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::{Batch, Engine, EngineView, Model};

pub(crate) type Keys = BTreeMap<Vec<u8>, Vec<u8>>;

pub(crate) fn scan(view: &dyn EngineView, from: &[u8], to: &[u8], most: usize) -> Keys {
    let mut keys = Keys::new();
    view.scan(from, to, &mut |key, value| {
        assert!(keys.last_key_value().is_none_or(|(last, _)| &last[..] < key));
        assert_eq!(view.get(key).as_deref(), Some(value));
        keys.insert(key.to_vec(), value.to_vec());
        keys.len() < most
    });
    keys
}

pub(crate) fn all(view: &dyn EngineView) -> Keys {
    scan(view, b"", b"\xff", usize::MAX)
}

fn key(random: &mut fastrand::Rng) -> Vec<u8> {
    [b'z', random.u8(..3), random.u8(..100)].repeat(if random.u8(..10) == 0 { 60 } else { 1 })
}

fn change(keys: &mut Keys, random: &mut fastrand::Rng) -> Batch {
    let mut batch = Batch::default();
    for _ in 0..random.usize(..60) {
        let key = key(random);
        if let Some(&length) = [0, 1, 127, 128, 16_384].get(random.usize(..7)) {
            keys.insert(key.clone(), vec![random.u8(..); length]);
            batch.put(&key, &keys[&key]);
        } else {
            batch.delete(&key);
            keys.remove(&key);
        }
    }
    if random.bool() {
        batch.sort();
    }
    batch
}

fn check_reads(engine: &dyn Engine, keys: &Keys, random: &mut fastrand::Rng) {
    let mut asked: Vec<_> = (0..40).map(|_| key(random)).collect();
    asked.sort();
    let expected: Vec<_> = asked.iter().map(|key| keys.get(key).cloned()).collect();
    for (key, value) in asked.iter().zip(&expected) {
        assert_eq!(&engine.get_cached(key).unwrap_or_else(|_| engine.get(key)), value);
    }
    assert!(engine.get_many(&asked.iter().map(Vec::as_slice).collect::<Vec<_>>()) == expected);
    let from = key(random);
    let to = key(random);
    assert!(scan(&*engine.view(), &from, &to, 20).iter().eq(keys.iter().filter(|(key, _)| (&from..&to).contains(key)).take(20)));
}

/// Tests an engine against a reference map. `restart` first opens an empty engine, and later reopens it as after a crash.
pub(crate) fn check(restart: &mut dyn FnMut() -> Arc<dyn Engine>) {
    let random = &mut fastrand::Rng::with_seed(1);
    let mut since_flush = vec![Keys::new()];
    for _ in 0..8 {
        let engine = restart();
        let view = engine.view();
        let first = all(&*view);
        assert!(since_flush.contains(&first), "whole batches, and at least the flushed ones");
        let mut keys = first.clone();
        since_flush = vec![keys.clone()];
        for _ in 0..40 {
            let batch = change(&mut keys, random);
            if !engine.try_write(&batch) {
                engine.write(&batch);
            }
            if random.u8(..25) == 0 {
                engine.flush();
                since_flush.clear();
            }
            since_flush.push(keys.clone());
            check_reads(&*engine, &keys, random);
        }
        // A crash must not roll back further than the values that `get_durable` reports.
        for key in keys.keys() {
            let durable = engine.get_durable(key);
            since_flush.drain(..since_flush.iter().position(|keys| keys.get(key) == durable.as_ref()).expect("a value since the flush"));
        }
        drop(engine);
        assert!(all(&*view) == first, "a view does not change, and outlives its engine");
    }
}

#[test]
fn the_model_keeps_the_contract() {
    let mut model = Model::default();
    let mut seed = 0;
    check(&mut || {
        seed += 3;
        model = model.crashed(seed);
        model.set_cold(seed % 2 == 0);
        model.set_refusing(seed % 4 == 1);
        Arc::new(model.clone())
    });
}
