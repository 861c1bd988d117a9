//! [`ListedOrder`]: the model of versions, restricted to the order of writes that listings show.
//!
//! Overlapping writes fit in any order until a listing shows them, which may be at the very end. Unguided, the search tries all
//! combinations of their orders. The restriction only removes orders, so a history that it explains is right.

use std::collections::BTreeMap;

use super::{Content, ShownVersion, Stack, State, VersionEffect, VersionSelector};
use crate::check::search::Machine;

pub(super) struct ListedOrder<'a> {
    stack: &'a Stack,
    /// For a version, those that were listed right after it. They existed when it was written.
    older: BTreeMap<Content, Vec<Content>>,
}

impl ListedOrder<'_> {
    pub(super) fn of(stack: &Stack) -> ListedOrder<'_> {
        let content = |named| if let VersionSelector::Is(content) = named { Some(content) } else { None };
        let mut older: BTreeMap<Content, Vec<Content>> = BTreeMap::new();
        for effect in &stack.0 {
            let VersionEffect::List(page) = effect else { continue };
            let shown = page.shown.iter().map(|ShownVersion { named, .. }| *named);
            let listed: Vec<Content> = page.behind.into_iter().chain(shown).filter_map(content).collect();
            listed.windows(2).for_each(|pair| older.entry(pair[0]).or_default().push(pair[1]));
        }
        ListedOrder { stack, older }
    }
}

impl Machine for ListedOrder<'_> {
    type State = State;

    fn step(&self, state: &State, operation: usize, way: usize) -> Option<State> {
        let older = match self.stack.0[operation] {
            VersionEffect::Put { value, .. } => self.older.get(&Content::Object(value)),
            VersionEffect::Delete { begun, .. } => self.older.get(&Content::Marker(begun)),
            _ => None,
        };
        let exists = |content: &Content| state.items.iter().any(|item| item.content == *content);
        if older.into_iter().flatten().all(exists) { self.stack.step(state, operation, way) } else { None }
    }

    fn only_reads(&self, operation: usize) -> bool {
        self.stack.only_reads(operation)
    }
}
