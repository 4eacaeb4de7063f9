//! Builds the tree from opening and closing brackets, keys and values, and enforces the limits.
//! Both readers use it.

use std::borrow::Cow;

use super::{
    limits::Limits,
    path::Path,
    tree::{Entry, Map, Node, Value},
    write,
};
use crate::{
    budget::Budget,
    problem::{Problem, ProblemCode, quoted},
    text::At,
};

/// Result of a reader. A problem ends the reading.
pub(super) type Result<T> = std::result::Result<T, Box<Problem>>;

/// The unfinished part of a tree.
///
/// Values of unfinished lists are on one stack and entries of unfinished maps on another. When a
/// list or map ends, it takes its own from there, so no vector has more capacity than it needs.
pub(super) struct Builder<'t, 'l> {
    limits: &'l Limits,
    budget: &'l Budget,
    values_left: usize,
    values_allowed: usize,
    frames: Vec<Frame>,
    items: Vec<Node<'t>>,
    entries: Vec<Entry<'t>>,
    /// Positions of the keys of `entries`.
    places: Vec<At>,
    /// Keys of open maps that have no value yet.
    keys: Vec<(Cow<'t, str>, At)>,
    /// Problems that do not prevent the tree from being built.
    pub(super) problems: Vec<Problem>,
    /// Size of their texts in bytes.
    reported_bytes: usize,
    pub(super) repeats: Repeats,
}

/// Whether a map may have a key twice.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Repeats {
    Refused,
    IfEqual,
    LastCounts,
}

struct Frame {
    at: At,
    map: bool,
    /// Whether a key of the map has no value yet.
    key: bool,
    /// Index of its first element in `entries` or `items`.
    first: usize,
}

/// Maximum number of duplicate keys reported for one document.
const MOST_DUPLICATES: usize = 1_000;
/// Keys that every object has at its top.
const HEAD: [&str; 3] = ["apiVersion", "kind", "metadata"];

/// Limit for the texts of these problems in bytes: a path can be as long as a hundred of the
/// longest keys.
const MOST_REPORTED_BYTES: usize = 1 << 20;

/// Number of values whose memory is drawn from the budget at once, before they are created.
const BLOCK: usize = 1_024;

/// Memory of a value: itself and its key, and half as much again while a stack that has just grown
/// has spare room.
const VALUE: usize = 3 * size_of::<Entry<'static>>() / 2;

/// Reports whether a key has at most `most` bytes as JSON, where no character has more than six
/// times its bytes.
fn fits(key: &str, most: usize) -> bool {
    const LONGEST: usize = "\\u0085".len();
    key.len() <= most / LONGEST || (key.len() <= most && write::string_length(key) <= most)
}

impl<'t, 'l> Builder<'t, 'l> {
    pub(super) fn new(limits: &'l Limits, budget: &'l Budget, bytes: usize) -> Self {
        let values = limits.values(bytes);
        Self {
            limits,
            budget,
            values_left: values,
            values_allowed: values,
            frames: Vec::new(),
            items: Vec::new(),
            entries: Vec::new(),
            places: Vec::new(),
            keys: Vec::new(),
            problems: Vec::new(),
            reported_bytes: 0,
            repeats: Repeats::Refused,
        }
    }

    /// Reports whether the innermost open bracket is a map, or `None` if none is open.
    pub(super) fn inside_map(&self) -> Option<bool> {
        self.frames.last().map(|frame| frame.map)
    }

    /// Reports whether a key is due, not a value.
    pub(super) fn key_is_due(&self) -> bool {
        self.frames.last().is_some_and(|frame| frame.map && !frame.key)
    }

    /// Returns the number of open brackets.
    pub(super) fn depth(&self) -> usize {
        self.frames.len()
    }

    pub(super) fn open(&mut self, at: At, map: bool) -> Result<()> {
        if self.frames.len() >= self.limits.depth {
            return Err(self.too_deep(at));
        }
        let first = if map { self.entries.len() } else { self.items.len() };
        self.frames.push(Frame { at, map, key: false, first });
        Ok(())
    }

    pub(super) fn key(&mut self, key: Cow<'t, str>, at: At) -> Result<()> {
        if !fits(&key, self.limits.key_bytes) {
            let limit = self.limits.key_bytes;
            let message = format!(
                "a key has {} bytes, or more as JSON; the limit for a key is {limit}",
                key.len()
            );
            return Err(self.limit(at, message));
        }
        let frame = self.frames.last_mut().expect("a key is inside a map");
        if self.entries.len() - frame.first >= self.limits.keys {
            return Err(self.limit(at, format!("a map has more than {} keys", self.limits.keys)));
        }
        frame.key = true;
        self.keys.push((key, at));
        Ok(())
    }

