//! [`MemoryPartition`]: the state machine of a partition on rows in memory, for the drills that send it commands.

use consensus::StateMachine;
use consensus::rows::MemoryRows;
use metadata::commands::{Command, Query, Reply, encode};
use metadata::events::{EventRule, EventRules};
use metadata::{Error, Preconditions, Terms};
use protocol::record::{Headers, run};
use protocol::{Body, BucketId, Record, Revision, UploadId, wire};
use serde::de::DeserializeOwned;
use std::sync::Arc;

pub(super) struct MemoryPartition {
    pub machine: Arc<dyn StateMachine>,
    pub rows: MemoryRows,
    /// As of the last reply.
    pub revision: Revision,
}

impl MemoryPartition {
    /// Empty, at the newest version of commands.
    pub(super) fn new() -> MemoryPartition {
        let (machine, mut rows) = (Arc::new(metadata::Partition), MemoryRows::default());
        rows.set_version(machine.version());
        MemoryPartition { machine, rows, revision: Revision(0) }
    }

    /// A refusal that changes a row, and a reply that does not decode, come as [`Error::Unknown`].
    pub(super) fn apply<T: DeserializeOwned>(&mut self, terms: &Terms, command: &Command) -> Result<T, Error> {
        let before = self.rows.state_hash();
        let encoded = self.machine.apply(&mut self.rows.rows_mut(), &encode(terms, command));
        let reply: Reply<T> = wire::decode(&encoded).map_err(|error| Error::Unknown(error.to_string()))?;
        self.revision = reply.revision;
        match reply.result {
            Err(error) if self.rows.state_hash() != before => Err(Error::Unknown(format!("rows changed with the refusal {error:?}"))),
            result => result,
        }
    }

    pub(super) fn must<T: DeserializeOwned>(&mut self, command: &Command) -> Result<T, String> {
        self.apply(&Terms::default(), command).map_err(|error| format!("{command:?} is refused: {error:?}"))
    }

    pub(super) fn ask<T: DeserializeOwned>(&self, query: &Query) -> Result<T, String> {
        let reply = wire::decode::<Reply<T>>(&self.machine.query(&self.rows.rows(), &wire::encode(query)));
        reply.ok().and_then(|reply| reply.result.ok()).ok_or_else(|| format!("{query:?} is refused"))
    }
}

/// The record of an inline object of one byte.
pub(super) fn record() -> Record {
    let (etag, body) = (format!("{:032x}", 1), Body::Inline(run::Bytes("x".into())));
    Record {
        revision: Revision(0),
        null: true,
        bytes: 1,
        etag,
        checksum: None,
        headers: Headers::default(),
        modified_ms: 0,
        tags: Vec::new(),
        body,
    }
}

pub(super) fn put(bucket: BucketId, key: &str, record: Record) -> Command {
    Command::Put { bucket, key: key.to_owned(), record, conditions: Preconditions::default() }
}

pub(super) fn create_upload(bucket: BucketId, key: &str, upload: UploadId) -> Command {
    Command::CreateUpload {
        bucket,
        key: key.to_owned(),
        upload,
        headers: Headers::default(),
        tags: Vec::new(),
        checksum: None,
        created_ms: 0,
    }
}

/// So many rules, which send each new object to the target `target`.
pub(super) fn event_rules(count: usize) -> EventRules {
    let (target, events) = ("target".to_owned(), vec!["s3:ObjectCreated:*".to_owned()]);
    let rule = EventRule { id: "rule".to_owned(), target, is_topic: false, events, prefix: None, suffix: None };
    EventRules { bucket_name: "bucket".to_owned(), rules: vec![rule; count] }
}

/// The name of a refusal, without its details; "done" for success.
pub(super) fn kind<T>(result: &Result<T, Error>) -> String {
    match result {
        Ok(_) => "done".to_owned(),
        Err(Error::Unknown(why)) => why.clone(),
        Err(error) => format!("{error:?}").chars().take_while(char::is_ascii_alphabetic).collect(),
    }
}
