//! The schema after name resolution, the input of the generators.

use super::syntax::Primitive;

/// All files.
#[derive(Debug)]
pub(super) struct Model {
    pub(super) modules: Vec<RustModule>,
}

/// The content of one file, which becomes one Rust module.
#[derive(Debug)]
pub(super) struct RustModule {
    pub(super) doc: Vec<String>,
    pub(super) name: String,
    pub(super) records: Vec<Record>,
}

/// A class whose fields have known types.
#[derive(Clone, Debug)]
pub(super) struct Record {
    pub(super) doc: Vec<String>,
    pub(super) name: String,
    pub(super) fields: Vec<Field>,
    pub(super) traits: Traits,
}

/// A field.
#[derive(Clone, Debug)]
pub(super) struct Field {
    pub(super) doc: Vec<String>,
    pub(super) name: String,
    pub(super) shape: Shape,
}

/// A type that is known to exist.
#[derive(Clone, Debug)]
pub(super) enum Shape {
    Primitive(Primitive),
    Vector(Box<Shape>),
    Record(RecordShape),
}

/// The use of a record as a type.
#[derive(Clone, Debug)]
pub(super) struct RecordShape {
    pub(super) module: String,
    pub(super) name: String,
    pub(super) traits: Traits,
}

/// Properties of a type that the generators need besides its name. They cover the type with all it contains.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Traits {
    /// It contains text or a buffer, and so borrows from the frame.
    pub(super) borrows: bool,
    /// It contains a vector, and so is not `Copy`.
    pub(super) vectors: bool,
    /// The least size of its jute encoding, in bytes; the exact one if it neither borrows nor has vectors.
    pub(super) size_min: usize,
}

impl Traits {
    /// The traits of a record without fields.
    pub(super) const EMPTY: Self = Self { borrows: false, vectors: false, size_min: 0 };

    /// Returns the traits of a record that contains both types.
    pub(super) fn and(self, other: Self) -> Self {
        Self { borrows: self.borrows || other.borrows, vectors: self.vectors || other.vectors, size_min: self.size_min + other.size_min }
    }

    /// The size of the jute encoding in bytes, if it is the same for every value.
    pub(super) fn size(self) -> Option<usize> {
        (!self.borrows && !self.vectors).then_some(self.size_min)
    }
}

impl Shape {
    pub(super) fn traits(&self) -> Traits {
        match self {
            Self::Primitive(primitive) => primitive.traits(),
            Self::Vector(element) => Traits { vectors: true, size_min: size_of::<i32>(), ..element.traits() },
            Self::Record(record) => record.traits,
        }
    }
}

impl Primitive {
    fn traits(self) -> Traits {
        let (size_min, borrows) = match self {
            Self::Boolean => (1, false),
            Self::Int => (4, false),
            Self::Long => (8, false),
            Self::Ustring | Self::Buffer => (4, true),
        };
        Traits { borrows, vectors: false, size_min }
    }
}
