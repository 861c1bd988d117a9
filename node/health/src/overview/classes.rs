//! What an overview says about classes: what is left to re-encode, and whether another scheme would suit the drives.

use control::messages::relocation::{Reencoding, Relocation, Retirement};
use control::policy::durability::nines;
use control::{Error, LiveMap};
use node_local::units::{lasting, size};
use protocol::{Scheme, VolumeId};
use runtime::time::Instant;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

#[derive(Clone, PartialEq, Debug, Default)]
pub(super) struct ClassSurvey {
    /// `None` below level 5.
    pub reencoding: Option<Reencoding>,
    pub suggested: Option<Scheme>,
    /// The schemes of the classes, and those of the volumes that are not retired.
    pub of_classes: BTreeSet<Scheme>,
    unretired: BTreeSet<Scheme>,
    has_weak: bool,
    is_redefining: bool,
    uses: Arc<Relocation>,
    /// Volumes that count as retired for being empty, although the root leader could not find that yet.
    pub emptied: BTreeSet<VolumeId>,
}

impl ClassSurvey {
    #[runtime::boxed]
    pub(super) async fn fetch(control: &control::Client, map: &LiveMap, deadline: Instant) -> Result<ClassSurvey, Error> {
        if map.head.mark.is_none() {
            return Ok(ClassSurvey::default());
        }
        Ok(ClassSurvey {
            // Read first, so that the progress covers all these retirements.
            uses: control.relocation(deadline).await?,
            reencoding: Some(control.reencoding(deadline).await?),
            suggested: map.suggested_scheme(),
            of_classes: map.defined_classes().map(|(_, class)| class.scheme).collect(),
            is_redefining: map.head.walked < map.head.redefined,
            ..ClassSurvey::default()
        })
    }

    pub(super) fn retirement(&self, volume: VolumeId) -> Option<Retirement> {
        if self.emptied.contains(&volume) { Some(Retirement::Empty) } else { self.uses.use_of(volume).retired }
    }

    /// As [`control::messages::tally::TallyRequest::retired`].
    pub(super) fn retired_runs(&self) -> BTreeMap<VolumeId, (VolumeId, Retirement)> {
        let ids: BTreeSet<VolumeId> = self.uses.retired().into_iter().chain(self.emptied.iter().copied()).collect();
        let retired: Vec<_> = ids.into_iter().filter_map(|id| Some((id, self.retirement(id)?))).collect();
        let runs = retired.chunk_by(|(id, why), next| (VolumeId(id.0 + 1), *why) == *next);
        runs.map(|run| (run[run.len() - 1].0, run[0])).collect()
    }

    /// Notes that there is such a volume, and returns whether a read may depend on it.
    pub(super) fn add(&mut self, scheme: Scheme, retired: Option<Retirement>) -> bool {
        self.has_weak |= retired == Some(Retirement::Weak);
        self.unretired.extend(retired.is_none().then_some(scheme));
        match retired {
            None => true,
            Some(Retirement::Empty) => false,
            Some(Retirement::Weak | Retirement::Outdated) => !self.reencoding.as_ref().is_some_and(Reencoding::is_done),
        }
    }

    /// Whether shards of `scheme` are explained by a class, or by re-encoding. Otherwise they were written during an outage.
    pub(super) fn accounts_for(&self, scheme: Scheme) -> bool {
        self.reencoding.is_some() && (self.is_redefining || self.of_classes.contains(&scheme) || !self.unretired.contains(&scheme))
    }

    /// The drives hold shards of the schemes `stand_ins`, which no mover counts before their volumes are retired. Those with less parity
    /// than every class are weak, whichever class they stand in for.
    pub(super) fn trouble(&self, mut stand_ins: impl Iterator<Item = Scheme>) -> Option<String> {
        let progress = self.reencoding.as_ref()?;
        let awaits_retirement = stand_ins.any(|scheme| self.of_classes.iter().all(|class| scheme.parity() < class.parity()));
        let what = match progress.urgent_bytes {
            0 if !awaits_retirement && (progress.counted || !self.has_weak) => return None,
            0 => "some objects may be".to_owned(),
            bytes => format!("some objects ({}) are", size(bytes)),
        };
        Some(format!("{what} less safe than their class until they are re-encoded: keep all drives online until then"))
    }

    pub(super) fn notices(&self, present: Scheme) -> impl Iterator<Item = String> {
        let suggestion = self.suggested.map(|scheme| {
            let [new, old] =
                [scheme, present].map(|one| format!("{:.2} bytes per byte, {} nines", one.total() as f64 / one.data() as f64, nines(one)));
            let is_cheaper = scheme.total() * present.data() < present.total() * scheme.data();
            let gain = if is_cheaper { "takes less space" } else { "has more to spare during an outage" };
            format!("notice: these drives allow {scheme} ({new}) instead of {present} ({old}). It {gain}: `keepstone class set STANDARD '{scheme}'`")
        });
        self.reencoding.iter().filter(|progress| !progress.is_done()).map(reencoding_line).chain(suggestion)
    }
}

/// What is left to re-encode, how long that takes, and what it waits for, as one line.
pub fn reencoding_line(progress: &Reencoding) -> String {
    // A mover reports a byte until it has counted again.
    if progress.pending_bytes < 1024 && progress.waiting.is_empty() {
        return "re-encoding: counting the objects".to_owned();
    }
    let left = match (progress.counted, progress.pending_bytes) {
        (false, 0) => "counting the objects".to_owned(),
        (false, bytes) => format!("at least {} left", size(bytes)),
        (true, bytes) => format!("{} left", size(bytes)),
    };
    let time = progress.seconds_left.map(std::time::Duration::from_secs);
    let time = time.map(|time| format!(", about {} at {}/s", lasting(time), size(progress.bytes_per_second)));
    let waiting = progress.waiting.iter().map(|why| format!("; waiting: {why}"));
    format!("re-encoding: {left}{}", time.into_iter().chain(waiting).collect::<String>())
}
