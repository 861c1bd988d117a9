//! Invitations, and the nodes that join with them.
//!
//! Always holds: one nonce is one node, and takes one use. A repeated join needs an unexpired invitation too: its answer has the secrets.

use super::{Verdict, decode_row, map_rows, time};
use crate::Error;
use crate::commands::Reply;
use crate::live_map::{Invitation, Newcomer, check_name};
use consensus::{Rows, RowsMut};
use protocol::wire;

const PREFIX: &[u8] = b"invite/";
const PREFIX_END: &[u8] = b"invite0";
/// Most invitations that have not expired.
const INVITATIONS_MAX: usize = 1024;

/// Store an invitation, and drop those that have expired.
pub(super) fn invite(rows: &mut RowsMut<'_>, hash: &[u8; 32], invitation: &Invitation) -> Result<Verdict, Error> {
    map_rows::head(rows).ok_or_else(map_rows::not_seeded)?;
    invitation.zone.as_deref().map(|zone| check_name("zone", zone)).transpose().map_err(Error::Refused)?;
    if rows.get(&key(hash)).is_some() {
        return Ok(Verdict::Unchanged(Reply::Done));
    }
    let now_ms = time::present_ms(|row| rows.get(row));
    let (expired, valid): (Vec<_>, Vec<_>) = all(rows).into_iter().partition(|(_, known)| known.expires_ms <= now_ms);
    if valid.len() >= INVITATIONS_MAX {
        return Err(Error::Refused(format!("{INVITATIONS_MAX} invitations exist, which is the limit: wait until some expire")));
    }
    expired.iter().for_each(|(key, _)| rows.remove(key));
    rows.put(&key(hash), &wire::encode(invitation));
    Ok(Verdict::Changed(Reply::Done))
}

/// Enter a node. Cluster time lags after an outage, so the proposer's `now_ms` counts too.
pub(super) fn join(rows: &mut RowsMut<'_>, hash: Option<[u8; 32]>, newcomer: Newcomer, now_ms: u64) -> Result<Verdict, Error> {
    let (before, zone) = (map_rows::stored(rows)?, newcomer.zone.clone());
    let after = before.joined(newcomer, map_rows::limits(rows)).map_err(Error::Refused)?;
    if let Some(key) = hash.as_ref().map(key) {
        let refused = |why: &str| Error::Refused(format!("the invitation {why}: make another with `keepstone node invite`"));
        let now_ms = now_ms.max(time::present_ms(|row| rows.get(row)));
        let valid = decode_row::<Invitation>(rows.get(&key)).filter(|invitation| now_ms < invitation.expires_ms);
        let mut invitation = valid.ok_or_else(|| refused("is unknown or has expired"))?;
        if let Some(only) = invitation.zone.as_ref().filter(|only| **only != zone) {
            return Err(refused(&format!("is for zone {only}")));
        }
        if after != before {
            invitation.uses = invitation.uses.checked_sub(1).ok_or_else(|| refused("is used up"))?;
            rows.put(&key, &wire::encode(&invitation));
        }
    }
    Ok(map_rows::store(rows, &before, after))
}

/// Of two machines that ask at once, one is refused. The invitation keeps its expiry.
pub(super) fn claim(rows: &mut RowsMut<'_>, hash: &[u8; 32], claimed: &[u8; 32]) -> Result<Verdict, Error> {
    if rows.get(&key(claimed)).is_some() {
        return Ok(Verdict::Unchanged(Reply::Done));
    }
    let row = rows.get(&key(hash)).ok_or_else(|| Error::Refused("the invitation is used up: make another".to_owned()))?.to_vec();
    rows.remove(&key(hash));
    rows.put(&key(claimed), &row);
    Ok(Verdict::Changed(Reply::Done))
}

/// End all invitations, as after a recovery of the root group: lost commands may have used them.
pub(super) fn end_all(rows: &mut RowsMut<'_>) {
    all(rows).iter().for_each(|(key, _)| rows.remove(key));
}

pub(super) fn query(rows: &Rows<'_>, hash: &[u8; 32]) -> Reply {
    let now_ms = time::present_ms(|row| rows.get(row));
    Reply::Invitation(decode_row::<Invitation>(rows.get(&key(hash))).filter(|invitation| now_ms < invitation.expires_ms))
}

fn all(rows: &RowsMut<'_>) -> Vec<(Vec<u8>, Invitation)> {
    let mut all = Vec::new();
    rows.scan(PREFIX, PREFIX_END, &mut |key, value| {
        all.push((key.to_vec(), wire::decode(value).expect("rows of the root group are written by this state machine")));
        true
    });
    all
}

fn key(hash: &[u8; 32]) -> Vec<u8> {
    [PREFIX, hash].concat()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::VERSION_11;
    use crate::root::testing::Model;
    use crate::root_messages::RootCommand;

    #[test]
    fn only_the_first_machine_claims_an_invitation_and_may_repeat_that() {
        let mut model = Model::at_second_level();
        model.0.set_version(VERSION_11);
        model.0.rows_mut().put(&key(&[7; 32]), &wire::encode(&Invitation { zone: None, expires_ms: 9, uses: 0 }));
        let by = |machine| RootCommand::ClaimInvitation { hash: [7; 32], claimed: [machine; 32] };
        assert_eq!([1, 2, 1].map(|machine| model.apply_root(by(machine)).1.is_ok()), [true, false, true]);
        assert_eq!(by(1).encode(), [&[1, 127, 2][..], &[7; 32], &[1; 32]].concat());
    }
}
