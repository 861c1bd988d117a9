//! Finds all columns of a query in a JSON record at once.
//!
//! Always holds: the paths form a tree, and each object or array on it is read once, however many columns lie within it.

use crate::error::{Result, fail};
use crate::json::{self, Member};
use crate::limits::RECORD_STEPS_MAX;
use crate::query::Step;
use bumpalo::Bump;
use std::collections::BTreeMap;
use std::ops::Range;

pub(crate) struct Paths {
    /// The first is the record itself.
    nodes: Vec<Node>,
    /// For each column, the node of each step before its first wildcard.
    columns: Vec<Vec<usize>>,
    /// What each node matches in the present record.
    places: Vec<Place>,
    /// The work that the present record took.
    steps: usize,
    lower_case: String,
}

/// The steps that go on from a value, each with its node.
#[derive(Default)]
struct Node {
    quoted: BTreeMap<String, usize>,
    /// In lower case.
    unquoted: BTreeMap<String, usize>,
    /// The [`length_bit`] of each name. It spares most keys a search.
    lengths: u64,
    indices: BTreeMap<usize, usize>,
}

#[derive(Clone)]
pub(crate) enum Place {
    Absent,
    /// These bytes of the record.
    At(Range<usize>),
    /// Several members have the name.
    Ambiguous,
}

fn length_bit(name: &str) -> u64 {
    1 << (name.len() % 64)
}

impl Paths {
    pub(crate) fn new(columns: &[Vec<Step>]) -> Paths {
        let mut nodes = vec![Node::default()];
        let mut add = |at: &mut usize, step: &Step| {
            let (new, node) = (nodes.len(), &mut nodes[*at]);
            *at = match step {
                Step::Member(name) => {
                    node.lengths |= length_bit(&name.text);
                    let (names, key) = if name.is_quoted {
                        (&mut node.quoted, name.text.clone())
                    } else {
                        (&mut node.unquoted, name.text.to_ascii_lowercase())
                    };
                    *names.entry(key).or_insert(new)
                }
                Step::Index(index) => *node.indices.entry(*index).or_insert(new),
                Step::AllMembers | Step::AllElements => return None,
            };
            nodes.extend((*at == new).then(Node::default));
            Some(*at)
        };
        let columns = columns.iter().map(|path| path.iter().scan(0, &mut add).collect()).collect();
        Paths { places: vec![Place::Absent; nodes.len()], nodes, columns, steps: 0, lower_case: String::new() }
    }

    /// Look into a new record: a valid value, and its members.
    #[inline]
    pub(crate) fn locate(&mut self, text: &str, members: &[Member], arena: &Bump) -> Result<()> {
        self.places.fill(Place::Absent);
        self.steps = 0;
        self.visit(0, text, 0, &mut members.iter().cloned(), arena)
    }

    /// What the steps of a column lead to in the present record, up to its first wildcard.
    #[inline]
    pub(crate) fn places(&self, column: usize) -> impl ExactSizeIterator<Item = &Place> {
        self.columns[column].iter().map(|node| &self.places[*node])
    }

    /// The work of the last [`Paths::locate`].
    pub(crate) fn steps(&self) -> usize {
        self.steps
    }

    /// `text` is the value of the node `at`, and begins at `offset` of the record.
    fn visit(&mut self, at: usize, text: &str, offset: usize, members: &mut dyn Iterator<Item = Member>, arena: &Bump) -> Result<()> {
        let is_object = text.starts_with('{');
        if if is_object { self.nodes[at].lengths == 0 } else { self.nodes[at].indices.is_empty() || !text.starts_with('[') } {
            return Ok(());
        }
        self.steps += text.len();
        if self.steps > RECORD_STEPS_MAX {
            fail!(QueryLimitExceeded, "The query needs too much work for this one record. Use shorter paths.");
        }
        for (index, member) in members.enumerate() {
            let children =
                if is_object { self.named(at, member.key(text, arena)) } else { [self.nodes[at].indices.get(&index).copied(), None] };
            for child in children.into_iter().flatten() {
                if !matches!(self.places[child], Place::Absent) {
                    self.places[child] = Place::Ambiguous;
                    continue;
                }
                let (start, value) = (offset + member.value.start, &text[member.value.clone()]);
                self.places[child] = Place::At(start..start + value.len());
                self.visit(child, value, start, &mut json::members(value), arena)?;
            }
        }
        Ok(())
    }

    /// The nodes that `key` leads to from the node `at`.
    #[inline]
    fn named(&mut self, at: usize, key: &str) -> [Option<usize>; 2] {
        let node = &self.nodes[at];
        if node.lengths & length_bit(key) == 0 {
            return [None; 2];
        }
        key.clone_into(&mut self.lower_case);
        self.lower_case.make_ascii_lowercase();
        [node.quoted.get(key).copied(), node.unquoted.get(&self.lower_case).copied()]
    }
}
