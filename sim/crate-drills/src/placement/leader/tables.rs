//! What holds for every table of the directory, the key ring, and permissions after a group recovery.

use super::stage::{Stage, done, soon, wait};
use crate::{Verdict, demand, same};
use control::{Client, Directory, Edit, Error, RingKey, Row};
use futures::future::try_join_all;
use protocol::NodeId;
use protocol::encryption::{Fingerprint, MasterKey, WrappedKey};
use serde::{Deserialize, Serialize};
use std::fmt::Debug;

#[derive(Serialize, Deserialize)]
struct Note(String);

/// A row of the same table, as another release might define it.
#[derive(Serialize, Deserialize)]
struct LaterNote(String, String);

impl Row for Note {
    const TABLE: &'static str = "note";
    const ROWS_MAX: usize = 2;
}

impl Row for LaterNote {
    const TABLE: &'static str = Note::TABLE;
    const ROWS_MAX: usize = Note::ROWS_MAX;
}

pub(super) async fn run(stage: &Stage) -> Verdict {
    rows_are_edited(stage).await?;
    keys_are_rotated(&stage.control).await?;
    permissions_are_confirmed(stage).await
}

async fn rows_are_edited(stage: &Stage) -> Verdict {
    let clients = [1, 2, 3].map(|node| stage.new_client(NodeId(node)));
    let append = |directory: &Directory, edit: &mut Edit| {
        edit.put("count", &Note(directory.get::<Note>("count").map_or(String::new(), |note| note.0.clone()) + "x"));
        Ok(())
    };
    done(try_join_all([0, 1, 2, 0].map(|nth| clients[nth].edit(soon(), append))).await)?;
    let count = done(stage.control.directory_now(soon()).await)?.get::<Note>("count");
    same("what four edits at once leave", count.map(|note| note.0.len()), Some(4))?;

    // What an edit puts and removes, the bytes of the row, and whether it is allowed.
    let (longest, too_long) = ("n".repeat(512), "n".repeat(600));
    let edits = [
        (too_long.as_str(), "none", 1, false),
        ("large", "none", 129 << 10, false),
        (&longest, "none", 127 << 10, true),
        ("third", "none", 1, false),
        ("count", "none", 1, true),
        ("third", &longest, 1, true),
    ];
    for (put, remove, bytes, is_allowed) in edits {
        let change = |_: &Directory, edit: &mut Edit| {
            edit.put(put, &Note("x".repeat(bytes)));
            edit.remove::<Note>(remove);
            Ok(())
        };
        judge(&format!("a row {put:.9} of {bytes} bytes"), stage.control.edit(soon(), change).await, is_allowed)?;
    }
    let overwrite = |directory: &Directory, edit: &mut Edit| {
        edit.put("third", &LaterNote(String::new(), String::new()));
        Ok(directory.get::<LaterNote>("third").is_some())
    };
    judge("overwriting a row that cannot be read", stage.new_client(NodeId(1)).edit(soon(), overwrite).await, false)
}

/// Every key of the ring is wrapped under the store secret of the recorded fingerprint.
async fn keys_are_rotated(control: &Client) -> Verdict {
    let [lost, held, other] = [1, 2, 3].map(|byte| Fingerprint([byte; 8]));
    let key = |name: &str, fingerprint, generation| MasterKey {
        name: name.to_owned(),
        fingerprint,
        wrapped: WrappedKey { encrypted: [generation; 32], ..WrappedKey::default() },
    };
    for generation in [1, 2] {
        same("a key that is created", control.create_ring_key(&key("a", lost, generation), soon()).await, Ok(key("a", lost, 1)))?;
    }
    judge("a second key", control.create_ring_key(&key("b", lost, 1), soon()).await, true)?;
    judge("a key with a bad name", control.create_ring_key(&key("a/b", lost, 1), soon()).await, false)?;
    judge("a key under another secret", control.create_ring_key(&key("c", held, 1), soon()).await, false)?;
    judge("the recorded fingerprint", control.record_fingerprint(lost, soon()).await, true)?;
    judge("another fingerprint", control.record_fingerprint(held, soon()).await, false)?;
    for (next, is_allowed) in [(key("a", lost, 3), true), (key("a", lost, 3), true), (key("a", held, 4), false), (key("c", lost, 4), false)]
    {
        judge(&format!("a rotation to {next:?}"), control.rotate_ring_key(&next, soon()).await, is_allowed)?;
    }
    ring_is(control, lost, [(key("a", lost, 3), 1), (key("b", lost, 1), 0)]).await?;
    for (named, generation, is_allowed) in [(other, 5, false), (lost, 6, true), (lost, 7, true)] {
        let outcome = control.adopt_store_secret(named, held, |name| key(name, held, generation), soon()).await;
        judge(&format!("adopting a secret in the place of {named}"), outcome, is_allowed)?;
    }
    ring_is(control, held, [(key("a", held, 6), 2), (key("b", held, 6), 1)]).await
}

async fn ring_is(control: &Client, fingerprint: Fingerprint, keys: [(MasterKey, u64); 2]) -> Verdict {
    let directory = done(control.directory_now(soon()).await)?;
    let ring = directory.all::<RingKey>().into_iter().map(|(_, key)| (key.current.clone(), key.rotations)).collect();
    same("the fingerprint and the ring", (directory.fingerprint(), ring), (Some(fingerprint), keys.to_vec()))
}

/// A watching gateway stops granting when the root group is recovered, and resumes when an operator confirms the permissions.
async fn permissions_are_confirmed(stage: &Stage) -> Verdict {
    let (key, gateway) = ("KEYOFTHERECOVERY", &stage.watcher);
    done(stage.new_client(NodeId(3)).create_identity(key, "", [0; 16], soon()).await)?;
    let attempt = done(stage.control.begin_create_bucket("seen", "keepstone", 1, soon()).await)?.attempt;
    done(stage.control.finish_create_bucket("seen", attempt, soon()).await)?;
    for (step, is_trusted) in [true, false, true].into_iter().enumerate() {
        if is_trusted { done(stage.control.confirm_permissions(soon()).await) } else { stage.recover().await }?;
        wait(1.0).await;
        let has_caller = gateway.caller(key, soon()).await.is_ok_and(|caller| caller.is_some());
        let view = done(gateway.bucket_view("seen", soon()).await)?;
        same(&format!("whether a key and a bucket grant rights at step {step}"), [has_caller, !view.outdated], [is_trusted; 2])?;
    }
    Ok(())
}

fn judge<T: Debug>(what: &str, outcome: Result<T, Error>, is_allowed: bool) -> Verdict {
    demand(if is_allowed { outcome.is_ok() } else { matches!(outcome, Err(Error::Refused(_))) }, || format!("{what} gets {outcome:?}"))
}
