//! The commands that change the directory, with the rules that tie it to identities and buckets.
//!
//! Always holds at level 2: an identity and its owner come and go in one command, and the account of every bucket exists.

use super::{Counters, Verdict, buckets, identities, key_uses, rule_levels, tables};
use crate::Error;
use crate::commands::{LEVEL_2, LEVEL_3, Reply};
use crate::directory::accounts::{Account, KeyOwner, User};
use crate::directory::iam::{KeyExpiry, Profile};
use crate::directory::imported_keys::ImportedSecret;
use crate::directory::key_description::KeyDescription;
use crate::directory::key_terms::KeyTerms;
use crate::directory::roles::KeyMark;
use crate::directory::{EncodedRow, KEY_BYTES_MAX, ROW_BYTES_MAX, Row, Writes, key};
use crate::rows::{Identity, SALT_BYTES};
use access::Incarnation;
use consensus::RowsMut;

/// Enter level 2. The identities that exist become roots of the first account, so that they may still do everything.
pub(super) fn enter_second_level(rows: &mut RowsMut<'_>, counters: &Counters) -> Verdict {
    if tables::check_level(rows).is_ok() {
        return Verdict::Unchanged(Reply::Done);
    }
    for access_key in identities::access_keys(rows) {
        tables::write(rows, counters, &key::<KeyOwner>(&access_key), Some(EncodedRow::of(&KeyOwner::FIRST_ROOT)));
    }
    tables::set_standing(rows, |standing| (standing.level, standing.edited) = (LEVEL_2, counters.revision + 1));
    Verdict::Changed(Reply::Done)
}

/// Enter level 3. It counts as an edit, so that no edit that was made by the rules of level 2 is applied afterwards.
pub(super) fn enter_third_level(rows: &mut RowsMut<'_>, counters: &Counters) -> Verdict {
    if tables::standing(rows).level >= rule_levels::USER_IDS {
        return Verdict::Unchanged(Reply::Done);
    }
    enter_second_level(rows, counters);
    tables::set_standing(rows, |standing| (standing.level, standing.edited) = (LEVEL_3, counters.revision + 1));
    Verdict::Changed(Reply::Done)
}

/// Enter a level above the third. These change no other row.
pub(super) fn enter_later_level(rows: &mut RowsMut<'_>, counters: &Counters, level: u32) -> Verdict {
    if tables::standing(rows).level >= level {
        return Verdict::Unchanged(Reply::Done);
    }
    enter_third_level(rows, counters);
    tables::set_standing(rows, |standing| standing.level = level);
    Verdict::Changed(Reply::Done)
}

pub(super) fn set_unconfirmed(rows: &mut RowsMut<'_>, unconfirmed: bool) -> Result<Verdict, Error> {
    tables::check_level(rows)?;
    if tables::standing(rows).unconfirmed == unconfirmed {
        return Ok(Verdict::Unchanged(Reply::Done));
    }
    tables::set_standing(rows, |standing| standing.unconfirmed = unconfirmed);
    Ok(Verdict::Changed(Reply::Done))
}

pub(super) fn edit(rows: &mut RowsMut<'_>, counters: &Counters, writes: Writes) -> Result<Verdict, Error> {
    check(rows, &writes)?;
    Ok(write(rows, counters, writes, Reply::Done))
}

/// Create an identity together with the rows that say whose it is.
pub(super) fn issue_key(
    rows: &mut RowsMut<'_>,
    counters: &Counters,
    access_key: String,
    name: String,
    salt: [u8; SALT_BYTES],
    writes: Writes,
) -> Result<Verdict, Error> {
    check(rows, &writes)?;
    match identities::create(rows, access_key, name, salt)? {
        Verdict::Changed(reply) => Ok(write(rows, counters, writes, reply)),
        repeated @ Verdict::Unchanged(_) => Ok(repeated),
    }
}

