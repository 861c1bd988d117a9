//! Rewrites the accounts that a policy's text names, from one cluster's terms to another's. Pure.

use access::{AccountId, CanonicalId};
use std::collections::{BTreeMap, BTreeSet};

/// No account has this number, so a grant to it reaches no caller.
const NOBODY: AccountId = AccountId(0);
/// What [`access::mark_removed`] makes of the start of an ARN.
const REMOVED: [&str; 2] = ["\"removed:arn:aws:iam::", "\"removed:arn:aws:sts::"];

/// The accounts that are taken over.
#[derive(Default)]
pub(super) struct Translation {
    numbers: BTreeMap<AccountId, AccountId>,
    /// Accounts that are left out, and whose numbers other tenants have here.
    barred: BTreeSet<AccountId>,
    /// Canonical ids follow from the cluster's id, so all of them change.
    canonical_ids: BTreeMap<String, String>,
}

impl Translation {
    /// Each side is a cluster's id and the account's number there.
    pub(super) fn add(&mut self, from: (&[u8; 16], AccountId), to: (&[u8; 16], AccountId)) {
        self.numbers.insert(from.1, to.1);
        self.canonical_ids.insert(CanonicalId::of(from.0, from.1).to_string(), CanonicalId::of(to.0, to.1).to_string());
    }

    /// The account is left out, and another tenant has its number here.
    pub(super) fn bar(&mut self, saved: AccountId) {
        self.barred.insert(saved);
    }

    /// The number by which a grant names the account here. For one that is left out, no account has it.
    pub(super) fn grantee(&self, saved: AccountId) -> AccountId {
        self.account(saved).unwrap_or(if self.barred.contains(&saved) { NOBODY } else { saved })
    }

    /// `None` if the account is left out.
    pub(super) fn account(&self, saved: AccountId) -> Option<AccountId> {
        self.numbers.get(&saved).copied()
    }

    /// The name of a row that is `ACCOUNT` or begins with `ACCOUNT/`. `None` if the account is left out.
    pub(super) fn row(&self, saved: &str) -> Option<String> {
        let (number, rest) = saved.split_at_checked(12)?;
        Some(format!("{}{rest}", self.account(AccountId::parse(number)?)?))
    }

    /// `text` with this cluster's numbers and canonical ids. A number counts in an ARN, in a user id, or as a whole string: in a bucket's
    /// name it stays. Principals that are marked as removed go to an account that never exists.
    pub(super) fn policy(&self, mut text: &str) -> String {
        let mut out = String::with_capacity(text.len());
        while let Some(start) = text.find(|letter: char| letter.is_ascii_alphanumeric()) {
            out.push_str(&text[..start]);
            let length = text[start..].find(|letter: char| !letter.is_ascii_alphanumeric()).unwrap_or(text.len() - start);
            let (word, rest) = text[start..].split_at(length);
            if let Some(mark) = REMOVED.iter().find(|mark| out.ends_with(**mark)) {
                out.truncate(out.len() - mark.len());
                out.push_str(&format!("{}{NOBODY}", mark.replace("removed:", "")));
            } else {
                let translated = self.word(&out, word, rest);
                out.push_str(translated.as_deref().unwrap_or(word));
            }
            text = rest;
        }
        out + text
    }

    fn word(&self, before: &str, word: &str, after: &str) -> Option<String> {
        if word.len() == 64 {
            return self.canonical_ids.get(&word.to_ascii_lowercase()).cloned();
        }
        if let Some(kind) = ["AIDA", "AROA"].into_iter().find(|kind| word.starts_with(kind)) {
            let (number, id) = word[kind.len()..].split_at_checked(12)?;
            return Some(format!("{kind}{}{id}", self.grantee(AccountId::parse(number)?)));
        }
        let is_in_arn = before.ends_with(':') && !before.ends_with(":::") && after.starts_with(':');
        let is_whole = before.ends_with('"') && after.starts_with('"');
        AccountId::parse(word).filter(|_| is_in_arn || is_whole).map(|account| self.grantee(account).to_string())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn accounts_change_where_they_name_a_caller_and_removed_principals_name_nobody() {
        let (from, to, mut translation) =
            ((&[1; 16], AccountId(111_111_111_111)), (&[2; 16], AccountId(222_222_222_222)), Translation::default());
        translation.add(from, to);
        let text = |(cluster, id): (&[u8; 16], AccountId), removed: &str| {
            let (canonical, same) = (CanonicalId::of(cluster, id), r#""arn:aws:s3:::111111111111/é-111111111111","333333333333""#);
            format!(r#"["{id}","arn:aws:iam::{id}:root","AIDA{id}0A","id={canonical}",{same},"{removed}:user/ann"]"#)
        };
        assert_eq!(translation.policy(&text(from, "removed:arn:aws:iam::111111111111")), text(to, "arn:aws:iam::000000000000"));
        translation.bar(AccountId::FIRST);
        assert_eq!(translation.policy(r#""arn:aws:iam::000000000001:root""#), r#""arn:aws:iam::000000000000:root""#);
        assert_eq!(translation.row("111111111111/ann").as_deref(), Some("222222222222/ann"));
        assert_eq!((translation.row("333333333333/ann"), translation.row("backup/vault")), (None, None));
    }
}
