//! The state of a plan while it is made: its lines, its writes, and what it has left out. Pure, but for drawing salts and marks.

use super::translation::Translation;
use super::{ItemState, TakeoverItem};
use access::{AccountId, NamedPrincipal, PublicAccessBlock};
use control::client::takeover::{ClusterSettings, UnfinishedTakeover};
use control::directory::accounts::User;
use control::directory::backups::BackupSchedule;
use control::directory::imported_keys::ImportedKey;
use control::directory::roles::Role;
use control::directory::tenants::Quota;
use control::{Directory, Edit, Error, Row};
use gateway::takeover::BucketChange;
use keys::secret_keys::SecretKeys;
use protocol::wire;
use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};

pub(super) const DIFFERS: &str = "this cluster has another";
pub(super) const NO_ACCOUNT: &str = "its account is left out";
pub(super) const UNREADABLE: &str = "it is encrypted under an earlier store secret";

type AddToEdit = dyn Fn(&Directory, &mut Edit) -> Result<(), Error> + Send + Sync;

/// One write.
pub(super) enum Step {
    Row(RowWrite),
    Key(ImportedKey),
    EncryptionKey(String),
    Bucket {
        name: String,
        owner: AccountId,
        change: Box<BucketChange>,
    },
    /// Its row goes by the bucket's incarnation, which a new bucket does not have yet.
    BucketQuota {
        name: String,
        quota: Quota,
    },
    Schedule(BackupSchedule),
}

/// Writes a row of the directory, unless another command has changed it since the plan.
pub(super) struct RowWrite {
    /// About what it adds to an edit.
    pub bytes: usize,
    add: Box<AddToEdit>,
}

/// `saved` is the backup's side, and `here` this cluster's.
pub(super) struct Planner<'a> {
    pub saved: &'a ClusterSettings,
    pub saved_keys: &'a SecretKeys,
    pub here: &'a ClusterSettings,
    pub keys: &'a SecretKeys,
    pub takeover: &'a UnfinishedTakeover,
    pub same_buckets: &'a BTreeSet<String>,
    pub translation: Translation,
    /// What each account will have, by its number here.
    pub blocks: BTreeMap<AccountId, PublicAccessBlock>,
    /// Tables and names of the backup's rows.
    left_out: BTreeSet<(&'static str, String)>,
    pub items: Vec<TakeoverItem>,
    pub steps: Vec<Step>,
    /// Some policy differs only by its mark, which no answer shows.
    pub has_other_reading: Cell<bool>,
}

impl RowWrite {
    pub(super) fn new<R: Row>(name: String, row: R, before: Option<&R>) -> RowWrite {
        let (before, after) = (before.map(wire::encode), wire::encode(&row));
        // With room for the rows that go with it.
        let bytes = after.len() + 4 * name.len() + 64;
        let add = move |directory: &Directory, edit: &mut Edit| {
            let present = directory.get::<R>(&name).map(|present| wire::encode(&*present));
            if present != before && present.as_ref() != Some(&after) {
                return Err(Error::Refused(format!("another command has changed the {} {name}", R::TABLE)));
            }
            edit.put(&name, &row);
            Ok(())
        };
        RowWrite { bytes, add: Box::new(add) }
    }

    /// Also writes what `more` does, in the same edit.
    pub(super) fn and(self, more: impl Fn(&mut Edit) + Send + Sync + 'static) -> RowWrite {
        let RowWrite { bytes, add } = self;
        RowWrite { bytes, add: Box::new(move |directory: &Directory, edit: &mut Edit| add(directory, edit).map(|()| more(edit))) }
    }

    pub(super) fn add_to(&self, directory: &Directory, edit: &mut Edit) -> Result<(), Error> {
        (self.add)(directory, edit)
    }
}