/// Store an imported identity together with its secret key and the rows that say whose it is.
pub(super) fn import_key(rows: &mut RowsMut<'_>, counters: &Counters, identity: Identity, writes: Writes) -> Result<Verdict, Error> {
    check(rows, &writes)?;
    match identities::insert(rows, identity)? {
        Verdict::Changed(reply) => Ok(write(rows, counters, writes, reply)),
        repeated @ Verdict::Unchanged(_) => Ok(repeated),
    }
}

/// Begin an identity's next generation, whose secret key is derived even if the last one was imported.
pub(super) fn rotate_key(rows: &mut RowsMut<'_>, counters: &Counters, access_key: &str, salt: [u8; SALT_BYTES]) -> Result<Verdict, Error> {
    let verdict = identities::rotate(rows, access_key, salt)?;
    if matches!(verdict, Verdict::Changed(_)) {
        remove_imported_secret(rows, counters, access_key);
    }
    Ok(verdict)
}

/// Replace the secret key of an identity, together with the edit that stores it. Its owner and its other rows stay.
pub(super) fn replace_secret(
    rows: &mut RowsMut<'_>,
    counters: &Counters,
    access_key: &str,
    salt: [u8; SALT_BYTES],
    enabled: Option<bool>,
    writes: Writes,
) -> Result<Verdict, Error> {
    check(rows, &writes)?;
    identities::adopt_secret(rows, access_key, salt, enabled)?;
    Ok(write(rows, counters, writes, Reply::Done))
}

fn remove_imported_secret(rows: &mut RowsMut<'_>, counters: &Counters, access_key: &str) {
    // Below level 6 there is none, and nothing may be written that an older replica does not write.
    if tables::find::<ImportedSecret>(rows, access_key).is_some() {
        tables::write(rows, counters, &key::<ImportedSecret>(access_key), None);
    }
}

/// Enable or disable an identity, together with an edit.
pub(super) fn switch_key(
    rows: &mut RowsMut<'_>,
    counters: &Counters,
    access_key: &str,
    enabled: bool,
    writes: Writes,
) -> Result<Verdict, Error> {
    check(rows, &writes)?;
    match identities::set_enabled(rows, access_key, enabled)? {
        unchanged @ Verdict::Unchanged(_) if writes.rows.is_empty() => Ok(unchanged),
        Verdict::Changed(reply) | Verdict::Unchanged(reply) => Ok(write(rows, counters, writes, reply)),
    }
}

/// Remove an identity but not its user, unless the directory has changed since `seen`.
pub(super) fn withdraw_key(rows: &mut RowsMut<'_>, counters: &Counters, access_key: &str, seen: u64) -> Result<Verdict, Error> {
    check(rows, &Writes { seen, rows: Default::default() })?;
    remove_with_rows(rows, counters, access_key)
}

fn remove_with_rows(rows: &mut RowsMut<'_>, counters: &Counters, access_key: &str) -> Result<Verdict, Error> {
    let verdict = identities::remove(rows, access_key)?;
    key_uses::forget(rows, access_key);
    remove_imported_secret(rows, counters, access_key);
    if remove_if_present::<KeyOwner>(rows, counters, access_key) {
        remove_if_present::<KeyMark>(rows, counters, access_key);
        remove_if_present::<KeyExpiry>(rows, counters, access_key);
        remove_if_present::<KeyDescription>(rows, counters, access_key);
    }
    // Terms that cannot be read go too. They would bar a later key of this name.
    let terms = key::<KeyTerms>(access_key);
    if tables::revision(rows, &terms).is_some() {
        tables::write(rows, counters, &terms, None);
    }
    Ok(verdict)
}

/// Below the level of its table there is no such row, and nothing may be written that an older replica does not write.
fn remove_if_present<R: Row>(rows: &mut RowsMut<'_>, counters: &Counters, name: &str) -> bool {
    let is_present = tables::find::<R>(rows, name).is_some();
    if is_present {
        tables::write(rows, counters, &key::<R>(name), None);
    }
    is_present
}

