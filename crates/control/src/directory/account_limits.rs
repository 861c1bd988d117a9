//! How much of the directory a tenant may fill. Every node holds all of it, and all accounts share its tables.
//!
//! Always holds: only growth is refused, so an account that is over a limit can still remove things.

use crate::Error;
use crate::directory::accounts::{KeyOwner, User};
use crate::directory::iam::{AccountPolicy, Profile, UserGroup};
use crate::directory::roles::Role;
use crate::directory::{Directory, Row, RowLimit, Writes, rows_max};
use access::AccountId;

/// A table, what its rows are called, the most that one account may have, and the table's own limit.
const COUNTED: [(&str, &str, usize, RowLimit); 5] = [
    (User::TABLE, "users", 200, rows_max::<User>),
    (KeyOwner::TABLE, "access keys", 100, rows_max::<KeyOwner>),
    (UserGroup::TABLE, "groups", 50, rows_max::<UserGroup>),
    (Role::TABLE, "roles", 100, rows_max::<Role>),
    (AccountPolicy::TABLE, "policies", 100, rows_max::<AccountPolicy>),
];
/// A table's limit divided by this is left to the operator.
const RESERVED_SHARE: usize = 10;
/// The tables whose bytes count.
const WEIGHED: [&str; 5] = [User::TABLE, UserGroup::TABLE, Role::TABLE, AccountPolicy::TABLE, Profile::TABLE];
const ACCOUNT_MIB_MAX: usize = 1;
const CLUSTER_MIB_MAX: usize = 32;

impl Directory {
    /// [`Error::Refused`] if `writes`, which are all in `account`, take it or the cluster over a limit.
    pub(crate) fn check_growth(&self, account: AccountId, writes: &Writes) -> Result<(), Error> {
        let refuse = |why: String| Err(Error::Refused(why));
        for (table, rows, own_max, all_max) in COUNTED {
            let all_max = all_max(self.level());
            let (added, all_max) = (self.growth(writes, &[table], |_| 1), all_max - all_max / RESERVED_SHARE);
            if added > 0 && self.count(table, account) + added > own_max {
                return refuse(format!("an account has at most {own_max} {rows}: remove one first"));
            }
            if added > 0 && self.table(table).count() + added > all_max {
                return refuse(format!("all accounts together have at most {all_max} {rows}: remove one first, or ask the operator"));
            }
        }
        let added = self.growth(writes, &WEIGHED, <[u8]>::len);
        let bytes = |within: &str| -> usize {
            WEIGHED.iter().flat_map(|table| self.table(&format!("{table}{within}"))).map(|(_, row)| row.stored.value.0.len()).sum()
        };
        if added > 0 && bytes(&format!("/{account}")) + added > ACCOUNT_MIB_MAX << 20 {
            return refuse(format!("the policies, tags and descriptions of an account have at most {ACCOUNT_MIB_MAX} MiB: remove some"));
        }
        if added > 0 && bytes("") + added > CLUSTER_MIB_MAX << 20 {
            return refuse(format!("the policies, tags and descriptions of all accounts have at most {CLUSTER_MIB_MAX} MiB: remove some"));
        }
        Ok(())
    }

    fn count(&self, table: &str, account: AccountId) -> usize {
        if table == KeyOwner::TABLE {
            return self.all::<KeyOwner>().iter().filter(|(_, owner)| owner.account == account).count();
        }
        self.table(&format!("{table}/{account}")).count()
    }

    /// By how much `writes` raise the weight of these tables; 0 if they do not.
    fn growth(&self, writes: &Writes, tables: &[&str], weight: fn(&[u8]) -> usize) -> usize {
        let (mut before, mut after) = (0usize, 0usize);
        for (key, value) in writes.rows.iter().filter(|(key, _)| key.split_once('/').is_some_and(|(table, _)| tables.contains(&table))) {
            before += self.rows.get(key).map_or(0, |row| weight(&row.stored.value.0));
            after += value.as_ref().map_or(0, |value| weight(&value.0));
        }
        after.saturating_sub(before)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::directory::{ClusterStanding, EncodedRow, LoadedRow, StoredRow};

    /// Whether account 1 may write a row of `bytes` into `table`, where `present` are rows by account and size.
    fn may(table: &str, present: impl Iterator<Item = (u64, usize)>, name: &str, bytes: usize) -> bool {
        let row = |bytes| LoadedRow::new(StoredRow { revision: 1, value: EncodedRow(vec![0; bytes]) });
        let rows = present.enumerate().map(|(nth, (account, bytes))| (format!("{table}/{}/{nth}", AccountId(account)), row(bytes)));
        let writes = Writes { seen: 0, rows: [(format!("{table}/{}/{name}", AccountId::FIRST), Some(EncodedRow(vec![0; bytes])))].into() };
        Directory::new([0; 16], ClusterStanding::default(), rows.collect()).check_growth(AccountId::FIRST, &writes).is_ok()
    }

    #[test]
    fn only_growth_beyond_a_limit_is_refused() {
        let rows = |account: u64, count: usize, bytes: usize| std::iter::repeat_n((account, bytes), count);
        for (table, _, own_max, all_max) in COUNTED.into_iter().filter(|(table, ..)| *table != KeyOwner::TABLE) {
            assert!(may(table, rows(1, own_max - 1, 1).chain(rows(2, own_max, 1)), "new", 1), "{table}");
            assert!(!may(table, rows(1, own_max, 1), "new", 1) && may(table, rows(1, own_max + 1, 1), "0", 2), "{table}");
            assert!(
                may(table, rows(2, all_max(1) * 9 / 10 - 1, 1), "new", 1) && !may(table, rows(2, all_max(1) * 9 / 10, 1), "new", 1),
                "{table}"
            );
        }
        assert!(may("profile", rows(1, 15, 1 << 16), "new", 1 << 16) && !may("profile", rows(1, 16, 1 << 16), "new", 1));
        assert!(may("profile", rows(1, 17, 1 << 16), "0", 5) && !may("profile", rows(2, 32, 1 << 20), "new", 1));
    }
}