    pub(super) fn push(&mut self, node: Node<'t>) -> Result<()> {
        match self.values_left.checked_sub(1) {
            Some(left) => {
                if left % BLOCK == 0 && self.budget.spend(BLOCK * VALUE).is_err() {
                    return Err(self.limit(node.at, "the document needs too much memory".into()));
                }
                self.values_left = left;
            }
            None => {
                let message = format!(
                    "the document has more than {} values, too many for its size",
                    self.values_allowed
                );
                return Err(self.limit(node.at, message));
            }
        }
        match self.frames.last_mut() {
            Some(frame) if frame.map => {
                frame.key = false;
                let (key, at) = self.keys.pop().expect("a value in a map comes after its key");
                self.entries.push(Entry { key, node });
                self.places.push(at);
            }
            _ => self.items.push(node),
        }
        Ok(())
    }

    /// Ends the innermost map or list.
    pub(super) fn close(&mut self) -> Node<'t> {
        let doubled = self.doubled();
        let frame = self.frames.pop().expect("a reader closes only what it opened");
        if !frame.map {
            return Node::new(frame.at, Value::List(self.items.drain(frame.first..).collect()));
        }
        self.places.truncate(frame.first);
        let mut entries: Vec<_> = self.entries.drain(frame.first..).collect();
        if self.repeats == Repeats::LastCounts && !doubled.is_empty() {
            let mut slots: Vec<_> = entries.into_iter().map(Some).collect();
            for (first, second) in doubled {
                slots[first] = slots[second].take();
            }
            return Node::map(frame.at, Map(slots.into_iter().flatten().collect()));
        }
        // In reverse, so that the remaining indexes stay valid. The first of equal keys is kept,
        // unless it is empty: then readers would report a missing value too.
        for (first, second) in doubled.into_iter().rev() {
            let other = entries.remove(second);
            let kept = &mut entries[first];
            if kept.node.is_null() || kept.node.as_str() == Some("") {
                *kept = other;
            }
        }
        Node::map(frame.at, Map(entries))
    }

    /// Reports duplicate keys of the innermost map. Returns the indexes of the first entry and of
    /// the one that repeats it.
    fn doubled(&mut self) -> Vec<(usize, usize)> {
        const FEW: usize = 16;
        let Some(first) = self.frames.last().filter(|frame| frame.map).map(|frame| frame.first)
        else {
            return Vec::new();
        };
        let entries = &self.entries[first..];
        let mut pairs = Vec::new();
        if entries.len() <= FEW {
            for (second, Entry { key, .. }) in entries.iter().enumerate().skip(1) {
                if let Some(first) = entries[..second].iter().position(|other| other.key == *key) {
                    pairs.push((first, second));
                }
            }
        } else {
            let mut order: Vec<usize> = (0..entries.len()).collect();
            order.sort_unstable_by(|&a, &b| entries[a].key.cmp(&entries[b].key).then(a.cmp(&b)));
            for equal in order.chunk_by(|&a, &b| entries[a].key == entries[b].key) {
                pairs.extend(equal[1..].iter().map(|&second| (equal[0], second)));
            }
            pairs.sort_unstable_by_key(|&(_, second)| second);
        }
        if pairs.is_empty() || self.repeats == Repeats::LastCounts {
            return pairs;
        }
        let path = self.path();
        for &(earlier, second) in &pairs {
            if self.problems.len() == MOST_DUPLICATES || self.reported_bytes > MOST_REPORTED_BYTES {
                break;
            }
            let Entry { key, node } = &self.entries[first + second];
            if self.repeats == Repeats::IfEqual && node.same_as(&self.entries[first + earlier].node)
            {
                continue;
            }
            let earlier = self.places[first + earlier];
            let at = self.places[first + second];
            let field = path.clone().key(key);
            let is_of_next_object = path.to_string().is_empty() && HEAD.contains(&&**key);
            let advice = if is_of_next_object {
                "put a line with `---` before each further object"
            } else {
                "remove one of the two"
            };
            let message = format!("the key {} appears twice; {advice}", quoted(key));
            let problem =
                Problem::new(ProblemCode::DuplicateKey, field, at, message).repeats(earlier);
            self.reported_bytes += problem.field.len() + problem.message.len();
            self.problems.push(problem);
        }
        pairs
    }

    pub(super) fn limit(&self, at: At, message: String) -> Box<Problem> {
        Box::new(Problem::new(ProblemCode::LimitExceeded, self.path(), at, message))
    }

    pub(super) fn too_deep(&self, at: At) -> Box<Problem> {
        self.limit(
            at,
            format!("maps and lists are nested more than {} levels deep", self.limits.depth),
        )
    }

    pub(super) fn syntax(&self, at: At, message: String) -> Box<Problem> {
        Box::new(Problem::new(ProblemCode::Syntax, self.path(), at, message))
    }

    /// Returns the path of the value that is being read.
    fn path(&self) -> Path {
        let mut path = Path::root();
        let mut keys = self.keys.iter();
        for (index, frame) in self.frames.iter().enumerate() {
            if !frame.map {
                // Counts the complete items of this list; the items after them belong to lists
                // inside it.
                let within = self.frames[index + 1..].iter().find(|inner| !inner.map);
                path =
                    path.index(within.map_or(self.items.len(), |inner| inner.first) - frame.first);
                continue;
            }
            match keys.next().filter(|_| frame.key) {
                Some((key, _)) => path = path.key(key),
                None => return path,
            }
        }
        path
    }
}
