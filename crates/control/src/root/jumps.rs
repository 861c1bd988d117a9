//! Ids and attempts jump at every [election](Election), so that a root group whose drives were set back repeats none.
//!
//! Always holds: an election leaves the revision alone. It names nothing on a drive, and a gap would make all watchers drop their caches.

use super::recoveries::COMMANDS_PER_MS;
use super::{COUNTERS, Counters, Verdict, counters};
use crate::commands::VERSION_12;
use crate::root_messages::RootReply;
use consensus::{Election, RowsMut};
use protocol::{VolumeId, wire};

/// No branch comes this far. A higher horizon is damage, and must not use up the ids or overflow on every replica.
const HORIZON_MAX: u64 = 1 << 52;

pub(super) fn note_election(rows: &mut RowsMut<'_>, election: Election) {
    if rows.version() < VERSION_12 {
        return;
    }
    let mut counters = counters(rows);
    for id in [&mut counters.writer, &mut counters.bucket, &mut counters.volume] {
        *id = election.jump(*id, 1);
    }
    counters.attempt = election.jump(counters.attempt, COMMANDS_PER_MS);
    rows.put(COUNTERS, &wire::encode(&counters));
}

/// A lost branch may have jumped further than this one, and have left a drive that creates no slot up to `horizon`.
pub(super) fn skip_volumes(counters: &mut Counters, horizon: VolumeId) -> Verdict<RootReply> {
    if horizon.0 <= counters.volume || horizon.0 > HORIZON_MAX {
        return Verdict::Unchanged(RootReply::Done);
    }
    // That branch may have created more volumes since it set the horizon.
    counters.volume = horizon.0 + (1 << 16);
    Verdict::Changed(RootReply::Done)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::VERSION_11;
    use crate::root::Root;
    use crate::root::testing::Model;
    use crate::root_messages::RootCommand;
    use consensus::StateMachine;

    #[test]
    fn from_version_12_on_an_election_moves_all_ids_and_not_the_revision() {
        let mut model = Model::default();
        for (version, expected) in [(VERSION_11, [0; 5]), (VERSION_12, [501, 501, 501, 1524, 0])] {
            model.0.set_version(version);
            Root.note_election(&mut model.0.rows_mut(), Election::new(0, 500 << 33));
            let Counters { writer, bucket, volume, attempt, revision, .. } = counters(&model.0.rows_mut());
            assert_eq!([writer, bucket, volume, attempt, revision], expected);
        }
    }

    #[test]
    fn volume_ids_pass_a_horizon_once() {
        let mut model = Model::default();
        model.0.set_version(VERSION_12);
        for horizon in [900, 900, 7, u64::MAX].map(VolumeId) {
            assert_eq!(model.apply_root(RootCommand::SkipVolumes { horizon }), (1, Ok(RootReply::Done)));
        }
        assert!(counters(&model.0.rows_mut()).volume > 900);
    }
}
