//! Tests of how tenants are classified as heavy, using a simulated clock.

use super::*;

/// Simulates `seconds` of load. Each entry has a path and three costs per second: reads, local writes, and writes through other members.
fn run(tenants: &Tenants, now_ms: &mut i64, seconds: i64, load: &[(&str, [u64; 3])]) {
    for _ in 0..seconds * 10 {
        *now_ms += REVIEW_MS;
        tenants.keep_current(*now_ms);
        for (path, rates) in load {
            let tenant = if path.is_empty() { Arc::clone(&tenants.sessions) } else { tenants.automatic(path.as_bytes()) };
            let [reads, writes, foreign] = rates.map(|rate| rate / 10);
            tenant.count(1, reads + writes, writes);
            tenant.writes[1].fetch_add(foreign, Relaxed);
        }
    }
}

fn heavy(tenants: &Tenants, now_ms: i64) -> Vec<String> {
    tenants.views(now_ms).into_iter().filter(|view| view.is_heavy).map(|view| view.name).collect()
}

#[test]
fn a_tenant_is_heavy_only_while_another_is_active() {
    let (tenants, mut now_ms, flood) = (Tenants::default(), 0, ("/flood/a", [0, 300_000, 0]));
    run(&tenants, &mut now_ms, 2, &[flood, ("", [100, 0, 0])]);
    assert!(heavy(&tenants, now_ms).is_empty());
    run(&tenants, &mut now_ms, 1, &[flood, ("/quiet", [10, 0, 0])]);
    run(&tenants, &mut now_ms, 9, &[flood]);
    assert_eq!(heavy(&tenants, now_ms), ["/flood"]);
    run(&tenants, &mut now_ms, 2, &[flood]);
    assert!(heavy(&tenants, now_ms).is_empty() && !tenants.has_heavy_writers());
}

#[test]
fn outstanding_writes_are_limited_only_if_another_tenant_writes() {
    let tenants = Tenants::default();
    let mut now_ms = 0;
    for (quiet, has_window) in [([10, 0, 0], false), ([0, 0, 30], true)] {
        run(&tenants, &mut now_ms, 2, &[("/flood", [0, 300_000, 0]), ("/quiet", quiet)]);
        assert_eq!(tenants.has_heavy_writers(), has_window);
    }
}

#[test]
fn a_finished_load_spike_throttles_no_tenant() {
    let (tenants, mut now_ms) = (Tenants::default(), 0);
    run(&tenants, &mut now_ms, 2, &[("/first", [0, 100_000, 200_000])]);
    run(&tenants, &mut now_ms, 1, &[("/second", [0, 300_000, 0])]);
    assert!(heavy(&tenants, now_ms).is_empty());
}

#[test]
fn a_burst_of_new_sessions_counts_as_heavy_load() {
    let (tenants, mut now_ms) = (Tenants::default(), 0);
    run(&tenants, &mut now_ms, 1, &[("", [50_000, 0, 0]), ("/quiet", [10, 0, 0])]);
    assert_eq!(heavy(&tenants, now_ms), ["(sessions)"]);
}

#[test]
fn the_write_window_accounts_for_writes_through_other_members() {
    let window = |load: &[(&str, [u64; 3])]| {
        let (tenants, mut now_ms) = (Tenants::default(), 0);
        run(&tenants, &mut now_ms, 2, load);
        let size = tenants.table.lock().find_heavy_writers(tenants.has_heavy_writers(), now_ms);
        size.map(|size| (size * 100.0).round())
    };
    assert_eq!(window(&[("/a", [0, 100_000, 200_000])]), None);
    assert_eq!(window(&[("/a", [0, 100_000, 0]), ("/quiet", [0, 0, 30])]), Some(100.0));
    assert_eq!(window(&[("/a", [0, 100_000, 300_000]), ("/quiet", [0, 0, 30])]), Some(25.0));
    assert_eq!(window(&[("/a", [0, 100_000, 0]), ("/b", [0, 100_000, 0])]), Some(200.0));
}

#[test]
fn the_heaviest_tenants_get_stable_dedicated_event_loops() {
    let (tenants, mut now_ms) = (Tenants::default(), 0);
    let lanes = || ["/a", "/b", "/c", "/d", "/e"].map(|path| tenants.automatic(path.as_bytes()).lane.load(Relaxed));
    let load = |d| [("/a", [90_000, 0, 0]), ("/b", [50_000, 0, 0]), ("/c", [20_000, 0, 0]), ("/d", [d, 0, 0]), ("/e", [500, 0, 0])];
    for (d, expected) in [(10_000, [1, 2, 3, 4, 0]), (30_000, [1, 2, 3, 4, 0]), (900_000, [1, 2, 4, 3, 0])] {
        run(&tenants, &mut now_ms, 2, &load(d));
        assert_eq!(lanes(), expected, "{d}");
    }
}

#[test]
fn automatic_tenants_are_bounded_in_number_and_have_safe_names() {
    let (tenants, mut now_ms) = (Tenants::default(), 0);
    assert_eq!(&*tenants.automatic(b"/a b\n\"\xff/c").name, "/a%20b%0A%22%FF");
    assert_eq!(tenants.automatic(&[b"/", &[b'x'; 9999][..]].concat()).name.len(), 1 + COMPONENT_BYTES_MAX);
    let last = (0..1000).map(|number| tenants.automatic(format!("/n{number}").as_bytes())).last();
    assert_eq!((&*last.expect("many").name, tenants.views(0).len()), ("(other)", AUTOMATIC_MAX + 2));
    run(&tenants, &mut now_ms, 11, &[("/n5", [10, 0, 0])]);
    assert_eq!((&*tenants.automatic(b"/new").name, tenants.views(now_ms).len()), ("/new", 4));
}
