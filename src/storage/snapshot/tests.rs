//! Tests that a corrupt length or count cannot make the reader buffer the rest of a snapshot, and that valid large ones are read.

use super::*;

/// More than any unverified length may take.
const LARGE: usize = UNVERIFIED_BYTES_MAX + (1 << 20);

/// Counts the sessions, ACLs and bytes that it receives.
#[derive(Default)]
struct Counted(usize);

impl SnapshotVisitor for Counted {
    fn session(&mut self, _: i64, _: i32) {
        self.0 += 1;
    }

    fn acl(&mut self, _: i64, entries: Vec<SnapshotAclEntry>) -> Result<(), String> {
        self.0 += 1 + entries.len();
        Ok(())
    }

    fn znode(&mut self, path: &str, data: Option<&[u8]>, _: i64, _: StatPersisted) -> Result<(), String> {
        self.0 += path.len() + data.map_or(0, <[u8]>::len);
        Ok(())
    }
}

fn ints(values: &[i32]) -> Vec<u8> {
    values.iter().flat_map(|value| value.to_be_bytes()).collect()
}

#[test]
fn no_corrupt_length_or_count_makes_the_reader_collect_the_rest_of_the_file() {
    const CORRUPT: i32 = i32::MAX;
    let starts: [(&str, &[i32]); 7] = [
        ("sessions", &[CORRUPT]),
        ("ACLs", &[0, CORRUPT]),
        ("ACL entries", &[0, 1, 0, 1, CORRUPT]),
        ("scheme", &[0, 1, 0, 1, 1, 31, CORRUPT]),
        ("identity", &[0, 1, 0, 1, 1, 31, 0, CORRUPT]),
        ("path", &[0, 0, CORRUPT]),
        ("data", &[0, 0, 0, CORRUPT]),
    ];
    for (field, start) in starts {
        let head = [&snapshot_header()[..], &ints(start)].concat();
        let source = Box::new(head.as_slice().chain(io::repeat(0)).take(4 * LARGE as u64));
        // The second pass only has to fail, so it gets a short file.
        let lengths = Lengths::Unverified(Box::new(|| decoder(Compression::None, head.as_slice())));
        let mut stream = ChecksummedStream::new(source, None, lengths);
        assert!(stream.read_all(&mut Nothing).is_err_and(|reason| reason.contains("ends early")), "{field}");
        assert!(stream.consumed < LARGE as u64 && stream.buffer.capacity() < LARGE, "{field}");
    }
}

#[test]
fn valid_large_fields_and_session_tables_are_read() {
    let dir = tempfile::tempdir().expect("a directory");
    let fs = crate::storage::tests::fs();
    let of_data = [ints(&[0, 0, 0, LARGE as i32]), vec![0; LARGE + 8 + STAT_BYTES]].concat();
    let of_sessions = [ints(&[LARGE as i32 / 12]), vec![0; LARGE], ints(&[0])].concat();
    for (body, compression, expected) in [(of_data, Compression::Snappy, LARGE), (of_sessions, Compression::None, LARGE / 12)] {
        let mut writer = SnapshotWriter::new(Arc::clone(&fs), dir.path(), Zxid(1), compression).expect("writable");
        writer.write(&body).and_then(|()| writer.write(&SLASH)).expect("writable");
        let path = writer.finish(Sections { digest: None, last_zxid: None }).expect("writable");
        let mut counted = Counted::default();
        read_snapshot(fs.as_ref(), &path, compression, &mut counted).expect("intact");
        let bytes = std::fs::read(&path).expect("readable");
        read_snapshot_from(&mut bytes.as_slice(), &mut bytes.as_slice(), &mut counted).expect("intact");
        assert_eq!(counted.0, 2 * expected);
    }
}
