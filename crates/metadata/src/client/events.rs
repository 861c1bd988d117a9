//! Client calls for event notifications: a bucket's rules, and the queues of a partition.

use protocol::{GroupId, Revision};
use runtime::time::Instant;

use super::Client;
use crate::format::commands::{Command, Query};
use crate::machine::events::{Backlog, Event, EventRules};
use crate::{BucketRef, Error};

impl Client {
    /// Set the rules in each partition under `attempt`. Once this is acknowledged, every change that matches one makes an event.
    #[runtime::boxed]
    pub async fn set_event_rules(&self, bucket: &BucketRef, attempt: u64, rules: &EventRules, deadline: Instant) -> Result<(), Error> {
        let set = |_| Command::SetEventRules { bucket: bucket.id, attempt, rules: rules.clone() };
        let _: Vec<()> = self.everywhere(bucket, deadline, set).await?;
        Ok(())
    }

    /// How many events wait in a partition.
    #[runtime::boxed]
    pub async fn backlog(&self, partition: GroupId, deadline: Instant) -> Result<Backlog, Error> {
        self.ask(partition.into(), &Query::Backlog, deadline).await
    }

    /// The oldest events that wait for `target` in a partition, at most 256.
    #[runtime::boxed]
    pub async fn events(&self, partition: GroupId, target: &str, deadline: Instant) -> Result<Vec<Event>, Error> {
        self.ask(partition.into(), &Query::Events { target: target.to_owned() }, deadline).await
    }

    /// Remove the events for `target` up to revision `through`, at most 256. Safe to repeat.
    #[runtime::boxed]
    pub async fn remove_events(&self, partition: GroupId, target: &str, through: Revision, deadline: Instant) -> Result<(), Error> {
        self.command(partition.into(), &Command::RemoveEvents { target: target.to_owned(), through }, deadline).await
    }
}
