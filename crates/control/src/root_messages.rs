//! The root group's commands, queries and replies from level 9 on. The enums of [`commands`](crate::commands) are released, and stay as
//! they are; these grow.
//!
//! A message is encoded as if it were variant 127 of the released enum of its kind, so an older release refuses it as malformed. Variants
//! are only appended: a log written by an older build must keep its meaning.

use crate::Error;
use crate::catch_up::CatchUp;
use crate::clock::ClockStatus;
use crate::commands::{VERSION_11, VERSION_12, VERSION_13};
use crate::directory::Writes;
use crate::rows::SALT_BYTES;
use crate::rows::key_use::KeyUse;
use protocol::wire;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The number of a variant that no released enum has.
const ESCAPE: u8 = 127;

/// What changes the root group's state.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum RootCommand {
    /// Raise the cluster to level 9. Repeating it changes nothing.
    EnterNinthLevel,
    /// Accept that the clocks, which show `clocks_ms`, are right. Refused unless cluster time stands in doubt at `cluster_ms`.
    AcceptClock { cluster_ms: u64, clocks_ms: u64 },
    /// Move an invitation from `hash` to `claimed`, which only one machine can name. Repeating it changes nothing.
    ClaimInvitation { hash: [u8; 32], claimed: [u8; 32] },
    /// Raise the cluster to level 10. Repeating it changes nothing.
    EnterTenthLevel,
    /// The clocks have jumped ahead, and would otherwise show `from_ms`. An earlier jump that still stops time stays.
    NoteClockJump { from_ms: u64 },
    /// Give no new volume an id up to `horizon`, because a drive refuses those. Repeating it changes nothing.
    SkipVolumes { horizon: protocol::VolumeId },
    /// Keep the later use of each access key that exists. It leaves the revision alone. Repeating it changes nothing.
    NoteKeyUses { uses: BTreeMap<String, KeyUse> },
    /// Raise the cluster to level 11. Repeating it changes nothing.
    EnterEleventhLevel,
    /// The clocks show `shown_ms`, and would show `expected_ms` without a step. `is_confirmed`: a time service vouches for them.
    /// [`RootReply::WithheldMs`]
    NoteClockStep { expected_ms: u64, shown_ms: u64, is_confirmed: bool },
    /// Give an identity the [imported](crate::directory::imported_keys) secret key with this salt, which is among `writes`, and set its
    /// status if one is given. `StaleAttempt` if the directory changed since it was read.
    ReplaceSecret { access_key: String, salt: [u8; SALT_BYTES], enabled: Option<bool>, writes: Writes },
}

/// A read of the root group's state.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum RootQuery {
    /// How cluster time stands to clocks that show `clocks_ms`. [`RootReply::Clock`]
    Clock { clocks_ms: Option<u64> },
    /// Up to 1000 buckets of `account` whose names follow `after`. [`RootReply::Buckets`]
    BucketsOf { account: access::AccountId, after: String },
    /// The revision of the last change of rights. [`RootReply::RightsRevision`]
    RightsRevision,
    /// The stored last use of one access key, or of all. [`RootReply::KeyUses`]
    KeyUses { access_key: Option<String> },
    /// What the leader needs to know before it hurries cluster time. [`RootReply::CatchUp`]
    CatchUp,
    /// The sum of the steps of the clocks that are withheld from the time that ends locks. [`RootReply::WithheldMs`]
    WithheldMs,
}

/// The result of a [`RootCommand`] or a [`RootQuery`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum RootReply {
    Done,
    Clock(ClockStatus),
    Buckets(Vec<crate::Bucket>),
    RightsRevision(u64),
    KeyUses(BTreeMap<String, KeyUse>),
    CatchUp(CatchUp),
    WithheldMs(u64),
}

/// The root group's revision, and the result. A refusal has the same bytes as in an [`Answer`](crate::commands::Answer).
pub type RootAnswer = (u64, Result<RootReply, Error>);

impl RootCommand {
    /// The first command version that applies it.
    pub(crate) fn since(&self) -> u32 {
        match self {
            RootCommand::EnterNinthLevel | RootCommand::AcceptClock { .. } | RootCommand::ClaimInvitation { .. } => VERSION_11,
            RootCommand::NoteClockJump { .. } | RootCommand::EnterTenthLevel | RootCommand::SkipVolumes { .. } => VERSION_12,
            RootCommand::NoteKeyUses { .. } => VERSION_12,
            RootCommand::EnterEleventhLevel | RootCommand::NoteClockStep { .. } => VERSION_13,
            RootCommand::ReplaceSecret { .. } => VERSION_13,
        }
    }

    /// Its bytes in the log.
    pub fn encode(&self) -> Vec<u8> {
        wire::encode(&(ESCAPE, self))
    }

    /// `None` for a command of the released enum, or of a later release.
    pub fn decode(encoded: &[u8]) -> Option<RootCommand> {
        decode(encoded)
    }
}

impl RootQuery {
    /// Its bytes in a request.
    pub fn encode(&self) -> Vec<u8> {
        wire::encode(&(ESCAPE, self))
    }

    /// `None` for a query of the released enum, or of a later release.
    pub fn decode(encoded: &[u8]) -> Option<RootQuery> {
        decode(encoded)
    }
}

fn decode<T: DeserializeOwned>(encoded: &[u8]) -> Option<T> {
    if encoded.get(1) != Some(&ESCAPE) {
        return None;
    }
    wire::decode::<(u8, T)>(encoded).ok().map(|(_, message)| message)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::{Command, LEVEL_9, Query, Reply, VERSION_10};
    use crate::root::Root;
    use crate::root::testing::Model;
    use consensus::StateMachine;

    #[test]
    fn below_its_version_a_command_is_refused_as_an_older_release_refuses_it() {
        let encoded = RootCommand::EnterNinthLevel.encode();
        assert_eq!(encoded, [1, 127, 0]);
        assert!(wire::decode::<Command>(&encoded).is_err() && wire::decode::<Query>(&encoded).is_err());
        let mut model = Model::founded(1, 1, 6);
        model.0.set_version(VERSION_10);
        let unreadable = Root.apply(&mut model.0.rows_mut(), b"unreadable");
        assert_eq!(Root.apply(&mut model.0.rows_mut(), &encoded), unreadable);
        assert!(matches!(model.apply_root(RootCommand::EnterNinthLevel), (1, Err(Error::Malformed(_)))));
        model.0.set_version(VERSION_11);
        for _ in 0..2 {
            assert_eq!(model.apply_root(RootCommand::EnterNinthLevel), (2, Ok(RootReply::Done)));
        }
        assert!(matches!(model.query(Query::Standing).result, Ok(Reply::Standing(standing)) if standing.level == LEVEL_9));
    }
}
