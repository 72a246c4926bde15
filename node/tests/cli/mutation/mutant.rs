//! Seeded input mutator.

use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};

/// Changed copies for each reader, unless the environment asks for more.
const USUAL: usize = 3000;

/// Fragments that often break parsers.
const WORDS: [&[u8]; 12] = [
    b"\"",
    b"'''",
    b"[[",
    b"]",
    b"=",
    b"\n",
    b"&",
    b"<!--",
    b"\xff\xff\xff\xff\x0f",
    b"\0",
    "\u{e9}".as_bytes(),
    b"-1",
];

/// The texts of a corpus as they are, and then a repeatable stream of changed copies.
pub(crate) struct Mutants {
    corpus: Vec<Vec<u8>>,
    chance: u64,
    made: usize,
    wanted: usize,
}

impl Mutants {
    pub(crate) fn of(corpus: Vec<Vec<u8>>) -> Self {
        let wanted = std::env::var("QUORUMFENCE_MUTANTS").ok().and_then(|count| count.parse().ok());
        Self { corpus, chance: 1, made: 0, wanted: wanted.unwrap_or(USUAL) }
    }

    /// SplitMix64.
    fn below(&mut self, end: usize) -> usize {
        self.chance = self.chance.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.chance ^ (self.chance >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        usize::try_from((mixed ^ (mixed >> 31)) % end.max(1) as u64).expect("below a usize")
    }

    fn change(&mut self, text: &mut Vec<u8>) {
        let from = self.below(text.len() + 1);
        let to = (from + self.below(16)).min(text.len());
        match self.below(6) {
            0 if from < text.len() => text[from] ^= 1 << self.below(8),
            1 => drop(text.drain(from..to)),
            2 => text.truncate(from),
            3 => {
                let again = text[from..to].to_vec();
                drop(text.splice(to..to, again));
            }
            4 => {
                let word = WORDS[self.below(WORDS.len())];
                drop(text.splice(from..to, word.iter().copied()));
            }
            _ => {
                let at = self.below(self.corpus.len());
                let other = self.corpus[at].clone();
                let begin = self.below(other.len());
                let end = (begin + self.below(64)).min(other.len());
                drop(text.splice(from..to, other[begin..end].iter().copied()));
            }
        }
    }
}

impl Iterator for Mutants {
    type Item = Vec<u8>;

    fn next(&mut self) -> Option<Vec<u8>> {
        let number = self.made;
        self.made += 1;
        if number >= self.wanted || number < self.corpus.len() {
            return self.corpus.get(number).filter(|_| number < self.wanted).cloned();
        }
        let at = self.below(self.corpus.len());
        let mut text = self.corpus[at].clone();
        for _ in 0..=self.below(4) {
            self.change(&mut text);
        }
        Some(text)
    }
}

/// Reads a text, and shows it when its reader panics: it belongs into the corpus then.
pub(crate) fn panics<T>(text: &[u8], read: impl FnOnce() -> T) -> T {
    catch_unwind(AssertUnwindSafe(read)).unwrap_or_else(|panic| {
        eprintln!("a reader panicked at this text: {}", text.escape_ascii());
        resume_unwind(panic)
    })
}
