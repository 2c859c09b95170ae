//! The set of four-letter words, and the whitelist that enables them.
//!
//! Source of the rules: ZooKeeper's `FourLetterCommands`.

/// Name, wire bytes and meaning of each word, kept in one place.
macro_rules! words {
    ($($(#[$doc:meta])* $variant:ident = $bytes:literal, $name:literal;)+) => {
        /// A four-letter word.
        #[derive(Clone, Copy, PartialEq, Eq, Debug)]
        pub enum Word {
            $($(#[$doc])* $variant,)+
        }

        impl Word {
            /// Every word, in the order of their names.
            pub const ALL: &'static [Self] = &[$(Self::$variant,)+];

            /// The word as the whitelist and the refusal spell it.
            #[must_use]
            pub fn name(self) -> &'static str {
                match self { $(Self::$variant => $name,)+ }
            }

            /// The four bytes that a client sends.
            #[must_use]
            pub fn bytes(self) -> [u8; 4] {
                match self { $(Self::$variant => *$bytes,)+ }
            }
        }
    };
}

words! {
    /// The effective configuration.
    Conf = b"conf", "conf";
    /// Every connection with its statistics.
    Cons = b"cons", "cons";
    /// Reset the statistics of every connection.
    Crst = b"crst", "crst";
    /// Sizes of the two data directories.
    Dirs = b"dirs", "dirs";
    /// Sessions by expiry, ephemeral nodes, connections by expiry.
    Dump = b"dump", "dump";
    /// The environment of the process.
    Envi = b"envi", "envi";
    /// Show the trace mask.
    Gtmk = b"gtmk", "gtmk";
    /// Recent digests of the tree.
    Hash = b"hash", "hash";
    /// Paddock's own: what is wrong with the members of the ensemble.
    Hlth = b"hlth", "hlth";
    /// Is this server read-only?
    Isro = b"isro", "isro";
    /// Everything that can be counted, for monitoring agents.
    Mntr = b"mntr", "mntr";
    /// Does the process answer?
    Ruok = b"ruok", "ruok";
    /// Reset the statistics of the server and all metrics.
    Srst = b"srst", "srst";
    /// Short status of the server.
    Srvr = b"srvr", "srvr";
    /// `srvr` with the list of connections.
    Stat = b"stat", "stat";
    /// Set the trace mask; eight more bytes follow.
    Stmk = b"stmk", "stmk";
    /// Sent by a telnet client when it closes: "interrupt process", "do".
    TelnetClose = b"\xff\xf4\xff\xfd", "telnet close";
    /// Data watches by session.
    Wchc = b"wchc", "wchc";
    /// Data watches by path.
    Wchp = b"wchp", "wchp";
    /// How many data watches there are.
    Wchs = b"wchs", "wchs";
    /// Paddock's own: the random id of this server process.
    Whoi = b"whoi", "whoi";
}

impl Word {
    /// The number of argument bytes that follow the word.
    #[must_use]
    pub(crate) fn argument_bytes(self) -> usize {
        if self == Self::Stmk { 8 } else { 0 }
    }

    /// Whether the word may produce a long answer, or wait for the disk or the replica.
    #[must_use]
    pub(crate) fn may_take_long(self) -> bool {
        self.queue_index() > 0 || matches!(self, Self::Conf | Self::Dirs | Self::Hlth | Self::Mntr)
    }

    /// Whether the word lists every watch or ephemeral znode.
    pub(crate) fn is_large_list(self) -> bool {
        matches!(self, Self::Dump | Self::Wchc | Self::Wchp)
    }

    /// Selects one of three queues, so that no word waits for a much slower one: totals, words that visit every connection, or large lists.
    pub(crate) fn queue_index(self) -> usize {
        match self {
            Self::Cons | Self::Crst | Self::Stat => 1,
            _ if self.is_large_list() => 2,
            _ => 0,
        }
    }
}

/// Returns the four-letter word in a connection's first four bytes. `None` means that the bytes are a frame's length prefix.
#[must_use]
pub fn recognise(first_four: [u8; 4]) -> Option<Word> {
    Word::ALL.iter().copied().find(|word| word.bytes() == first_four)
}

/// The words that an operator has enabled (`4lw.commands.whitelist`).
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Whitelist {
    /// One bit per word, by its place in the enum.
    enabled: u32,
}

impl Whitelist {
    /// Parses `4lw.commands.whitelist`, a comma-separated list in which `*` enables all words. As in ZooKeeper, whitespace and unknown
    /// names are ignored. `srvr`, `hlth` and `whoi` are always on, because `zkServer.sh status` and Paddock's commands need them. `isro` is
    /// also on with `read_only_mode_enabled`.
    #[must_use]
    pub fn parse(value: &str, read_only_mode_enabled: bool) -> Self {
        let is_named =
            |word: Word| value.split(',').map(|name| name.trim_matches(|c| c <= ' ')).any(|name| name == "*" || name == word.name());
        let is_enabled = |word: Word| {
            is_named(word) || matches!(word, Word::Srvr | Word::Hlth | Word::Whoi) || (word == Word::Isro && read_only_mode_enabled)
        };
        Self { enabled: Word::ALL.iter().filter(|&&word| is_enabled(word)).map(|&word| 1 << word as u32).sum() }
    }

    /// May `word` be executed?
    #[must_use]
    pub fn allows(&self, word: Word) -> bool {
        self.enabled & (1 << word as u32) != 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn allowed(whitelist: &Whitelist) -> Vec<&'static str> {
        Word::ALL.iter().filter(|w| whitelist.allows(**w)).map(|w| w.name()).collect()
    }

    #[test]
    fn every_word_is_recognised_by_its_bytes_only() {
        for &word in Word::ALL {
            assert_eq!(recognise(word.bytes()), Some(word));
            let mut upper = word.bytes();
            upper[0] ^= 0x20;
            assert_eq!(recognise(upper), None, "{}", word.name());
        }
        assert_eq!(Word::ALL.len(), 21);
    }

    #[test]
    fn the_default_whitelist_allows_the_words_that_status_needs() {
        assert_eq!(allowed(&Whitelist::parse("", false)), ["hlth", "srvr", "whoi"]);
        assert_eq!(allowed(&Whitelist::parse("", true)), ["hlth", "isro", "srvr", "whoi"]);
    }

    #[test]
    fn lists_are_trimmed_and_unknown_names_are_ignored() {
        assert_eq!(allowed(&Whitelist::parse(" ruok,\tmntr ,,nope,RUOK", false)), ["hlth", "mntr", "ruok", "srvr", "whoi"]);
    }

    #[test]
    fn a_star_anywhere_enables_everything() {
        for text in ["*", "ruok, * ", "*,nope"] {
            assert_eq!(allowed(&Whitelist::parse(text, false)).len(), Word::ALL.len(), "{text}");
        }
        assert_eq!(allowed(&Whitelist::parse("r*", false)), ["hlth", "srvr", "whoi"]);
    }

    #[test]
    fn only_stmk_has_an_argument() {
        let with: Vec<_> = Word::ALL.iter().filter(|w| w.argument_bytes() > 0).collect();
        assert_eq!(with, [&Word::Stmk]);
    }

    proptest! {
        #[test]
        fn recognition_agrees_with_the_list(bytes in any::<[u8; 4]>()) {
            let expected = Word::ALL.iter().copied().find(|w| w.bytes() == bytes);
            prop_assert_eq!(recognise(bytes), expected);
        }

        #[test]
        fn any_whitelist_keeps_srvr(text in ".*") {
            prop_assert!(Whitelist::parse(&text, false).allows(Word::Srvr));
        }
    }
}
