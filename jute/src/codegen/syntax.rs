//! The syntax tree of a schema file, before name resolution.

/// A position in the text, counted in bytes from the end, because a parser sees only the remaining input.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Mark(pub(super) usize);

/// A name with its position.
#[derive(Clone, Debug)]
pub(super) struct Name {
    pub(super) text: String,
    pub(super) mark: Mark,
}

/// A whole file.
#[derive(Clone, Debug)]
pub(super) struct File {
    pub(super) includes: Vec<Name>,
    pub(super) modules: Vec<Module>,
}

/// A module. As in `Class` and `Field`, `doc` is empty if there is no doc comment.
#[derive(Clone, Debug)]
pub(super) struct Module {
    pub(super) doc: Vec<String>,
    pub(super) name: Name,
    pub(super) classes: Vec<Class>,
}

/// A class, from which a record is generated.
#[derive(Clone, Debug)]
pub(super) struct Class {
    pub(super) doc: Vec<String>,
    pub(super) name: Name,
    pub(super) fields: Vec<Field>,
}

/// A field of a class.
#[derive(Clone, Debug)]
pub(super) struct Field {
    pub(super) doc: Vec<String>,
    pub(super) type_: Type,
    pub(super) name: Name,
}

/// A type as written.
#[derive(Clone, Debug)]
pub(super) enum Type {
    Primitive(Primitive),
    Vector(Box<Type>, Mark),
    Class(Name),
}

/// The built-in types.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Primitive {
    Boolean,
    Int,
    Long,
    Ustring,
    Buffer,
}

impl Primitive {
    /// The primitive that a word of the language names.
    pub(super) fn of_word(word: &str) -> Option<Self> {
        Some(match word {
            "boolean" => Self::Boolean,
            "int" => Self::Int,
            "long" => Self::Long,
            "ustring" => Self::Ustring,
            "buffer" => Self::Buffer,
            _ => return None,
        })
    }
}

/// Whether a word cannot be the name of a class.
pub(super) fn is_reserved(word: &str) -> bool {
    Primitive::of_word(word).is_some() || matches!(word, "module" | "class" | "include" | "vector" | "map")
}
