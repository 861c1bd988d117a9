//! [`Slice`]: a share of a sweep that is too long for one command. Pure.
//!
//! Always holds: each turn is in exactly one slice. The seeds do not decide which, so slices under different seeds still cover all scenarios.

use super::order::Turn;

#[derive(Clone, Copy)]
pub(super) struct Slice {
    /// From 0.
    index: u64,
    /// Of all slices; at least 1.
    pub count: u64,
}

impl Slice {
    pub(super) const WHOLE: Slice = Slice { index: 0, count: 1 };

    /// Reads `K/N`, where `K` counts from 1.
    pub(super) fn parse(text: &str) -> Result<Slice, &'static str> {
        match text.split_once('/').map(|(number, count)| (number.parse::<u64>(), count.parse::<u64>())) {
            Some((Ok(number), Ok(count))) if (1..=count).contains(&number) => Ok(Slice { index: number - 1, count }),
            _ => Err("write K/N with K from 1 to N, such as 2/4"),
        }
    }

    pub(super) fn has(self, place: u64, turn: &Turn) -> bool {
        // The first seed shuffles the places of the scenarios, but not those of the drills.
        let number: u64 = if matches!(turn, Turn::Drill { .. }) { place } else { turn.title().bytes().map(u64::from).sum() };
        number % self.count == self.index
    }
}

#[cfg(test)]
mod tests {
    use super::super::order::Order;
    use super::*;

    #[test]
    fn slices_under_different_seeds_add_up_to_the_whole() {
        let titles = |slice: &str, seed: u64| {
            let slice = Slice::parse(slice).unwrap();
            let mut order = Order::new((0..9).map(|number| format!("s{number}")).collect(), vec![seed], 9, false).unguided().with_drills();
            let turns = std::iter::from_fn(move || order.next()).filter(move |(place, turn)| slice.has(*place, turn));
            turns.map(|(_, turn)| turn.title()).collect::<Vec<String>>()
        };
        let mut whole = titles("1/1", 1);
        let mut joined = [titles("1/3", 2), titles("2/3", 3), titles("3/3", 4)].concat();
        whole.sort();
        joined.sort();
        assert_eq!(joined, whole);
        assert!(["0/3", "4/3", "0/0", "3"].into_iter().all(|text| Slice::parse(text).is_err()));
    }
}
