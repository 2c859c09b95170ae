//! Paths that a batch of requests or txns will look up, so that the tree can prefetch their znodes.
//!
//! Each record is assumed to begin with a path, as most do. A wrong guess only wastes a prefetch, so nothing is validated.

use jute::Reader;

use super::input::Input;
use super::session_packets::REQUEST_HEAD_BYTES;
use crate::proto::txn::TXN_HEADER_BYTES;
use crate::zab::{self, Packet};

fn leading_path(record: &[u8]) -> Option<&[u8]> {
    Reader::new(record).read_buffer().ok()?
}

/// The paths in the writes that clients have sent or learners have forwarded.
pub(super) fn of_inputs(inputs: &[Input]) -> impl Iterator<Item = &[u8]> {
    inputs.iter().filter_map(|input| match input {
        Input::Request(request) => leading_path(&request.body),
        Input::Zab(zab::Input::LearnerPacket(_, Packet::Session(packet))) => leading_path(packet.data.as_ref()?.get(REQUEST_HEAD_BYTES..)?),
        _ => None,
    })
}

pub(super) fn of_txns<'a>(payloads: impl Iterator<Item = &'a [u8]>) -> impl Iterator<Item = &'a [u8]> {
    payloads.filter_map(|payload| leading_path(payload.get(TXN_HEADER_BYTES..)?))
}

#[cfg(test)]
mod tests {
    use super::super::session_packets::Forwarded;
    use super::*;
    use crate::ids::SessionId;
    use crate::proto::records::txn::DeleteTxn;
    use crate::proto::txn::{self, Body, TxnHeader};
    use crate::zab::{AuthInfo, LinkId};

    #[test]
    fn paths_are_extracted_after_the_headers_unless_the_record_is_too_short() {
        let (mut payload, header) = (Vec::new(), TxnHeader { client_id: 1, cxid: 2, zxid: 3, time: 4, type_: 2 });
        txn::encode_into(&mut payload, &header, &Body::Delete(DeleteTxn { path: Some("/a/b".into()) }), None);
        let cut_short = (0..=payload.len()).map(|end| &payload[..end]);
        assert_eq!(of_txns(cut_short).collect::<Vec<_>>(), [b"/a/b"]);
        let packet = Packet::Session(Forwarded::failing(SessionId(1), 2).packet(AuthInfo::none()));
        assert_eq!(of_inputs(&[Input::Zab(zab::Input::LearnerPacket(LinkId(1), packet))]).collect::<Vec<_>>(), [b"/"]);
    }
}
