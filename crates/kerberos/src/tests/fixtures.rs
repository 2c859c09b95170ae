//! Generates keytabs and tickets. One key serves as every principal's key and as every session key.

use std::fs;
use std::path::Path;

use crate::crypto::{Key, Usage};
use crate::messages::{self, Credential, EncryptedData, encode_typed};
use crate::principal::Principal;
use crate::{Options, clock, der};

pub(crate) const SERVICE: &str = "zookeeper/a@A";
pub(crate) const AES: u16 = 17;
pub(crate) const KEY: [u8; 16] = [7; 16];

pub(crate) fn key() -> Key {
    Key::new(AES.into(), &KEY).unwrap()
}

/// Writes a keytab and krb5.conf. Each key is a principal, a version and an encryption type. `lines` continue `[libdefaults]`.
pub(crate) fn options(dir: &Path, principal: &str, keys: &[(&str, u8, u16)], lines: &str) -> Options {
    let counted = |bytes: &[u8]| [&(bytes.len() as u16).to_be_bytes(), bytes].concat();
    // The keytab starts with a deleted entry, whose length is negative.
    let mut keytab = vec![5, 2, 0xff, 0xff, 0xff, 0xfe, 0, 0];
    for (name, version, enctype) in keys {
        let name = Principal::parse(name).unwrap();
        let mut entry = (name.components.len() as u16).to_be_bytes().to_vec();
        entry.extend([&name.realm].into_iter().chain(&name.components).flat_map(|part| counted(part.as_bytes())));
        entry.extend([&[0; 8][..], &[*version], &enctype.to_be_bytes(), &counted(&KEY)].concat());
        keytab.extend((entry.len() as u32).to_be_bytes().into_iter().chain(entry));
    }
    let write = |name, bytes: &[u8]| Some(dir.join(name)).inspect(|path| fs::write(path, bytes).unwrap());
    let krb5_conf = write("krb5.conf", format!("[libdefaults]\ndns_lookup_kdc = false\n{lines}").as_bytes());
    Options { principal: Some(principal.into()), use_keytab: true, keytab: write("keytab", &keytab), krb5_conf, ..Options::default() }
}

/// A ticket of `alice@A` for `service` that has `data_bytes` bytes of authorization data.
pub(crate) fn credential(service: &str, data_bytes: usize) -> Credential {
    let client = Principal::parse("alice@A").unwrap();
    let service = Principal::parse(service).unwrap();
    let time = clock::now();
    let part = [
        (0, der::flags(0)),
        (1, encode_typed((AES.into(), &KEY))),
        (2, der::string(&client.realm)),
        (3, client.encode_name()),
        (5, der::time(time)),
        (7, der::time(time + 3600)),
        (10, der::list(&[encode_typed((1, &vec![0; data_bytes]))])),
    ];
    let part = EncryptedData::encode(&key(), Usage::Ticket, &der::message(messages::ENC_TICKET_PART, &part)).unwrap();
    let fields = [(0, der::integer(messages::VERSION)), (1, der::string(&service.realm)), (2, service.encode_name()), (3, part)];
    let ticket = der::message(messages::TICKET, &fields);
    Credential { client, service, session_key: key(), start: time, end: time + 3600, renew_until: 0, ticket }
}
