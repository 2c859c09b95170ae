//! Selects one alphabetically ordered page from a long, unordered list of names, in bounded memory.

use std::collections::BTreeMap;

/// The size limit for the names on one page. A single name may exceed it.
const BYTES_MAX: usize = 1 << 20;

/// A page of the alphabetically first names that sort after `after`.
#[derive(Debug, Default)]
pub struct Selection {
    contains: String,
    after: String,
    limit: usize,
    bytes: usize,
    /// The smallest name that did not fit: taking a larger one would leave a gap.
    upper_bound: Option<String>,
    /// Each name with its number of children; `None` if the caller may not read the znode.
    pub(crate) names: BTreeMap<String, Option<u32>>,
    /// Number of all names offered.
    pub(crate) count: u64,
}

impl Selection {
    /// An empty page for at most `limit` names.
    #[must_use]
    pub fn new(contains: &str, after: &str, limit: usize) -> Self {
        Self { contains: contains.to_owned(), after: after.to_owned(), limit, ..Self::default() }
    }

    /// Whether a name contains the text that is searched for.
    #[must_use]
    pub fn matches(&self, name: &str) -> bool {
        name.contains(&self.contains)
    }

    /// Counts a name, and keeps it if it belongs on the page. Only then is `child_count` called, which
    /// returns `None` for a znode that the caller may not read.
    pub fn offer(&mut self, name: &str, child_count: impl FnOnce() -> Option<u32>) {
        self.count += 1;
        if name <= self.after.as_str() || self.upper_bound.as_deref().is_some_and(|upper_bound| name >= upper_bound) {
            return;
        }
        if self.names.insert(name.to_owned(), child_count()).is_none() {
            self.bytes += name.len();
        }
        while self.names.len() > self.limit || (self.bytes > BYTES_MAX && self.names.len() > 1) {
            self.upper_bound = self.names.pop_last().map(|(name, _)| name);
            self.bytes -= self.upper_bound.as_ref().map_or(0, String::len);
        }
    }

    pub(crate) fn has_more(&self) -> bool {
        self.upper_bound.is_some()
    }

    /// The selection in the JSON format that the web page expects.
    #[must_use]
    pub fn to_json(&self) -> serde_json::Value {
        serde_json::json!({"rows": self.names.iter().collect::<Vec<_>>(), "count": self.count, "more": self.has_more()})
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pages_have_every_name_once_and_in_order() {
        let name = |number: usize| format!("{number:03}{}", "x".repeat(if number % 10 == 3 { BYTES_MAX } else { 0 }));
        let names: Vec<String> = (0..50).map(|number| name(number * 37 % 50)).collect();
        let mut seen: Vec<String> = Vec::new();
        loop {
            let mut page = Selection::new("", seen.last().map_or("", String::as_str), 7);
            names.iter().for_each(|name| page.offer(name, || Some(0)));
            assert!(page.count == 50 && page.names.len() <= 7 && (page.bytes <= BYTES_MAX || page.names.len() == 1));
            seen.extend(page.names.keys().cloned());
            if !page.has_more() {
                break;
            }
        }
        assert!(seen == (0..50).map(name).collect::<Vec<_>>());
    }
}