impl<'a> Planner<'a> {
    pub(super) fn new(
        (saved, saved_keys): (&'a ClusterSettings, &'a SecretKeys),
        (here, keys): (&'a ClusterSettings, &'a SecretKeys),
        takeover: &'a UnfinishedTakeover,
        same_buckets: &'a BTreeSet<String>,
    ) -> Planner<'a> {
        let (translation, blocks, left_out, items, steps, has_other_reading) = Default::default();
        Planner { saved, saved_keys, here, keys, takeover, same_buckets, translation, blocks, left_out, items, steps, has_other_reading }
    }

    pub(super) fn add(&mut self, what: String, step: Step) {
        self.items.push(TakeoverItem { state: ItemState::Add, what, reason: None });
        self.steps.push(step);
    }

    pub(super) fn same(&mut self, what: String) {
        self.items.push(TakeoverItem { state: ItemState::Same, what, reason: None });
    }

    pub(super) fn note(&mut self, what: String) {
        self.items.push(TakeoverItem { state: ItemState::Note, what, reason: None });
    }

    pub(super) fn conflict(&mut self, what: String, reason: &str) {
        self.items.push(TakeoverItem { state: ItemState::Conflict, what, reason: Some(reason.to_owned()) });
    }

    /// Adds `step` if this cluster lacks the item. `is_same` is `None` then, and otherwise says whether both have the same. False on a conflict.
    pub(super) fn offer(&mut self, what: String, is_same: Option<bool>, step: Step) -> bool {
        match is_same {
            None => self.add(what, step),
            Some(true) => self.same(what),
            Some(false) => self.conflict(what, DIFFERS),
        }
        is_same != Some(false)
    }

    /// [Offers](Self::offer) `row` for the backup's row `saved`, whose name here is `name`.
    pub(super) fn offer_row<R: Row>(&mut self, what: String, (saved, name): (&str, String), row: R, is_same: impl FnOnce(&R, &R) -> bool) {
        let is_same = self.here.directory.get::<R>(&name).map(|present| is_same(&present, &row));
        if !self.offer(what, is_same, Step::Row(RowWrite::new(name, row, None))) {
            self.leave_out::<R>(saved);
        }
    }

    /// A conflict for the backup's row `saved`.
    pub(super) fn refuse_row<R: Row>(&mut self, what: String, saved: &str, reason: &str) {
        self.conflict(what, reason);
        self.leave_out::<R>(saved);
    }

    /// False if it was left out already.
    pub(super) fn leave_out<R: Row>(&mut self, saved: &str) -> bool {
        self.left_out.insert((R::TABLE, saved.to_owned()))
    }

    pub(super) fn is_left_out<R: Row>(&self, saved: &str) -> bool {
        self.left_out.contains(&(R::TABLE, saved.to_owned()))
    }

    /// `KIND ACCOUNT/NAME` for the backup's row `saved`, with the account's name in place of its number.
    pub(super) fn label(&self, kind: &str, saved: &str) -> String {
        let (number, rest) = saved.split_at_checked(12).unwrap_or((saved, ""));
        let account = AccountId::parse(number).and_then(|id| self.saved.directory.account(id));
        format!("{kind} {}{rest}", account.as_ref().map_or(number, |account| &account.name))
    }

    /// A bucket or trust policy that the backup has bound at `bound`, in this cluster's terms. It favours no user or role that it did not
    /// favour there, nor a namesake of one that is left out.
    pub(super) fn bound_policy(&self, text: &str, bound: u64) -> String {
        let is_gone = |named: NamedPrincipal<'_>| match named {
            NamedPrincipal::User(account, name) => self.is_gone::<User>(&User::row_name(account, name), bound),
            NamedPrincipal::Role(account, name) => self.is_gone::<Role>(&Role::row_name(account, name), bound),
            NamedPrincipal::Account(_) | NamedPrincipal::Canonical(_) => false,
        };
        self.translation.policy(&access::mark_removed(text, is_gone))
    }

    /// Whether two policies differ in layout at most. One with the mark may allow more than one without.
    pub(super) fn is_same_json(&self, one: &str, other: &str) -> bool {
        let (is_same, is_read_alike) = (access::is_same_document(one, other), access::is_marked(one) == access::is_marked(other));
        self.has_other_reading.set(self.has_other_reading.get() || (is_same && !is_read_alike));
        is_same && is_read_alike
    }

    /// Whether a bucket or trust policy here, which is bound at `bound`, is the same as `wanted`.
    pub(super) fn is_same_policy(&self, stored: &str, bound: u64, wanted: &str) -> bool {
        self.is_same_json(&access::marked_if(access::is_marked(stored), &self.here.directory.shown_policy(stored, bound)), wanted)
    }

    fn is_gone<R: Row>(&self, row: &str, bound: u64) -> bool {
        let directory = &self.saved.directory;
        directory.get::<R>(row).is_none()
            || directory.incarnation::<R>(row).is_some_and(|own| own.since > bound)
            || self.is_left_out::<R>(row)
    }
}
