//! `backup list` and `backup verify` on directories. The stage `archive` tests them on an object store.

use std::time::Duration;

use super::*;
use crate::commands::backup::manifest::Manifest;
use crate::commands::backup::report::{list, verify};
use crate::times::now_ms;

const HOUR_MS: i64 = 3_600_000;
const DAY: Option<Duration> = Some(Duration::from_hours(24));

#[test]
fn verification_reads_every_backup_and_names_the_corrupt_ones() {
    let place = Place::new(3);
    let backups = place.path("backups");
    place.back_up(None).expect("an intact source");
    let older = place.newest();
    place.append(4, 5);
    place.back_up(None).expect("an intact source");
    let report = verify(&backups, None, now_ms()).expect("intact");
    assert_eq!([0, 1].map(|index| report.json["backups"][index]["last_zxid"].clone()), ["0x3", "0x5"]);
    let snapshot = older.join("version-2/snapshot.3");
    let mut bytes = fs::read(&snapshot).expect("readable");
    bytes[40] ^= 1;
    fs::write(&snapshot, bytes).expect("writable");
    assert_refused(verify(&backups, None, now_ms()), &format!("{} has a checksum mismatch", snapshot.display()));
    assert!(verify(&place.newest(), None, now_ms()).is_ok());
    fs::remove_file(older.join("backup.json")).expect("removable");
    assert_refused(verify(&backups, None, now_ms()), "cannot read");
    assert_eq!(list(&backups, now_ms()).expect("a directory").json["unreadable"][0], older.display().to_string());
}

#[test]
fn a_missed_backup_is_detected_for_each_source() {
    let place = Place::new(3);
    let backups = place.path("backups");
    fs::create_dir(&backups).expect("writable");
    assert_refused(verify(&backups, None, now_ms()), "holds no backup");
    place.back_up(None).expect("an intact source");
    assert!(verify(&backups, DAY, now_ms() + 23 * HOUR_MS).is_ok());
    assert_refused(verify(&backups, DAY, now_ms() + 25 * HOUR_MS), "but --max-age is 86400 s");
    assert_refused(verify(&backups, DAY, now_ms() - HOUR_MS), "not in the past");
    assert!(verify(&backups, None, now_ms() + 25 * HOUR_MS).is_ok());

    let stale = place.newest();
    let mut manifest = Manifest::read(&stale).expect("readable");
    manifest.started = times::utc(now_ms() - 25 * HOUR_MS);
    fs::write(stale.join("backup.json"), manifest.to_text()).expect("writable");
    let other = Place::new(2);
    back_up(&place.parse(&format!("--data-dir {} @backups", other.path("data").display()))).expect("an intact source");
    let mut manifest = Manifest::read(&place.newest()).expect("readable");
    manifest.series = serde_json::from_str(r#"{"id": "other", "is_namesake": true}"#).expect("a series");
    fs::write(place.newest().join("backup.json"), manifest.to_text()).expect("writable");
    assert_refused(verify(&backups, DAY, now_ms()), &format!("{}, was taken at", stale.display()));
    place.back_up(None).expect("an intact source");
    assert!(verify(&backups, DAY, now_ms()).is_ok(), "only the newest backup of a source must be recent");
}

#[test]
fn a_subcommand_after_an_option_is_not_taken_for_the_target() {
    let place = Place::new(3);
    for name in ["list", "verify"] {
        assert_refused(place.parse::<Arguments>(&format!("--data-dir @data {name}")).location(), &format!("write ./{name}"));
        assert!(place.parse::<Arguments>(&format!("--data-dir @data ./{name}")).location().is_ok());
    }
}

#[test]
fn a_manifest_cannot_name_a_file_outside_its_backup() {
    let place = Place::new(3);
    place.back_up(None).expect("an intact source");
    let mut entry = Manifest::read(&place.newest()).expect("readable").files.remove(0);
    assert!(entry.file_name(&place.newest()).is_ok());
    for name in ["version-2/..", "version-2/../x", "version-2//x", "version-2/", "/x", "x"] {
        entry.name = name.to_owned();
        assert_refused(entry.file_name(&place.newest()), "outside version-2");
    }
}
