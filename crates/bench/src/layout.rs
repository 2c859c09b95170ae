//! The znode paths of a benchmark run. All share one root, and intermediate znodes keep the child lists short.

use super::args::RunPlan;
use super::kept_tree;
use super::workload::Workload;

/// The number of keys per parent znode.
const KEYS_PER_PARENT: u64 = 1_000;

/// Paths of the znodes of one run.
#[derive(Clone, Debug)]
pub(crate) struct Layout {
    /// The path of the root.
    pub root: String,
    /// Number of keys.
    pub keys: u64,
    /// Keys in one parent znode.
    pub keys_per_parent: u64,
    /// With `--tree`, the number of keys that exist before the run.
    pub kept_keys: Option<u64>,
}

impl Layout {
    /// A new root below `chroot`, with a random name.
    #[must_use]
    pub(crate) fn new(chroot: &str, plan: &RunPlan) -> Self {
        let root = format!("{chroot}/paddock-bench-{:08x}", fastrand::u32(..));
        let (keys, keys_per_parent) = match plan.workload {
            Workload::Children(count) => (plan.keys * u64::from(count), u64::from(count)),
            Workload::Watch => (1, 1),
            workload if workload.uses_keys() => (plan.keys, KEYS_PER_PARENT),
            _ => (0, KEYS_PER_PARENT),
        };
        Self { root, keys, keys_per_parent, kept_keys: None }
    }

    /// The layout of the persistent `--tree` at `root`, in which `present` of the plan's keys already exist.
    #[must_use]
    pub(crate) fn kept(root: String, plan: &RunPlan, present: u64) -> Self {
        Self { root, keys: plan.keys, keys_per_parent: KEYS_PER_PARENT, kept_keys: Some(present) }
    }

    /// Number of parent znodes of keys.
    #[must_use]
    pub(crate) fn parents(&self) -> u64 {
        self.keys.div_ceil(self.keys_per_parent)
    }

    /// Writes the path of a parent znode of keys.
    pub(crate) fn parent(&self, parent: u64, path: &mut String) {
        path.clear();
        path.push_str(&self.root);
        path.push_str("/f");
        push_number(path, parent);
    }

    /// Writes the path of a key.
    pub(crate) fn key(&self, key: u64, path: &mut String) {
        if self.kept_keys.is_some() {
            return kept_tree::key_path(&self.root, key, path);
        }
        self.parent(key / self.keys_per_parent, path);
        path.push_str("/k");
        push_number(path, key);
    }

    /// Writes the path of a parent for the znodes that `connection` creates.
    pub(crate) fn created_parent(&self, connection: usize, parent: u32, path: &mut String) {
        path.clear();
        path.push_str(&self.root);
        path.push_str("/c");
        push_number(path, connection as u64);
        path.push('.');
        push_number(path, u64::from(parent));
    }

    /// Writes the path of a znode that connection `connection` creates.
    pub(crate) fn made(&self, connection: usize, parent: u32, number: u32, path: &mut String) {
        self.created_parent(connection, parent, path);
        path.push_str("/n");
        push_number(path, u64::from(number));
    }
}

/// Appends a number in decimal; the formatting machinery would cost more than the rest of a request.
fn push_number(text: &mut String, mut number: u64) {
    let mut digits = [0; 20];
    let mut first = digits.len();
    loop {
        first -= 1;
        digits[first] = b'0' + (number % 10) as u8;
        number /= 10;
        if number == 0 {
            break;
        }
    }
    text.extend(digits[first..].iter().map(|digit| char::from(*digit)));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_are_below_the_root() {
        let layout = Layout { root: "/a/r".to_owned(), keys: 2_001, keys_per_parent: 1_000, kept_keys: None };
        let mut path = "old".to_owned();
        layout.key(1_999, &mut path);
        assert_eq!(path, "/a/r/f1/k1999");
        layout.made(3, 0, 70, &mut path);
        assert_eq!((path.as_str(), layout.parents()), ("/a/r/c3.0/n70", 3));
    }

    #[test]
    fn numbers_are_decimal() {
        for number in [0, 7, 10, 999, 1_000, u64::MAX] {
            let mut text = String::new();
            push_number(&mut text, number);
            assert_eq!(text, number.to_string());
        }
    }
}
