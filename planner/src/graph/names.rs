//! Resolves names to components.

use std::collections::HashMap;

use switchyard_service::spelling;

/// The components with a name. It is nearly always one, which then needs no list.
enum NamedComponents {
    Drawing,
    One(u32),
    Several(Vec<u32>),
}

/// Meaning of a name in `dependsOn`.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Resolution<'n> {
    /// One component.
    Edge(u32),
    /// A drawing: the dependency is satisfied and adds no edge.
    Satisfied,
    /// Several components.
    Ambiguous(&'n [u32]),
    /// No component.
    Unknown,
}

/// The names of a design's components.
#[derive(Default)]
pub(crate) struct Names<'n> {
    keys: HashMap<&'n str, NamedComponents>,
    names: HashMap<&'n str, NamedComponents>,
    in_order: Vec<&'n str>,
}

/// Maximum number of letters compared while searching for similar names, over all names of a
/// design. Beyond it, only names that differ in case or surrounding spaces are found, so that a
/// design full of mistakes is refused as fast as any other.
const MOST_COMPARED: usize = 1_000_000;

impl<'n> Names<'n> {
    /// Creates an empty set of names with room for those of `components` components.
    pub(crate) fn with_capacity(components: usize) -> Self {
        Self {
            keys: HashMap::new(),
            names: HashMap::with_capacity(components),
            in_order: Vec::with_capacity(components),
        }
    }

    /// Adds a component: its name, its key in a legacy file, which takes precedence there, and its
    /// number. Drawings have no number.
    pub(crate) fn add(&mut self, name: &'n str, key: Option<&'n str>, semantic: Option<u32>) {
        let mut put = |map: &mut HashMap<&'n str, NamedComponents>, name: &'n str| {
            if name.is_empty() {
                return;
            }
            let named = map.entry(name).or_insert_with(|| {
                self.in_order.push(name);
                NamedComponents::Drawing
            });
            let Some(component) = semantic else { return };
            match named {
                NamedComponents::Drawing => *named = NamedComponents::One(component),
                NamedComponents::One(first) => {
                    *named = NamedComponents::Several(vec![*first, component])
                }
                NamedComponents::Several(several) => several.push(component),
            }
        };
        if let Some(key) = key {
            put(&mut self.keys, key);
        }
        put(&mut self.names, name);
    }

    /// Resolves a name.
    pub(crate) fn resolve(&self, name: &str) -> Resolution<'_> {
        match self.keys.get(name).or_else(|| self.names.get(name)) {
            None => Resolution::Unknown,
            Some(NamedComponents::Drawing) => Resolution::Satisfied,
            Some(NamedComponents::One(component)) => Resolution::Edge(*component),
            Some(NamedComponents::Several(several)) => Resolution::Ambiguous(several),
        }
    }

    /// Returns a search for similar names.
    pub(crate) fn near_misses(&self) -> Slips<'n> {
        Slips::new(self.in_order.clone())
    }
}

/// Searches a list of names for the one that was mistyped.
pub(crate) struct Slips<'n> {
    names: Vec<&'n str>,
    folded: HashMap<String, &'n str>,
    /// Number of letters compared so far, over all searches.
    compared: usize,
}

impl<'n> Slips<'n> {
    /// Creates a search over these names.
    pub(crate) fn new(names: Vec<&'n str>) -> Self {
        // In reverse, so that the first of several is kept.
        let folded = names.iter().rev().map(|name| (fold(name), *name)).collect();
        Self { names, folded, compared: 0 }
    }

    /// Returns a name that differs from `wrong` only in case or surrounding spaces, or else the
    /// most similar one.
    pub(crate) fn find(&mut self, wrong: &str) -> Option<&'n str> {
        if let Some(name) = self.folded.get(&fold(wrong)) {
            return Some(name);
        }

        let affordable = self.names.iter().copied().take_while(|name| {
            self.compared += 1 + name.len().min(spelling::LONGEST_NAME);
            self.compared <= MOST_COMPARED
        });
        spelling::nearest(wrong, affordable)
    }
}

fn fold(name: &str) -> String {
    name.trim().to_lowercase()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_semantic_component_wins_over_drawings_of_its_name() {
        let mut names = Names::default();
        names.add("note", None, None);
        names.add("db", None, None);
        names.add("db", None, Some(0));
        names.add("cache", None, Some(1));
        names.add("cache", None, Some(2));
        assert_eq!(names.resolve("note"), Resolution::Satisfied);
        assert_eq!(names.resolve("db"), Resolution::Edge(0));
        assert_eq!(names.resolve("cache"), Resolution::Ambiguous(&[1, 2]));
        assert_eq!(names.resolve("DB"), Resolution::Unknown);
        assert_eq!(names.resolve(""), Resolution::Unknown);
    }

    #[test]
    fn in_legacy_files_a_key_wins_over_a_name() {
        let mut names = Names::default();
        names.add("web", Some("a"), Some(0));
        names.add("a", Some("b"), Some(1));
        assert_eq!(names.resolve("a"), Resolution::Edge(0));
        assert_eq!(names.resolve("web"), Resolution::Edge(0));
        assert_eq!(names.resolve("b"), Resolution::Edge(1));
    }

    #[test]
    fn what_was_meant_is_found() {
        let mut names = Names::default();
        for (index, name) in ["frontend", "db", "web-1"].into_iter().enumerate() {
            names.add(name, None, Some(index as u32));
        }
        let mut near = names.near_misses();
        assert_eq!(near.find("DB"), Some("db"));
        assert_eq!(near.find(" db "), Some("db"));
        assert_eq!(near.find("fronted"), Some("frontend"));
        assert_eq!(near.find("web-2"), Some("web-1"));
        assert_eq!(near.find("x"), None);
        assert_eq!(near.find("something-else"), None);
    }

    #[test]
    fn search_ends_when_its_budget_is_spent() {
        let find_after =
            |compared: usize| Slips { compared, ..Slips::new(vec!["abcx"]) }.find("abcd");
        assert_eq!(find_after(MOST_COMPARED - 5), Some("abcx"));
        assert_eq!(find_after(MOST_COMPARED - 4), None);
    }
}
