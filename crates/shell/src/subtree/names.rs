//! Names of the children of one znode, sorted, in one buffer: a znode may have millions.

use jute::{DecodeError, Reader};

/// The memory overhead per name.
const SPAN_BYTES: usize = size_of::<(u32, u32)>();

#[derive(Debug)]
pub(super) struct ChildNames {
    text: String,
    /// The start and end offset of each name in `text`, sorted by name.
    spans: Vec<(u32, u32)>,
}

impl ChildNames {
    pub(super) fn one(name: &str) -> Self {
        Self { text: name.to_owned(), spans: vec![(0, name.len() as u32)] }
    }

    /// Reads the body of a reply to getChildren.
    pub(super) fn decode(body: &[u8]) -> Result<Self, DecodeError> {
        let mut text = String::with_capacity(body.len());
        let spans = Reader::new(body).read_vector(|reader| {
            let start = text.len() as u32;
            text.push_str(&reader.read_ustring()?.unwrap_or_default());
            Ok((start, text.len() as u32))
        })?;
        let mut names = Self { text, spans: spans.unwrap_or_default() };
        let text = names.text.as_str();
        names.spans.sort_unstable_by_key(|&(start, end)| &text[start as usize..end as usize]);
        Ok(names)
    }

    pub(super) fn len(&self) -> usize {
        self.spans.len()
    }

    pub(super) fn get(&self, index: usize) -> &str {
        let (start, end) = self.spans[index];
        &self.text[start as usize..end as usize]
    }

    /// Estimates the memory used by `count` of the names.
    pub(super) fn bytes(&self, count: usize) -> usize {
        SPAN_BYTES * count + self.text.len() * count / self.spans.len().max(1)
    }
}

#[cfg(test)]
mod tests {
    use jute::Encode;

    use super::*;
    use paddock_proto::records::client::GetChildrenResponse;

    #[test]
    fn names_are_sorted_and_a_torn_list_is_refused() {
        let children = ["b", "", "a\u{e4}", "a"].map(|name| Some(name.into())).to_vec();
        let body = GetChildrenResponse { children: Some(children) }.to_vec();
        let names = ChildNames::decode(&body).expect("a list");
        assert_eq!((0..names.len()).map(|index| names.get(index)).collect::<Vec<_>>(), ["", "a", "a\u{e4}", "b"]);
        assert!(ChildNames::decode(&body[..body.len() - 1]).is_err());
        assert_eq!(ChildNames::decode(&(-1i32).to_be_bytes()).expect("null").len(), 0);
    }
}
