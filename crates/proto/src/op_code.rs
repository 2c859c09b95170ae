//! Operation codes (`ZooDefs.OpCode`): a number with known names, so that an unknown one can be answered instead of failing to decode.

use std::fmt;

/// The operation of a request, or the type of a txn in the log.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct OpCode(pub i32);

macro_rules! op_codes {
    ($($name:ident = $code:literal $kind:ident $text:literal: $doc:literal;)*) => {
        impl OpCode {
            $(#[doc = $doc] pub const $name: Self = Self($code);)*

            /// The name ZooKeeper's tools print (`Request.op2String`), or "unknown".
            #[must_use]
            pub fn name(self) -> &'static str {
                match self {
                    $(Self::$name => $text,)*
                    _ => "unknown",
                }
            }

            /// The kind of a request with this code.
            #[must_use]
            #[inline]
            pub fn kind(self) -> OpKind {
                match self {
                    $(Self::$name => OpKind::$kind,)*
                    _ => OpKind::Invalid,
                }
            }
        }
    };
}

op_codes! {
    ERROR = -1 Invalid "error": "A txn that records a failed request.";
    CREATE_SESSION = -10 Invalid "createSession": "Opens a session; never sent by a client as a request.";
    CLOSE_SESSION = -11 Write "closeSession": "Ends the session and removes its ephemerals.";
    NOTIFICATION = 0 Invalid "notification": "A watch event, server to client only.";
    CREATE = 1 Write "create": "Creates a znode and answers its path.";
    DELETE = 2 Write "delete": "Deletes a znode.";
    EXISTS = 3 Read "exists": "Answers the stat of a znode.";
    GET_DATA = 4 Read "getData": "Answers data and stat.";
    SET_DATA = 5 Write "setData": "Replaces the data.";
    GET_ACL = 6 Read "getACL": "Answers the ACL and stat.";
    SET_ACL = 7 Write "setACL": "Replaces the ACL.";
    GET_CHILDREN = 8 Read "getChildren": "Answers the names of the children.";
    SYNC = 9 Write "sync": "Orders the session behind everything committed before it.";
    PING = 11 Read "ping": "Keeps the session alive.";
    GET_CHILDREN2 = 12 Read "getChildren2": "Answers the names of the children, and the stat.";
    CHECK = 13 Invalid "check": "Checks a version, only inside multi.";
    MULTI = 14 Write "multi": "Several writes, all or none.";
    CREATE2 = 15 Write "create2": "Creates a znode and answers path and stat.";
    RECONFIG = 16 Write "reconfig": "Changes the membership of the ensemble.";
    CHECK_WATCHES = 17 Read "checkWatches": "Tells whether this connection holds a watch.";
    REMOVE_WATCHES = 18 Read "removeWatches": "Removes watches of this connection.";
    CREATE_CONTAINER = 19 Write "createContainer": "Creates a container znode.";
    DELETE_CONTAINER = 20 Invalid "deleteContainer": "Removes an empty container or an expired TTL znode; internal.";
    CREATE_TTL = 21 Write "createTTL": "Creates a znode with a time to live.";
    MULTI_READ = 22 Read "multiRead": "Several independent reads in one frame.";
    AUTH = 100 Immediate "auth": "Adds an identity to the connection.";
    SET_WATCHES = 101 Read "setWatches": "Registers one-shot watches again after a reconnect.";
    SASL = 102 Immediate "sasl": "One step of a SASL exchange.";
    GET_EPHEMERALS = 103 Read "getEphemerals": "Lists this session's ephemerals.";
    GET_ALL_CHILDREN_NUMBER = 104 Read "getAllChildrenNumber": "Counts all descendants.";
    SET_WATCHES2 = 105 Read "setWatches2": "Registers all kinds of watches again after a reconnect.";
    ADD_WATCH = 106 Read "addWatch": "Registers a persistent or recursive watch.";
    WHO_AM_I = 107 Read "whoAmI": "Lists the identities of the connection.";
}

/// Kinds of requests by the way they are processed (docs/protocol/client.md §4.1).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum OpKind {
    /// Goes through the replica in the order of its session: becomes a replicated txn or, for sync, waits for the leader.
    Write,
    /// Answered from the applied tree, in the order of its session.
    Read,
    /// Handled on the connection at once: auth and SASL.
    Immediate,
    /// Not a request a client may send: answered with UNIMPLEMENTED, then closed (docs/protocol/client.md §3.4).
    Invalid,
}

impl OpCode {
    /// True for the four op codes that create a znode.
    #[must_use]
    pub fn is_create(self) -> bool {
        matches!(self, Self::CREATE | Self::CREATE2 | Self::CREATE_CONTAINER | Self::CREATE_TTL)
    }
}

impl fmt::Display for OpCode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}({})", self.name(), self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn check_alone_and_internal_codes_are_invalid_as_requests() {
        for code in [0, 13, -1, -10, 10, 20, 23, 99, 108, i32::MAX, i32::MIN] {
            assert_eq!(OpCode(code).kind(), OpKind::Invalid, "code {code}");
        }
    }

    #[test]
    fn names_match_zookeepers_tools() {
        assert_eq!(OpCode::CREATE_TTL.name(), "createTTL");
        assert_eq!(OpCode(4711).name(), "unknown");
    }
}
