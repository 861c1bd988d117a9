//! Cases in which a rebuild has more sources than it needs, and asks only some of them for headers.

use super::bench::Bench;
use super::fills::Ending::{Abandoned, Filled};
use super::script::Call;
use crate::{Verdict, same};

/// What a rebuild needs of the last source, and what that does.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum LastSource {
    Needless,
    Needed,
    /// It has given its catalog, and then fails.
    NeededAndSilent,
}

impl Bench {
    /// The last source is asked only if the others do not suffice. No blob is given up before it has answered.
    pub(super) async fn leaves_out_a_source(&mut self, last_source: LastSource) -> Verdict {
        let layout = self.layout();
        self.stock_with(3, &layout).await;
        let blob = self.store(&layout).await;
        self.lose_own(true);
        // Among equally busy drives, a fill prefers the first slots.
        let mut sources = self.others.clone();
        sources.sort_by_key(|(_, slot)| *slot);
        let (last, _) = *sources.last().expect("a volume has other slots");
        if last_source != LastSource::Needless {
            // Exactly k shards stay intact, the last source's among them.
            self.state().rotten_blocks.extend(sources[..self.m - 1].iter().map(|(drive, _)| (*drive, blob, 0)));
        }
        if last_source == LastSource::NeededAndSilent {
            self.state().refused.insert((Call::Headers, Some(last.0)));
        }
        self.fill().await;
        self.ends(if last_source == LastSource::NeededAndSilent { Abandoned } else { Filled(&[]) }).await?;
        let was_asked = self.state().count_at(Call::Headers, last.0) > 0;
        same("whether the last source was asked for headers", was_asked, last_source != LastSource::Needless)
    }
}
