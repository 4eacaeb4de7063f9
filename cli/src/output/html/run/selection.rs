//! Which components the console shows of a run.

use std::collections::HashSet;

use crate::{
    output::html::{
        graph::Graph,
        notes::ComponentRow,
        page::{Live, Words},
    },
    view::run::Run,
};

/// The components that the filter of the console, or a box of its graph, has selected.
pub(super) enum Selection {
    All,
    Matching(Words, HashSet<usize>),
    OfBox(HashSet<usize>),
}

impl Selection {
    pub(super) fn of(
        run: &Run,
        rows: &[ComponentRow],
        graph: Option<&Graph>,
        live: Option<Live>,
    ) -> Self {
        let Some(live) = live else { return Self::All };

        if let Ok(member) = live.address.get("box").parse::<usize>() {
            let mut nodes = graph.iter().flat_map(|graph| &graph.nodes);
            let node = nodes.find(|node| node.members.contains(&member));
            let members = node.map_or(vec![member], |node| node.members.clone());
            return Self::OfBox(members.into_iter().collect());
        }

        let words = live.words();
        if words.is_empty() {
            return Self::All;
        }
        let matching = rows.iter().filter(|row| {
            let component = &run.components[row.component];
            let label = component.label.text();
            let changes = row.changes.iter().map(|(change, _)| *change);
            let texts = [&label, component.state.text, &row.text].into_iter().chain(changes);
            words.are_in(texts.chain(component.units.keys().copied()))
        });
        let matching = matching.map(|row| row.component).collect();
        Self::Matching(words, matching)
    }

    pub(super) fn is_all(&self) -> bool {
        matches!(self, Self::All)
    }

    /// Takes a reference because templates pass their arguments that way.
    pub(super) fn has(&self, component: &usize) -> bool {
        match self {
            Self::All => true,
            Self::Matching(_, selected) | Self::OfBox(selected) => selected.contains(component),
        }
    }

    pub(super) fn has_any(&self, components: &[usize]) -> bool {
        components.iter().any(|component| self.has(component))
    }

    /// Reports whether a row is shown that has these texts, and may be about a component.
    pub(super) fn has_item(&self, component: Option<usize>, texts: &[&String]) -> bool {
        match self {
            Self::All => true,
            _ if component.is_some_and(|component| self.has(&component)) => true,
            Self::Matching(words, _) => words.are_in(texts),
            Self::OfBox(_) => false,
        }
    }
}
