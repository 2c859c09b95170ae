//! Validates the leader's proposals before they are logged, because an undecodable txn in the log would prevent the server from restarting.

use jute::{Decode, DecodeError, Reader};

use crate::ids::Zxid;
use crate::proto::op_code::OpCode;
use crate::proto::txn::{Txn, TxnHeader};
use crate::zab::{Input, Packet};

/// Replaces a proposal of an invalid txn with a `LeaderDisconnected` input, and returns any other input unchanged.
pub(in crate::replica) fn check_proposal(input: Input) -> Input {
    if let Input::LeaderPacket(
        link,
        Packet::Proposal { zxid, payload } | Packet::Inform { zxid, payload } | Packet::InformAndActivate { zxid, payload, .. },
    ) = &input
    {
        if zxid_of_common_txn(payload) == Ok(Some(zxid.0)) {
            return input;
        }
        let error = match Txn::decode(payload) {
            Ok(txn) if txn.header.zxid == zxid.0 => return input,
            Ok(txn) => format!("its header has the zxid {}", Zxid(txn.header.zxid)),
            Err(error) => error.to_string(),
        };
        tracing::error!(%zxid, error, "the leader proposed an invalid txn: disconnecting from it");
        return Input::LeaderDisconnected(*link);
    }
    input
}

/// Validates a create, delete or setData txn and returns its zxid. Returns `None` for other types. Checking only the lengths is much faster
/// than [`Txn::decode`], and equivalent because every byte sequence decodes as a string.
fn zxid_of_common_txn(payload: &[u8]) -> Result<Option<i64>, DecodeError> {
    let mut reader = Reader::new(payload);
    let header = TxnHeader::decode(&mut reader)?;
    match OpCode(header.type_) {
        OpCode::SET_DATA => {
            skip_path_and_data(&mut reader)?;
            reader.read_int()?;
        }
        OpCode::CREATE | OpCode::CREATE2 => {
            skip_path_and_data(&mut reader)?;
            reader.read_vector(skip_acl_entry)?;
            reader.read_bool()?;
        }
        OpCode::DELETE => {
            reader.read_buffer()?;
        }
        _ => return Ok(None),
    }
    Ok(Some(header.zxid))
}

fn skip_path_and_data(reader: &mut Reader<'_>) -> Result<(), DecodeError> {
    reader.read_buffer()?;
    reader.read_buffer()?;
    Ok(())
}

fn skip_acl_entry(reader: &mut Reader<'_>) -> Result<(), DecodeError> {
    reader.read_int()?;
    skip_path_and_data(reader)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::proto::records::data::{Acl, Id};
    use crate::proto::records::txn as records;
    use crate::proto::txn::{Body, TxnDigest, encode};

    fn payloads() -> Vec<Vec<u8>> {
        let id = Id { scheme: Some("world".into()), id: Some("anyone".into()) };
        let (path, data, acl) = (Some("/a".into()), Some((&b"data"[..]).into()), Some(vec![Acl { perms: 31, id }]));
        let create = records::CreateTxn { path: path.clone(), data: data.clone(), acl, ephemeral: false, parent_c_version: 1 };
        let set = records::SetDataTxn { path: path.clone(), data, version: 3 };
        let bodies = [
            (OpCode::CREATE, Body::Create(create.clone())),
            (OpCode::CREATE2, Body::Create(create)),
            (OpCode::SET_DATA, Body::SetData(set)),
            (OpCode::DELETE, Body::Delete(records::DeleteTxn { path })),
        ];
        let header = |kind: OpCode| TxnHeader { client_id: 1, cxid: 2, zxid: 9, time: 3, type_: kind.0 };
        let digest = Some(TxnDigest { version: 2, tree_digest: 7 });
        bodies.iter().map(|(kind, body)| encode(&header(*kind), body, digest)).collect()
    }

    #[test]
    fn a_txn_that_passes_the_fast_check_also_decodes() {
        for payload in payloads() {
            assert_eq!(zxid_of_common_txn(&payload), Ok(Some(9)));
            for end in 0..payload.len() {
                let is_txn = Txn::decode(&payload[..end]).is_ok();
                assert_eq!(zxid_of_common_txn(&payload[..end]).is_ok(), is_txn, "{payload:?} cut at {end}");
            }
            for (index, value) in (0..payload.len()).flat_map(|index| [0, 1, 127, 128, 255].map(|value| (index, value))) {
                let mut changed = payload.clone();
                changed[index] = value;
                if let Ok(Some(zxid)) = zxid_of_common_txn(&changed) {
                    assert_eq!(Txn::decode(&changed).map(|txn| txn.header.zxid), Ok(zxid), "{payload:?} with {value} at {index}");
                }
            }
        }
    }

    #[test]
    fn a_zxid_mismatch_or_an_invalid_txn_disconnects_from_the_leader() {
        let link = crate::zab::LinkId(4);
        let packet = |zxid, payload: Vec<u8>| Input::LeaderPacket(link, Packet::Proposal { zxid: Zxid(zxid), payload: payload.into() });
        for payload in payloads() {
            assert_eq!(check_proposal(packet(9, payload.clone())), packet(9, payload.clone()));
            assert_eq!(check_proposal(packet(8, payload.clone())), Input::LeaderDisconnected(link));
            assert_eq!(check_proposal(packet(9, payload[..34].to_vec())), Input::LeaderDisconnected(link));
        }
    }
}
