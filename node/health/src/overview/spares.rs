//! Counts volumes or metadata groups by how many more losses they survive.

use node_local::plural::count;
use std::collections::BTreeMap;
use std::fmt::Write;

/// A histogram of spare slots (for volumes) or spare voters (for groups).
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub(super) struct Spares {
    /// The count for each number of spare parts. -1 means unavailable.
    pub by_spare: BTreeMap<i64, u64>,
    /// Those that lack a part.
    pub lacking: u64,
}

impl Spares {
    /// Counts a volume or group that has `there` of `all` parts.
    pub(super) fn add(&mut self, there: usize, needed: usize, all: usize) {
        self.add_many(1, there, needed, all);
    }

    pub(super) fn add_many(&mut self, number: u64, there: usize, needed: usize, all: usize) {
        let spare = i64::try_from(there).expect("a few") - i64::try_from(needed).expect("a few");
        *self.by_spare.entry(spare.max(-1)).or_default() += number;
        self.lacking += number * u64::from(there < all);
    }

    pub(super) fn total(&self) -> u64 {
        self.by_spare.values().sum()
    }

    /// The spare parts of the weakest; `None` if nothing was counted.
    pub(super) fn fewest(&self) -> Option<usize> {
        self.by_spare.keys().next().map(|spare| usize::try_from(*spare).unwrap_or(0))
    }

    /// How many are unavailable.
    pub(super) fn dead(&self) -> u64 {
        self.by_spare.get(&-1).copied().unwrap_or(0)
    }

    /// `240 volumes: each survives the loss of 2 more drives`
    pub(super) fn describe(&self, what: &str, part: &str) -> String {
        let mut text = count(self.total(), what);
        let living: Vec<(i64, u64)> = self.by_spare.iter().rev().filter(|(spare, _)| **spare >= 0).map(|(a, b)| (*a, *b)).collect();
        let loss = |spare: i64| match u64::try_from(spare) {
            Ok(0) | Err(_) => "no further loss".to_owned(),
            Ok(spare) => format!("the loss of {}", count(spare, &format!("more {part}"))),
        };
        match &living[..] {
            [] => {}
            [(spare, _)] if self.dead() == 0 => _ = write!(text, ": each survives {}", loss(*spare)),
            some => {
                let verb = |number: u64| if number == 1 { "survives" } else { "survive" };
                let some: Vec<String> = some.iter().map(|(spare, number)| format!("{number} {} {}", verb(*number), loss(*spare))).collect();
                let _ = write!(text, ": {}", some.join(", "));
            }
        }
        if self.dead() > 0 {
            let _ = write!(text, "{} {} CANNOT BE READ NOW", if living.is_empty() { ":" } else { "," }, self.dead());
        }
        text
    }
}

/// One line for an operator that waits for a rebuild; `None` if all volumes and groups have a spare. `uncounted`: there are more volumes.
pub(super) fn warning(volumes: &Spares, groups: &Spares, uncounted: bool) -> Option<String> {
    let without_spare = |spares: &Spares| spares.by_spare.range(..=0).map(|(_, number)| *number).sum::<u64>();
    let numbers = [(without_spare(volumes), "volume"), (without_spare(groups), "metadata group")];
    let named: Vec<String> = numbers.iter().filter(|(number, _)| *number > 0).map(|(number, what)| count(*number, what)).collect();
    if named.is_empty() {
        return None;
    }
    let (least, named) = (if uncounted { "at least " } else { "" }, named.join(" and "));
    let dead = if volumes.dead() + groups.dead() > 0 { ". Some are unavailable already: see `keepstone status`" } else { "" };
    Some(format!("{least}{named} can survive no further loss. Keep all other drives and nodes online until the rebuild is complete{dead}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_alike_is_summed_up() {
        let mut volumes = Spares::default();
        assert_eq!(volumes.describe("volume", "drive"), "0 volumes");
        (0..3).for_each(|_| volumes.add(6, 4, 6));
        assert_eq!(
            (volumes.describe("volume", "drive").as_str(), volumes.lacking),
            ("3 volumes: each survives the loss of 2 more drives", 0)
        );
        volumes.add(5, 4, 6);
        volumes.add(4, 4, 6);
        assert_eq!(
            volumes.describe("volume", "drive"),
            "5 volumes: 3 survive the loss of 2 more drives, 1 survives the loss of 1 more drive, 1 survives no further loss"
        );
        volumes.add(1, 4, 6);
        assert!(volumes.describe("volume", "drive").ends_with("no further loss, 1 CANNOT BE READ NOW"));
        assert_eq!((volumes.total(), volumes.lacking, volumes.dead()), (6, 3, 1));
    }

    #[test]
    fn a_warning_counts_what_has_no_spare_left() {
        let (mut volumes, mut groups) = (Spares::default(), Spares::default());
        volumes.add(5, 4, 6);
        groups.add(4, 3, 5);
        assert_eq!(warning(&volumes, &groups, false), None);
        groups.add(3, 3, 5);
        assert_eq!(
            warning(&volumes, &groups, false).unwrap(),
            "1 metadata group can survive no further loss. Keep all other drives and nodes online until the rebuild is complete"
        );
        volumes.add(4, 4, 6);
        volumes.add(3, 4, 6);
        let text = warning(&volumes, &groups, true).unwrap();
        assert!(text.starts_with("at least 2 volumes and 1 metadata group can survive no further loss."), "{text}");
        assert!(text.ends_with("Some are unavailable already: see `keepstone status`"), "{text}");
    }
}
