//! Workloads and kinds of operations, with their names on the command line and in the result.

use std::fmt;
use std::str::FromStr;

/// Default number of children in the reply to one `children` request.
const CHILDREN_DEFAULT: u32 = 10;
/// Default number of operations in a multi.
const MULTI_DEFAULT: u32 = 10;
/// Default percentage of reads in a mixed run.
const READS_DEFAULT: u32 = 90;
/// Maximum number of operations in a multi: a larger request would exceed the frame limit of most servers.
const MULTI_MAX: u32 = 1_000;
/// Maximum number of children of a listed znode: replies would take megabytes.
const CHILDREN_MAX: u32 = 100_000;

/// The workload of a run.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Workload {
    /// getData on the keys.
    Get,
    /// exists on the keys.
    Exists,
    /// getChildren on parent znodes with this many children each.
    Children(u32),
    /// setData on the keys.
    Set,
    /// create, under separate parents for each connection.
    Create,
    /// create and delete in turns.
    Delete,
    /// getData for this percentage, setData for the rest.
    Mixed(u32),
    /// multi of this many setData.
    Multi(u32),
    /// One set, and every other session holds a watch on that znode.
    Watch,
    /// Sessions opened, then closed, as fast as the server can.
    Sessions,
    /// setData, to measure the longest time without an acknowledged write.
    Failover,
    /// multis that create the missing keys of a kept tree.
    Fill,
}

impl Workload {
    /// Whether the workload runs in rounds instead of sending requests continuously.
    #[must_use]
    pub(crate) fn is_in_rounds(self) -> bool {
        matches!(self, Self::Watch | Self::Sessions)
    }

    /// Whether the workload accesses the key znodes.
    #[must_use]
    pub(crate) fn uses_keys(self) -> bool {
        !matches!(self, Self::Create | Self::Delete | Self::Watch | Self::Sessions)
    }
}

impl FromStr for Workload {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (name, number) = text.split_once(':').map_or((text, None), |(name, number)| (name, Some(number)));
        let parameter = |default: u32, min: u32, max: u32| match number {
            None => Ok(default),
            Some(number) => number
                .parse()
                .ok()
                .filter(|value| (min..=max).contains(value))
                .ok_or_else(|| format!("{name} takes a number from {min} to {max} after the colon, not {number:?}")),
        };
        let workload = match name {
            "children" => Self::Children(parameter(CHILDREN_DEFAULT, 1, CHILDREN_MAX)?),
            "mixed" => Self::Mixed(parameter(READS_DEFAULT, 0, 100)?),
            "multi" => Self::Multi(parameter(MULTI_DEFAULT, 1, MULTI_MAX)?),
            _ if number.is_some() => return Err(format!("{name:?} takes no number; mixed, multi and children do")),
            "get" => Self::Get,
            "exists" => Self::Exists,
            "set" => Self::Set,
            "create" => Self::Create,
            "delete" => Self::Delete,
            "watch" => Self::Watch,
            "sessions" => Self::Sessions,
            "failover" => Self::Failover,
            "fill" => Self::Fill,
            _ => {
                return Err("not one of get, exists, children[:N], set, create, delete, mixed[:READS], multi[:N], watch, sessions, \
                            failover, fill"
                    .to_owned());
            }
        };
        Ok(workload)
    }
}

impl fmt::Display for Workload {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Get => write!(f, "get"),
            Self::Exists => write!(f, "exists"),
            Self::Children(count) => write!(f, "children:{count}"),
            Self::Set => write!(f, "set"),
            Self::Create => write!(f, "create"),
            Self::Delete => write!(f, "delete"),
            Self::Mixed(reads) => write!(f, "mixed:{reads}"),
            Self::Multi(parts) => write!(f, "multi:{parts}"),
            Self::Watch => write!(f, "watch"),
            Self::Sessions => write!(f, "sessions"),
            Self::Failover => write!(f, "failover"),
            Self::Fill => write!(f, "fill"),
        }
    }
}

/// A kind of operation: one row of the result.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum OperationKind {
    /// getData.
    Get,
    /// exists.
    Exists,
    /// getChildren.
    Children,
    /// setData.
    Set,
    /// create.
    Create,
    /// delete.
    Delete,
    /// multi.
    Multi,
    /// The time from a setData until one watcher is notified.
    Event,
    /// The time from a setData until the last watcher is notified.
    Last,
    /// From the start of the connection to an open session.
    Open,
    /// closeSession.
    Close,
    /// A request that the run needs and does not measure.
    Aside,
}

impl OperationKind {
    /// The name in tables and in JSON.
    #[must_use]
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Get => "get",
            Self::Exists => "exists",
            Self::Children => "children",
            Self::Set => "set",
            Self::Create => "create",
            Self::Delete => "delete",
            Self::Multi => "multi",
            Self::Event => "event",
            Self::Last => "last-event",
            Self::Open => "open",
            Self::Close => "close",
            Self::Aside => "other",
        }
    }

    /// Whether this operation modifies the tree.
    #[must_use]
    pub(crate) fn is_write(self) -> bool {
        matches!(self, Self::Set | Self::Create | Self::Delete | Self::Multi)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn workload_names_round_trip() {
        for text in
            ["get", "exists", "children:7", "set", "create", "delete", "mixed:0", "mixed:100", "multi:1", "watch", "sessions", "failover"]
        {
            assert_eq!(text.parse::<Workload>().expect(text).to_string(), text);
        }
        assert_eq!("mixed".parse(), Ok(Workload::Mixed(90)));
        assert_eq!("multi".parse(), Ok(Workload::Multi(10)));
    }

    #[test]
    fn invalid_workload_parameters_are_rejected() {
        for text in ["mixed:101", "mixed:-1", "multi:0", "multi:x", "children:0", "get:5", "nothing", ""] {
            assert!(text.parse::<Workload>().is_err(), "{text}");
        }
    }
}
