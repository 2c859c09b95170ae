//! The acceptor's checks of names and times, and its replay cache.

use super::assert_fails;
use crate::acceptor::check;
use crate::gss;
use crate::messages::{Authenticator, TICKET_INVALID, Ticket};
use crate::principal::Principal;
use crate::replay::ReplayCache;

fn checked(change: impl Fn(&mut Ticket, &mut Authenticator)) -> crate::Result<()> {
    let client = Principal::parse("alice@A").unwrap();
    let mut ticket = Ticket { flags: 0, session_key: (17, &[]), client: client.clone(), start: 0, end: 7200 };
    let mut authenticator = Authenticator { client, checksum: gss::CHECKSUM, time: 3600, microseconds: 0, subkey: None, sequence: 0 };
    change(&mut ticket, &mut authenticator);
    check(&ticket, &authenticator, 3600, 300)
}

#[test]
fn timestamps_are_accepted_only_within_the_clock_skew() {
    checked(|ticket, authenticator| (ticket.start, authenticator.time) = (3900, 3900)).unwrap();
    checked(|ticket, authenticator| (ticket.end, authenticator.time) = (3300, 3300)).unwrap();
    assert_fails(checked(|_, authenticator| authenticator.time = 3901), "clock skew…01:05:01Z for alice@A and 1970-01-01T01:00:00Z here");
    assert_fails(checked(|_, authenticator| authenticator.time = 3299), "clock skew");
    assert_fails(checked(|ticket, _| ticket.start = 3901), "not valid before 1970-01-01T01:05:01Z");
    assert_fails(checked(|ticket, _| ticket.end = 3299), "expired at 1970-01-01T00:54:59Z");
}

#[test]
fn the_ticket_is_valid_and_belongs_to_the_authenticator() {
    assert_fails(checked(|ticket, _| ticket.client.realm = "B".into()), "alice@A presented a ticket that belongs to alice@B");
    assert_fails(checked(|ticket, _| ticket.flags = TICKET_INVALID), "postdated");
    assert_fails(checked(|_, authenticator| authenticator.checksum.0 = 16), "not made for GSSAPI");
}

#[test]
fn a_full_replay_cache_admits_new_requests_and_no_replay() {
    let mut cache = ReplayCache::new(3);
    for time in 0..10u8 {
        cache.insert("a", &[time], time.into(), 10, 300).unwrap();
    }
    for time in 0..10u8 {
        assert_fails(cache.insert("a", &[time], time.into(), 300, 5), if time < 7 { "cache is full" } else { "is a replay" });
    }
    for other in 0..3 {
        cache.insert("a", &[other], 1000, 1000, 300).unwrap();
    }
}

#[test]
fn filling_the_replay_cache_with_future_timestamps_does_not_lock_out_other_clients() {
    let mut cache = ReplayCache::new(3);
    for request in 0..4 {
        cache.insert("ahead", &[request], 300, 0, 300).unwrap();
    }
    assert_fails(cache.insert("ahead", &[4], 300, 0, 300), "cache is full");
    cache.insert("other", &[5], 0, 0, 300).unwrap();
    assert_fails(cache.insert("other", &[5], 0, 0, 300), "cache is full");
    cache.insert("other", &[6], 1, 1, 300).unwrap();
}
