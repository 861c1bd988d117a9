//! [`Life`]: follows one key or blob for `cargo sim explain`. Each look compares the logs and the raw drives with the last one, so the story
//! relies on nothing that the product says of itself. An event has the time of the first look after it.
//! Only a Raft group is followed by the reports of its [replicas].

mod replicas;
mod rows;
mod shards;
mod story;

use super::Judge;
use super::drives::Harm;
use crate::subject::{Subject, note_key};
use jepsen_like::history::Operation;
use protocol::{BlobId, Home};
use runtime::side;
use std::sync::Mutex;
use story::Story;

static FOLLOWED: Mutex<Option<Life>> = Mutex::new(None);

pub struct Life {
    pub story: Story,
    subject: Subject,
    shards: shards::FollowedShards,
    rows: rows::FollowedRows,
    replicas: replicas::FollowedReplicas,
}

impl Life {
    /// The run of this process follows `subject`.
    pub fn follow(subject: Subject) {
        let life =
            Life { story: Story::default(), subject, shards: Default::default(), rows: Default::default(), replicas: Default::default() };
        *FOLLOWED.lock().expect("nothing panics under this lock") = Some(life);
    }

    /// Calls `act` if something is followed.
    pub fn with(act: impl FnOnce(&mut Life)) {
        if let Some(life) = &mut *FOLLOWED.lock().expect("nothing panics under this lock") {
            act(life);
        }
    }
}

fn is_about(subject: &Subject, blob: BlobId, home: Home) -> bool {
    match subject {
        Subject::Key(key) => home == Home::of(home.bucket, key),
        Subject::Blob(followed) => blob == *followed,
        Subject::Group(_) => false,
    }
}

impl Judge {
    /// Looks at what is explained, if anything is. `ended` is a request that a client has just finished.
    pub fn follow_life(&self, ended: Option<&Operation>) {
        ended.iter().for_each(|operation| note_key(&operation.key));
        Life::with(|Life { story, subject, shards, rows, replicas }| {
            if let Subject::Group(group) = subject {
                return replicas.look(*group, &self.status(), story);
            }
            // The logs are not advanced: that would change what the checks see.
            let (drives, status) = (self.drives(), self.status());
            let logs = &self.state.lock().expect("nothing panics under this lock").logs;
            shards.look(subject, &drives, &Harm::now(&drives, &self.cluster), logs, story);
            rows.look(subject, &drives, &status, logs, story);
            if let Some(operation) = ended.filter(|operation| rows.concerns(subject, operation)) {
                let Operation { client, bucket, key, action, begun_us, outcome, .. } = operation;
                let what = format!("{bucket}/{key}: {action:?} of client {client}, begun at {:.3} s: {outcome:?}", *begun_us as f64 / 1e6);
                story.add(side::elapsed_ns(), "answered", what, None);
            }
        });
    }
}
