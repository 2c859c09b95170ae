//! Patterns that make a match on an `OpCode` exhaustive without a wildcard. `OpCode` must be in scope where they are used.
//!
//! An `OpCode` is a number, so the compiler cannot tell that an operation was added. The test below fails until the new code is removed
//! from `unassigned_op!`, and the compiler then reports each match that does not handle the operation.

/// Matches the numbers that belong to no operation.
macro_rules! unassigned_op {
    () => {
        OpCode(i32::MIN..=-12 | -9..=-2 | 10 | 23..=99 | 108..=i32::MAX)
    };
}

/// Matches the codes of `OpKind::Read`.
macro_rules! read_op {
    () => {
        OpCode::EXISTS
            | OpCode::GET_DATA
            | OpCode::GET_ACL
            | OpCode::GET_CHILDREN
            | OpCode::PING
            | OpCode::GET_CHILDREN2
            | OpCode::CHECK_WATCHES
            | OpCode::REMOVE_WATCHES
            | OpCode::MULTI_READ
            | OpCode::SET_WATCHES
            | OpCode::GET_EPHEMERALS
            | OpCode::GET_ALL_CHILDREN_NUMBER
            | OpCode::SET_WATCHES2
            | OpCode::ADD_WATCH
            | OpCode::WHO_AM_I
    };
}

/// Matches the codes of `OpKind::Write`.
macro_rules! write_op {
    () => {
        OpCode::CLOSE_SESSION
            | OpCode::CREATE
            | OpCode::DELETE
            | OpCode::SET_DATA
            | OpCode::SET_ACL
            | OpCode::SYNC
            | OpCode::MULTI
            | OpCode::CREATE2
            | OpCode::RECONFIG
            | OpCode::CREATE_CONTAINER
            | OpCode::CREATE_TTL
    };
}

/// Matches the codes of `OpKind::Invalid`, which a client must not send as a request.
macro_rules! invalid_op {
    () => {
        OpCode::ERROR
            | OpCode::CREATE_SESSION
            | OpCode::NOTIFICATION
            | OpCode::CHECK
            | OpCode::DELETE_CONTAINER
            | $crate::op_patterns::unassigned_op!()
    };
}

pub(crate) use {invalid_op, read_op, unassigned_op, write_op};

#[cfg(test)]
mod tests {
    use crate::proto::op_code::{OpCode, OpKind};

    #[test]
    fn the_patterns_agree_with_the_opcode_table() {
        for op in (-10_000..=10_000).map(OpCode) {
            let kind = match op {
                read_op!() => OpKind::Read,
                write_op!() => OpKind::Write,
                OpCode::AUTH | OpCode::SASL => OpKind::Immediate,
                invalid_op!() => OpKind::Invalid,
            };
            assert_eq!(kind, op.kind(), "{op}");
            assert_eq!(matches!(op, unassigned_op!()), op.name() == "unknown", "{op}");
        }
    }
}
