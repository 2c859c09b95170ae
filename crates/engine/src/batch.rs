//! A batch of changes that an engine applies atomically.

/// The offsets of one change in the buffer.
#[derive(Clone, Copy)]
struct Place {
    key: usize,
    value: usize,
    /// `None` for a deletion.
    end: Option<usize>,
}

/// Puts and deletions in one buffer. If a key is changed several times, the last change wins.
#[derive(Clone, Default)]
pub struct Batch {
    bytes: Vec<u8>,
    places: Vec<Place>,
}

impl Batch {
    /// Sets the value of a key.
    #[inline]
    pub fn put(&mut self, key: &[u8], value: &[u8]) {
        self.put_with(key, |out| out.extend_from_slice(value));
    }

    /// Sets the value of a key to what `append` adds to a buffer.
    pub fn put_with(&mut self, key: &[u8], append: impl FnOnce(&mut Vec<u8>)) {
        let start = self.bytes.len();
        self.bytes.extend_from_slice(key);
        append(&mut self.bytes);
        self.places.push(Place { key: start, value: start + key.len(), end: Some(self.bytes.len()) });
    }

    /// Removes a key.
    pub fn delete(&mut self, key: &[u8]) {
        let start = self.bytes.len();
        self.bytes.extend_from_slice(key);
        self.places.push(Place { key: start, value: self.bytes.len(), end: None });
    }

    /// Sorts by key, and keeps only the last change of each key. An engine inserts adjacent keys faster.
    pub fn sort(&mut self) {
        let key = |place: &Place| &self.bytes[place.key..place.value];
        self.places.sort_by(|one, other| key(one).cmp(key(other)).then(other.key.cmp(&one.key)));
        self.places.dedup_by_key(|place| key(place));
    }

    /// Keys and values; `None` is a deletion.
    pub fn iter(&self) -> impl Iterator<Item = (&[u8], Option<&[u8]>)> {
        self.places.iter().map(|place| self.change(place))
    }

    /// The changes of a sorted batch from a key on.
    pub fn iter_from<'a>(&'a self, from: &[u8]) -> impl Iterator<Item = (&'a [u8], Option<&'a [u8]>)> + use<'a> {
        let first = self.places.partition_point(|place| self.change(place).0 < from);
        self.places[first..].iter().map(|place| self.change(place))
    }

    #[inline]
    fn change(&self, place: &Place) -> (&[u8], Option<&[u8]>) {
        (&self.bytes[place.key..place.value], place.end.map(|end| &self.bytes[place.value..end]))
    }

    /// Bytes of all keys and values.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.bytes.len()
    }

    /// Empties the batch and keeps its memory.
    pub fn clear(&mut self) {
        self.bytes.clear();
        self.places.clear();
    }
}
