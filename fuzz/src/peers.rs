//! Target `peers`: fuzzes the handshakes, votes and packets on the election and quorum ports, split at arbitrary boundaries.

use bytes::BytesMut;
use paddock::net::peers::limits::GREETING_ADDRESS_BYTES_MAX;
use paddock::net::peers::{Greeting, Notifications, PacketDecoder, notification_frame, take_notifications};
use paddock::zab::{Packet, PacketError};

/// Maximum content of a packet, in bytes.
const DATA_BYTES_MAX: usize = 1 << 12;

/// The first byte selects the port, the second sets the length of the pieces.
pub fn run(data: &[u8]) {
    let [which, chunk, bytes @ ..] = data else { return };
    let chunk = 1 + usize::from(*chunk);
    match which % 3 {
        0 => greeting(bytes),
        1 => votes(bytes, chunk),
        _ => packets(bytes, chunk),
    }
}

fn greeting(bytes: &[u8]) {
    let Ok(Some((greeting, length))) = Greeting::decode(bytes) else { return };
    assert!(length <= bytes.len());
    for shorter in 0..length {
        assert_eq!(Greeting::decode(&bytes[..shorter]), Ok(None), "a part of it needs more");
    }
    let again = greeting.encode(true);
    if !greeting.addresses.is_empty() && again.len() <= GREETING_ADDRESS_BYTES_MAX {
        assert_eq!(Greeting::decode(&again), Ok(Some((greeting, again.len()))));
    }
}

fn votes(bytes: &[u8], chunk: usize) {
    let whole = take_notifications(&mut BytesMut::from(bytes));
    let mut buffer = BytesMut::new();
    let mut parts = Notifications::default();
    for chunk in bytes.chunks(chunk) {
        buffer.extend_from_slice(chunk);
        let Notifications { newest, skipped, bad_length, signals, inquiries } = take_notifications(&mut buffer);
        parts.newest = newest.or(parts.newest);
        parts.skipped = skipped.or(parts.skipped);
        parts.bad_length = bad_length;
        parts.signals.extend(signals);
        parts.inquiries.extend(inquiries);
        if bad_length.is_some() {
            break;
        }
    }
    // One read keeps only the last signal of each kind, so reading in pieces can yield more signals than reading all at once.
    assert!(whole.signals.iter().all(|signal| parts.signals.contains(signal)));
    assert_eq!(Notifications { signals: whole.signals.clone(), ..parts }, whole);
    let Some(newest) = whole.newest else { return };
    // Encoding always uses the newest format, so compare the content but not the version.
    let frame = notification_frame(&newest);
    let again = take_notifications(&mut BytesMut::from(&frame[..])).newest.expect("it was one");
    assert_eq!((again.state, again.vote, again.election_epoch), (newest.state, newest.vote, newest.election_epoch));
    assert_eq!(again.config.unwrap_or_default(), newest.config.unwrap_or_default());
}

fn decoded<'a>(chunks: impl Iterator<Item = &'a [u8]>) -> (Vec<Packet>, Option<PacketError>) {
    let mut decoder = PacketDecoder::new(DATA_BYTES_MAX);
    let mut packets = Vec::new();
    for chunk in chunks {
        decoder.buffer().extend_from_slice(chunk);
        loop {
            match decoder.packet() {
                Ok(Some(packet)) => packets.push(packet),
                Ok(None) => break,
                Err(error) => return (packets, Some(error)),
            }
        }
    }
    (packets, None)
}

fn packets(bytes: &[u8], chunk: usize) {
    let (packets, error) = decoded(std::iter::once(bytes));
    assert_eq!(decoded(bytes.chunks(chunk)), (packets.clone(), error));
    let encoded = |packets: &[Packet]| {
        let mut bytes = Vec::new();
        packets.iter().for_each(|packet| packet.encode(&mut bytes));
        bytes
    };
    let bytes = encoded(&packets);
    let (again, error) = decoded(std::iter::once(&bytes[..]));
    assert_eq!((again.len(), error), (packets.len(), None), "what was read can be written");
    // Code points above U+FFFF become replacement characters in the first round trip, as in Java, so compare the second.
    let bytes = encoded(&again);
    assert_eq!(encoded(&decoded(std::iter::once(&bytes[..])).0), bytes, "and says the same");
}
