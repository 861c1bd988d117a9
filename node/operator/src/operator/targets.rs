//! The operator's commands for targets: the webhooks that buckets may send their events to, and those of the audit stream.
//! A webhook is encrypted in this process.

use super::{Error, Operator};
use access::AccountId;
use control::{Directory, Edit, feature};
use keys::event_target::{AuditTarget, Target, Webhook};
use metadata::{Partitions, Visit, Walks};
use runtime::time::{Instant, wall_ms};
use serde::Serialize;
use std::collections::BTreeMap;

/// What may be shown of a target. Its path and token are secret.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ListedTarget {
    /// What buckets call it.
    pub arn: String,
    /// Scheme, host and port.
    pub host: String,
}

/// What may be shown of a target of audit records.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct ListedAuditTarget {
    pub name: String,
    /// Scheme, host and port.
    pub host: String,
    pub batch_size: u16,
}

/// The events that wait for one target, in all partitions.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize)]
pub struct TargetQueue {
    pub waiting: u64,
    /// Its queue is full in some partition, which drops new events.
    pub full: bool,
}

impl Operator {
    /// Stores a target and returns its ARN. [`Error::Invalid`] for a bad name or webhook. Refused if the store secret is wrong, or if the
    /// name is taken and `replace` is false.
    #[runtime::boxed]
    pub async fn add_target(
        &self,
        account: AccountId,
        name: &str,
        webhook: &Webhook,
        replace: bool,
        deadline: Instant,
    ) -> Result<String, Error> {
        let target = self.seal_target(name, webhook, deadline).await?;
        let (row, region) = (Target::row_name(account, name), self.founding(deadline).await?.region);
        let put = |directory: &Directory, edit: &mut Edit| {
            if directory.account(account).is_none() {
                return Err(control::Error::Refused(format!("there is no account {account}")));
            }
            if !replace && directory.get::<Target>(&row).is_some_and(|present| *present != target) {
                return Err(control::Error::Refused(format!("the webhook {name} exists: give --replace to change it")));
            }
            edit.put(&row, &target);
            Ok(())
        };
        self.control.edit(deadline, put).await?;
        Ok(Target::arn("sqs", &region, &row))
    }

    /// The targets of all accounts.
    #[runtime::boxed]
    pub async fn targets(&self, deadline: Instant) -> Result<Vec<ListedTarget>, control::Error> {
        let region = self.founding(deadline).await?.region;
        let rows = self.control.directory_now(deadline).await?.all::<Target>();
        Ok(rows.iter().map(|(row, target)| ListedTarget { arn: Target::arn("sqs", &region, row), host: target.host.clone() }).collect())
    }

    /// The queues that are not empty, by the ARN of their target. [`Error::Incomplete`] if a partition does not answer.
    #[runtime::boxed]
    pub async fn target_queues(&self, deadline: Instant) -> Result<BTreeMap<String, TargetQueue>, Error> {
        let founding = self.founding(deadline).await?;
        self.learn_groups(deadline).await?;
        let partitions = Partitions::new(&Walks::new(self.groups.clone()), &founding.partitions);
        let ask = |visit: Visit| async move { visit.walks.backlog(visit.partition, deadline).await };
        let backlogs = partitions.try_cover(ask).await.map_err(|error| Error::Incomplete(error.to_string()))?;
        let mut queues: BTreeMap<String, TargetQueue> = BTreeMap::new();
        for backlog in &backlogs {
            for (row, size) in &backlog.queues {
                let queue = queues.entry(Target::arn("sqs", &founding.region, row)).or_default();
                queue.waiting += size.events;
                queue.full |= backlog.is_full(row);
            }
        }
        Ok(queues)
    }

    /// Removes a target, which discards the events that wait for it. Refused if the account has none of this name.
    #[runtime::boxed]
    pub async fn remove_target(&self, account: AccountId, name: &str, deadline: Instant) -> Result<(), control::Error> {
        let row = Target::row_name(account, name);
        let remove = |directory: &Directory, edit: &mut Edit| {
            if directory.get::<Target>(&row).is_none() {
                return Err(control::Error::Refused(format!("the account has no webhook {name:?}: see `keepstone webhook list`")));
            }
            edit.remove::<Target>(&row);
            Ok(())
        };
        self.control.edit(deadline, remove).await
    }

    /// Stores a target to which every node posts its audit records, `batch_size` at a time. It fails as [`add_target`](Self::add_target)
    /// does, and below its level. A replaced target goes on where the former one stood.
    #[runtime::boxed]
    pub async fn add_audit_target(
        &self,
        name: &str,
        webhook: &Webhook,
        batch_size: u16,
        replace: bool,
        deadline: Instant,
    ) -> Result<(), Error> {
        if !(1..=AuditTarget::BATCH_SIZE_MAX).contains(&batch_size) {
            return Err(Error::Invalid(format!("a batch has 1 to {} records", AuditTarget::BATCH_SIZE_MAX)));
        }
        let target = self.seal_target(name, webhook, deadline).await?;
        self.control.require_level_of(feature::AUDIT_WEBHOOKS, deadline).await?;
        let put = |directory: &Directory, edit: &mut Edit| {
            let present = directory.get::<AuditTarget>(name);
            if let Some(present) = &present {
                let plain = |target: &Target| target.webhook(&self.secret_keys).ok();
                if present.batch_size == batch_size && plain(&present.target) == plain(&target) {
                    return Ok(());
                }
                if !replace {
                    return Err(control::Error::Refused(format!("the audit webhook {name} exists: give --replace to change it")));
                }
            }
            let added_ms = present.map_or_else(wall_ms, |present| present.added_ms);
            edit.put(name, &AuditTarget { target: target.clone(), added_ms, batch_size });
            Ok(())
        };
        Ok(self.control.edit(deadline, put).await?)
    }

    /// The targets of audit records.
    #[runtime::boxed]
    pub async fn audit_targets(&self, deadline: Instant) -> Result<Vec<ListedAuditTarget>, control::Error> {
        let rows = self.control.directory_now(deadline).await?.all::<AuditTarget>();
        Ok(rows
            .into_iter()
            .map(|(name, row)| ListedAuditTarget { name, host: row.target.host.clone(), batch_size: row.batch_size })
            .collect())
    }

    /// Removes a target of audit records. Refused if there is none of this name.
    #[runtime::boxed]
    pub async fn remove_audit_target(&self, name: &str, deadline: Instant) -> Result<(), control::Error> {
        let remove = |directory: &Directory, edit: &mut Edit| {
            if directory.get::<AuditTarget>(name).is_none() {
                return Err(control::Error::Refused(format!("there is no audit webhook {name:?}: see `keepstone webhook list --audit`")));
            }
            edit.remove::<AuditTarget>(name);
            Ok(())
        };
        self.control.edit(deadline, remove).await
    }

    async fn seal_target(&self, name: &str, webhook: &Webhook, deadline: Instant) -> Result<Target, Error> {
        if !access::is_valid_name(name) {
            return Err(Error::Invalid("a webhook's name has 1 to 64 letters, digits and characters of +=,.@_-".to_owned()));
        }
        self.check_store_secret(deadline).await?;
        Target::new(webhook, &self.secret_keys).map_err(|error| Error::Invalid(error.to_string()))
    }
}
