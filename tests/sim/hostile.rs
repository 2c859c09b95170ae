//! Generates packets that violate the protocol: arbitrary types, boundary values and duplicates.

use bytes::Bytes;
use paddock::ids::{Epoch, ServerId, Zxid};
use paddock::zab::{Introduction, Packet, SessionPacket, SessionPacketKind};

use crate::random::Random;

/// What a faulty peer knows about the server under test.
pub(crate) struct Knowledge {
    pub epoch: Epoch,
    pub last: Zxid,
    pub delivered: Zxid,
    /// Earlier packets, which the peer may replay.
    pub sent: Vec<Packet>,
}

pub(crate) fn payload(random: &mut Random) -> Bytes {
    Bytes::copy_from_slice(&random.next().to_be_bytes())
}

impl Knowledge {
    pub(crate) fn zxid(&self, random: &mut Random) -> Zxid {
        let near = [self.last, self.delivered, self.epoch.zxid()][random.between(0, 2) as usize];
        match random.between(0, 9) {
            0 => Zxid([0, -1, i64::MIN, i64::MAX][random.between(0, 3) as usize]),
            1 => Zxid(random.next() as i64),
            // Prefer counter 1, because only an epoch's first txn can follow a txn from another epoch.
            2..=4 => Zxid::new(Epoch(self.epoch.0 + random.between(-1, 2)), [0, 1, 1, 1, 2, u32::MAX][random.between(0, 5) as usize]),
            _ => Zxid(near.0.wrapping_add(random.between(-3, 3))),
        }
    }

    fn epoch(&self, random: &mut Random) -> Epoch {
        let near = Epoch(self.epoch.0 + random.between(-2, 2));
        [near, near, near, Epoch(0), Epoch(-1), Epoch(i64::from(i32::MIN)), Epoch::LAST][random.between(0, 6) as usize]
    }

    fn sid(random: &mut Random) -> ServerId {
        ServerId([1, 2, 3, 4, 77, 0, -1, i64::MIN, i64::MAX][random.between(0, 8) as usize])
    }

    fn session_packet(&self, random: &mut Random) -> Packet {
        let kind = [
            SessionPacketKind::Ping,
            SessionPacketKind::Ping,
            SessionPacketKind::Request,
            SessionPacketKind::Revalidate,
            SessionPacketKind::Sync,
        ][random.between(0, 4) as usize];
        let data = random.chance(50).then(|| payload(random));
        Packet::Session(SessionPacket { kind, zxid: self.zxid(random), data, authinfo: None })
    }

    /// Returns a random packet, or replays an earlier one.
    pub(crate) fn packet(&self, random: &mut Random) -> Packet {
        if random.chance(25)
            && let Some(index) = (self.sent.len() as i64).checked_sub(1).filter(|last| *last >= 0)
        {
            return self.sent[random.between(0, index) as usize].clone();
        }
        let zxid = self.zxid(random);
        let info = Introduction {
            accepted_epoch: self.epoch(random),
            sid: random.chance(90).then(|| Self::sid(random)),
            config_version: i64::from(random.chance(10)),
            is_paddock: random.chance(50),
            serves_observers: zxid.0 & 1 == 1,
            reads_secure_ports: false,
            reads_checksums: false,
        };
        match random.between(0, 17) {
            0 => Packet::FollowerInfo(info),
            1 => Packet::ObserverInfo(info),
            2 => Packet::LeaderInfo { epoch: self.epoch(random), version: random.next() as i32, is_paddock: random.chance(50) },
            3 => Packet::AckEpoch { last_zxid: zxid, current_epoch: random.chance(70).then(|| self.epoch(random)) },
            4 => Packet::Diff { zxid },
            5 => Packet::Trunc { zxid },
            6 => Packet::Snap { zxid },
            7 => Packet::NewLeader { epoch: self.epoch(random), config: random.chance(70).then(|| payload(random)) },
            8 => Packet::UpToDate,
            9 | 10 => Packet::Proposal { zxid, payload: payload(random) },
            11 | 12 => Packet::Ack { zxid },
            13 => Packet::Commit { zxid },
            14 => Packet::Inform { zxid, payload: payload(random) },
            15 if random.chance(50) => Packet::CommitAndActivate { zxid, designated_leader: Self::sid(random) },
            15 => Packet::InformAndActivate { zxid, designated_leader: Self::sid(random), payload: payload(random) },
            16 => self.session_packet(random),
            _ => Packet::Unknown { type_code: random.next() as i32, zxid, data: None },
        }
    }
}