/// Remove an identity with its rows, and its user if that has no other key and does not outlive it.
pub(super) fn remove_key(rows: &mut RowsMut<'_>, counters: &Counters, access_key: &str) -> Result<Verdict, Error> {
    let owner = tables::find::<KeyOwner>(rows, access_key);
    let verdict = remove_with_rows(rows, counters, access_key)?;
    let Some(owner) = owner else { return Ok(verdict) };
    if let Some(user) = owner.row_ending_with(access_key, tables::standing(rows).level)
        && !identities::access_keys(rows).iter().any(|other| tables::find::<KeyOwner>(rows, other).as_ref() == Some(&owner))
    {
        tables::write(rows, counters, &key::<User>(&user), None);
        remove_if_present::<Incarnation>(rows, counters, &key::<User>(&user));
        remove_if_present::<Profile>(rows, counters, &Profile::row_name(User::TABLE, &user));
    }
    Ok(verdict)
}

fn check(rows: &RowsMut<'_>, writes: &Writes) -> Result<(), Error> {
    tables::check_level(rows)?;
    if writes.seen != tables::standing(rows).edited {
        return Err(Error::StaleAttempt);
    }
    for (name, value) in &writes.rows {
        if name.len() > KEY_BYTES_MAX || value.as_ref().is_some_and(|value| value.0.len() > ROW_BYTES_MAX) {
            return Err(Error::Refused("a row of the directory has at most 128 KiB, and its name 512 bytes".into()));
        }
        if value.is_none() {
            buckets::replication_row::check_removal(rows, name, |bucket| buckets::access_row::find(rows, bucket).spreading)?;
        }
        let removed_account = name.strip_prefix(&key::<Account>("")).filter(|_| value.is_none());
        if let Some(bucket) = removed_account.and_then(|account| buckets::first_of(rows, account)) {
            return Err(Error::Refused(format!("the account owns the bucket {bucket}: delete its buckets first")));
        }
    }
    Ok(())
}

