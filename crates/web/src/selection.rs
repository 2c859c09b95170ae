//! Selects one ordered page from a long, unordered list of names, in bounded memory.

use std::collections::BTreeMap;

/// The size limit for the names on one page. A single name may exceed it.
const BYTES_MAX: usize = 1 << 20;
const SEQUENCE_DIGITS: usize = 10;

/// Names are ordered by their sequence number if that counts, and then alphabetically.
type SortKey = (Option<u64>, String);

/// The order of a list of names.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum NameOrder {
    /// By their bytes.
    #[default]
    Alphabetical,
    /// Sequential names come last, in the order of their numbers, which is the order of a lock's queue.
    BySequence,
}

impl NameOrder {
    /// The key by which a name is sorted.
    #[must_use]
    #[inline]
    pub fn key(self, name: &str) -> (Option<u64>, &str) {
        (if self == Self::BySequence { sequence_number(name) } else { None }, name)
    }
}

/// Where a page lies in the list. The name need not exist.
#[derive(Clone, Copy, Debug)]
pub enum PagePosition<'a> {
    /// The page begins after this name.
    After(&'a str),
    /// The page begins with this name.
    At(&'a str),
    /// The page ends before this name.
    Before(&'a str),
}

/// A page of the names that are nearest to a position.
#[derive(Debug, Default)]
pub struct Selection {
    contains: String,
    order: NameOrder,
    /// The page begins with this key. If it `is_backward`, it ends before this key.
    anchor: SortKey,
    is_backward: bool,
    is_names_only: bool,
    limit: usize,
    bytes: usize,
    /// The nearest name that did not fit: taking a more distant one would leave a gap.
    cutoff: Option<SortKey>,
    /// Each name with its number of children; `None` if the caller may not read the znode.
    names: BTreeMap<SortKey, Option<u32>>,
    /// Number of all names offered.
    count: u64,
    /// Number of the offered names that sort before `anchor`.
    earlier: u64,
}

fn sequence_number(name: &str) -> Option<u64> {
    let (head, digits) = name.split_at_checked(name.len().checked_sub(SEQUENCE_DIGITS)?)?;
    let is_number = digits.bytes().all(|byte| byte.is_ascii_digit()) && !head.ends_with(|last: char| last.is_ascii_digit());
    digits.parse().ok().filter(|_| is_number)
}

/// The smallest text that sorts after `name`.
fn successor(name: &str) -> String {
    format!("{name}\0")
}

impl Selection {
    /// An empty page for at most `limit` names, in alphabetical order.
    #[must_use]
    pub fn new(contains: &str, after: &str, limit: usize) -> Self {
        Self { contains: contains.to_owned(), anchor: (None, successor(after)), limit, ..Self::default() }
    }

    /// An empty page for the web page, in the order [`NameOrder::BySequence`].
    #[must_use]
    pub fn for_page(contains: &str, position: PagePosition<'_>, limit: usize) -> Self {
        let anchor = match position {
            PagePosition::After(name) => (sequence_number(name), successor(name)),
            PagePosition::At(name) | PagePosition::Before(name) => (sequence_number(name), name.to_owned()),
        };
        let is_backward = matches!(position, PagePosition::Before(_));
        Self { contains: contains.to_owned(), order: NameOrder::BySequence, anchor, is_backward, limit, ..Self::default() }
    }

    /// Declares that the children's own child counts will not be read.
    #[must_use]
    pub fn names_only(self) -> Self {
        Self { is_names_only: true, ..self }
    }

    /// Whether the children's own child counts may be omitted.
    #[must_use]
    pub fn is_names_only(&self) -> bool {
        self.is_names_only
    }

    /// Whether a name contains the text that is searched for.
    #[must_use]
    pub fn matches(&self, name: &str) -> bool {
        self.is_unfiltered() || name.contains(&self.contains)
    }

    /// The order of the names.
    #[must_use]
    pub fn order(&self) -> NameOrder {
        self.order
    }

    /// The name after which an alphabetical page begins.
    #[must_use]
    pub fn after(&self) -> &str {
        self.anchor.1.strip_suffix('\0').unwrap_or_default()
    }

    /// Whether the page ends at its position, instead of beginning there.
    #[must_use]
    pub fn is_backward(&self) -> bool {
        self.is_backward
    }

    /// Whether a name sorts before the page's position.
    #[must_use]
    #[inline]
    pub fn is_earlier(&self, name: &str) -> bool {
        self.order.key(name) < (self.anchor.0, self.anchor.1.as_str())
    }

    /// Whether the page is full of names that are nearer to its position. A reader of a sorted list can stop at such a name.
    #[must_use]
    #[inline]
    pub fn is_too_far(&self, name: &str) -> bool {
        let order = self.cutoff.as_ref().map(|(number, cutoff)| self.order.key(name).cmp(&(*number, cutoff.as_str())));
        order.is_some_and(|order| if self.is_backward { order.is_le() } else { order.is_ge() })
    }

    /// Sets the number of matching names before the page's position and from it on, if not all of them were offered.
    pub fn set_counts(&mut self, earlier: usize, later: usize) {
        self.earlier = earlier as u64;
        self.count = (earlier + later) as u64;
    }

    /// Whether every name matches.
    #[must_use]
    pub fn is_unfiltered(&self) -> bool {
        self.contains.is_empty()
    }

    /// Counts a name, and keeps it if it belongs on the page. Only then is `child_count` called, which
    /// returns `None` for a znode that the caller may not read.
    pub fn offer(&mut self, name: &str, child_count: impl FnOnce() -> Option<u32>) {
        let is_earlier = self.is_earlier(name);
        self.count += 1;
        self.earlier += u64::from(is_earlier);
        if is_earlier != self.is_backward || self.is_too_far(name) {
            return;
        }
        if self.names.insert((self.order.key(name).0, name.to_owned()), child_count()).is_none() {
            self.bytes += name.len();
        }
        while self.names.len() > self.limit || (self.bytes > BYTES_MAX && self.names.len() > 1) {
            let farthest = if self.is_backward { self.names.pop_first() } else { self.names.pop_last() };
            self.cutoff = farthest.map(|(key, _)| key);
            self.bytes -= self.cutoff.as_ref().map_or(0, |(_, name)| name.len());
        }
    }

    pub(crate) fn has_more(&self) -> bool {
        self.cutoff.is_some()
    }

    /// The names on the page, each with its number of children.
    pub(crate) fn rows(&self) -> impl Iterator<Item = (&str, Option<u32>)> {
        self.names.iter().map(|((_, name), child_count)| (name.as_str(), *child_count))
    }

    /// The selection in the JSON format that the web page expects. `offset` is the number of names before the page.
    #[must_use]
    pub fn to_json(&self) -> serde_json::Value {
        let offset = self.earlier - if self.is_backward { self.names.len() as u64 } else { 0 };
        serde_json::json!({"rows": Vec::from_iter(self.rows()), "count": self.count, "offset": offset})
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
            seen.extend(page.rows().map(|(name, _)| name.to_owned()));
            if !page.has_more() {
                break;
            }
        }
        assert!(seen == (0..50).map(name).collect::<Vec<_>>());
    }

    #[test]
    fn the_web_page_gets_sequential_names_by_number_in_both_directions() {
        let ordered = ["a", "b12345678901", "éééééé", "z-0000000001", "y-0000000002", "x-0000000003"];
        let check = |position, offset: usize, length: usize| {
            let mut page = Selection::for_page("", position, 2);
            [4, 0, 5, 2, 3, 1].into_iter().for_each(|index| page.offer(ordered[index], || None));
            assert_eq!(Vec::from_iter(page.rows().map(|(name, _)| name)), ordered[offset..][..length], "{position:?}");
            assert_eq!(page.to_json()["offset"], offset, "{position:?}");
        };
        for (index, name) in ordered.into_iter().enumerate() {
            check(PagePosition::At(name), index, 2.min(ordered.len() - index));
            check(PagePosition::After(name), index + 1, 2.min(ordered.len() - index - 1));
            check(PagePosition::Before(name), index.saturating_sub(2), 2.min(index));
        }
    }
}
