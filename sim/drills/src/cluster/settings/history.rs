//! [`History`]: the values of one setting by which each gateway may answer. Pure.
//!
//! Values are numbers. An operator *offers* one by a command or an edit, and from then on any gateway may use it. Once a gateway has
//! *confirmed* a value, it may use only that one and those that were offered later.

use std::collections::BTreeSet;

pub(super) struct History {
    offered: Vec<usize>,
    /// By machine.
    confirmed: Vec<Confirmation>,
}

#[derive(Clone, Copy)]
pub(super) struct Confirmation {
    pub value: usize,
    /// How many values had been offered by then.
    offers: usize,
}

impl History {
    /// Each machine begins with the value in its file.
    pub(super) fn new(values: impl Iterator<Item = usize>) -> History {
        History { offered: Vec::new(), confirmed: values.map(|value| Confirmation { value, offers: 0 }).collect() }
    }

    pub(super) fn offer(&mut self, value: usize) {
        self.offered.push(value);
    }

    /// The value that the machine `index` must come to use.
    pub(super) fn newest(&self, index: usize) -> usize {
        self.offered.last().copied().unwrap_or(self.confirmed[index].value)
    }

    /// The machine `index` has the newest value.
    pub(super) fn confirm(&mut self, index: usize) {
        self.confirmed[index] = Confirmation { value: self.newest(index), offers: self.offered.len() };
    }

    /// Take it before a request is sent: what is confirmed later cannot bind that request.
    pub(super) fn confirmation(&self, index: usize) -> Confirmation {
        self.confirmed[index]
    }

    /// Judges an answer that has shown whether the gateway uses the value `asked`. The error has the values that it may use.
    pub(super) fn judge(&self, before: Confirmation, asked: usize, is_used: bool) -> Result<(), BTreeSet<usize>> {
        let mut allowed = BTreeSet::from_iter(self.offered[before.offers..].iter().copied());
        allowed.insert(before.value);
        if allowed.iter().any(|value| (*value == asked) == is_used) { Ok(()) } else { Err(allowed) }
    }
}