fn write(rows: &mut RowsMut<'_>, counters: &Counters, writes: Writes, reply: Reply) -> Verdict {
    for (name, value) in writes.rows {
        tables::write(rows, counters, &name, value);
    }
    Verdict::Changed(reply)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Root;
    use crate::commands::{Command, Query, VERSION_3, VERSION_4, VERSION_5};
    use crate::directory::ClusterStanding;
    use crate::directory::accounts::StoredPolicy;
    use crate::root::testing::Model;
    use access::AccountId;
    use consensus::StateMachine;

    const KEYS: [&str; 2] = ["KSAAAAAAAAAAAAAAAA", "KSBBBBBBBBBBBBBBBB"];

    fn index(model: &Model) -> (ClusterStanding, Vec<String>) {
        let Ok(Reply::DirectoryIndex(standing, Some(index))) = model.query(Query::DirectoryIndex { known: None }).result else { panic!() };
        (standing, index.into_iter().map(|(key, _)| key).collect())
    }

    fn issue(seen: u64, access_key: &str) -> Command {
        let owner = KeyOwner { account: AccountId::FIRST, user: Some("ann".into()) };
        let user = (key::<User>(&owner.user_row().unwrap()), Some(EncodedRow::of(&User { policies: Vec::new() })));
        let rows = [user, (key::<KeyOwner>(access_key), Some(EncodedRow::of(&owner)))].into();
        Command::IssueKey { access_key: access_key.into(), name: String::new(), salt: [1; 16], writes: Writes { seen, rows } }
    }

    #[test]
    fn only_identities_from_before_level_2_become_roots() {
        let mut model = Model::founded(1, 1, 6);
        let create = |key: &str| Command::CreateIdentity { access_key: key.into(), name: String::new(), salt: [1; 16] };
        model.0.set_version(VERSION_3);
        assert!(matches!(model.apply(Command::EnterSecondLevel).result, Err(Error::Malformed(_))));
        model.0.set_version(VERSION_4);
        model.apply(create(KEYS[0])).result.unwrap();
        assert!(matches!(model.apply(issue(0, KEYS[1])).result, Err(Error::Refused(_))));
        let raised = model.apply(Command::EnterSecondLevel).revision;
        assert_eq!(model.0.rows().get(b"level").unwrap()[..], [1, 2, 3, 0]);
        assert_eq!(model.0.rows().get(b"named/key-owner/KSAAAAAAAAAAAAAAAA").unwrap()[..], [1, 3, 3, 1, 1, 0]);
        assert_eq!(model.apply(create(KEYS[1])).result, Err(Error::Refused(crate::reason::NEEDS_AN_OWNER.into())));
        model.apply(issue(raised, KEYS[1])).result.unwrap();
        let before = model.0.state_hash();
        model.apply(Command::EnterSecondLevel).result.unwrap();
        assert_eq!(model.0.state_hash(), before, "a late duplicate makes no root");
    }

    #[test]
    fn an_overtaken_edit_changes_nothing_and_at_level_2_a_user_goes_with_its_last_key() {
        let mut model = Model::at_second_level();
        let seen = index(&model).0.edited;
        let edited = model.apply(issue(seen, KEYS[0])).revision;
        let before = model.0.state_hash();
        assert_eq!(model.apply(issue(seen, KEYS[1])).result, Err(Error::StaleAttempt));
        assert_eq!(model.0.state_hash(), before);
        model.apply(issue(edited, KEYS[1])).result.unwrap();
        model.apply(Command::RemoveIdentity { access_key: KEYS[0].into() }).result.unwrap();
        assert_eq!(index(&model).1, ["key-owner/KSBBBBBBBBBBBBBBBB", "user/000000000001/ann"]);
        model.apply(Command::RemoveIdentity { access_key: KEYS[1].into() }).result.unwrap();
        assert_eq!(index(&model).1, [""; 0]);
    }

    #[test]
    fn level_3_overtakes_edits_and_keeps_a_user_without_keys() {
        let mut model = Model::at_second_level();
        let edited = model.apply(issue(index(&model).0.edited, KEYS[0])).revision;
        assert!(matches!(model.apply(Command::EnterThirdLevel).result, Err(Error::Malformed(_))));
        model.0.set_version(VERSION_5);
        for command in [Command::EnterThirdLevel, Command::EnterSecondLevel, Command::EnterThirdLevel] {
            model.apply(command).result.unwrap();
            assert_eq!(model.0.rows().get(b"level").unwrap()[..], [1, 3, 4, 0]);
        }
        assert_eq!(model.apply(issue(edited, KEYS[1])).result, Err(Error::StaleAttempt));
        model.apply(Command::RemoveIdentity { access_key: KEYS[0].into() }).result.unwrap();
        assert_eq!(index(&model).1, ["user/000000000001/ann"]);
    }

    #[test]
    fn a_key_takes_its_expiry_along_and_a_user_that_ends_with_it_its_profile() {
        let (access_key, user) = (KEYS[0].to_owned(), User::row_name(AccountId::FIRST, KEYS[0]));
        let owner = KeyOwner { account: AccountId::FIRST, user: Some(access_key.clone()) };
        for (is_withdrawn, left) in [(false, 0), (true, 2)] {
            let mut model = Model::at_second_level();
            model.0.set_version(crate::commands::VERSION_10);
            model.apply(Command::EnterEighthLevel).result.unwrap();
            let rows = [
                (key::<KeyOwner>(&access_key), Some(EncodedRow::of(&owner))),
                (key::<KeyExpiry>(&access_key), Some(EncodedRow::of(&KeyExpiry { at_ms: Some(5) }))),
                (key::<User>(&user), Some(EncodedRow::of(&User { policies: Vec::new() }))),
                (key::<Profile>(&Profile::row_name("user", &user)), Some(EncodedRow::of(&Profile::default()))),
            ];
            let (stale, access_key) = (index(&model).0.edited, || access_key.clone());
            let writes = Writes { seen: stale, rows: rows.into() };
            let seen = model.apply(Command::IssueKey { access_key: access_key(), name: String::new(), salt: [1; 16], writes }).revision;
            let switch = Command::SwitchKey { access_key: access_key(), enabled: false, writes: Writes { seen: stale, rows: [].into() } };
            for overtaken in [switch, Command::WithdrawKey { access_key: access_key(), seen: stale }] {
                assert_eq!(model.apply(overtaken).result, Err(Error::StaleAttempt));
            }
            let access_key = access_key();
            let removal = if is_withdrawn { Command::WithdrawKey { access_key, seen } } else { Command::RemoveIdentity { access_key } };
            model.apply(removal).result.unwrap();
            assert_eq!(index(&model).1.len(), left);
        }
    }

    #[test]
    fn a_replaced_secret_keeps_owner_and_terms_and_a_removal_takes_even_unreadable_terms() {
        use crate::root_messages::{RootCommand, RootReply};
        let mut model = Model::at_second_level();
        model.0.set_version(crate::commands::VERSION_13);
        model.apply_root(RootCommand::EnterEleventhLevel).1.unwrap();
        let stale = index(&model).0.edited;
        let seen = model.apply(issue(stale, KEYS[0])).revision;
        let replace = |access_key: &str, seen| {
            let secret = EncodedRow::of(&ImportedSecret { salt: [2; 16], ciphertext: vec![3] });
            let rows = [(key::<ImportedSecret>(access_key), Some(secret)), (key::<KeyTerms>(access_key), Some(EncodedRow(vec![200])))];
            let writes = Writes { seen, rows: rows.into() };
            RootCommand::ReplaceSecret { access_key: access_key.into(), salt: [2; 16], enabled: None, writes }
        };
        assert_eq!(model.apply_root(replace(KEYS[0], stale)).1, Err(Error::StaleAttempt));
        assert_eq!(model.apply_root(replace(KEYS[1], seen)).1, Err(Error::NoSuchIdentity));
        assert_eq!(model.apply_root(replace(KEYS[0], seen)), (seen + 1, Ok(RootReply::Done)));
        let identity = identities::find(&model.0.rows_mut(), KEYS[0]).unwrap();
        assert_eq!((identity.generation, identity.salt, identity.enabled), (0, [2; 16], true));
        assert_eq!(index(&model).1.len(), 4);
        model.apply(Command::RemoveIdentity { access_key: KEYS[0].into() }).result.unwrap();
        assert_eq!(index(&model).1, ["user/000000000001/ann"]);

        let writes = Writes { seen: 5, rows: [].into() };
        let command = RootCommand::ReplaceSecret { access_key: "a".into(), salt: [7; 16], enabled: Some(false), writes };
        assert_eq!(command.encode(), [&[1u8, 127, 9, 1, b'a'][..], &[7; 16], &[1, 0, 5, 0]].concat());
    }

    #[test]
    fn a_recovery_from_before_level_2_needs_confirmation_too() {
        let mut model = Model::founded(1, 1, 6);
        Root.after_recovery(&mut model.0.rows_mut());
        model.0.set_version(VERSION_4);
        model.apply(Command::EnterSecondLevel).result.unwrap();
        assert!(index(&model).0.unconfirmed);
        model.apply(Command::ConfirmPermissions).result.unwrap();
        assert!(!index(&model).0.unconfirmed);
    }

    #[test]
    fn the_bytes_of_the_rows_stay_as_documented() {
        let account = Account { id: AccountId(300), name: "a".into(), email: Some("@".into()), ..Account::first() };
        assert_eq!(EncodedRow::of(&account).0, [1, 0xac, 2, 1, b'a', 1, 1, b'@', 0, 0, 0, 0, 0]);
        assert_eq!(EncodedRow::of(&User { policies: vec!["p".into()] }).0, [1, 1, 1, b'p']);
        assert_eq!(EncodedRow::of(&KeyOwner { account: AccountId(2), user: Some("u".into()) }).0, [1, 2, 1, 1, b'u']);
        assert_eq!(EncodedRow::of(&StoredPolicy { text: "{}".into() }).0, [1, 2, b'{', b'}']);
    }
}
