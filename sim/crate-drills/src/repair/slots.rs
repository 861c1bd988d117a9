//! Passes calls to real slots, and adds the faults of the [`Script`].

use super::script::{Call, Script};
use bytes::Bytes;
use protocol::{DriveId, wire};
use runtime::rpc::{Class, Reply, Request, Rpc};
use runtime::time::now;
use serde::Serialize;
use serde::de::DeserializeOwned;
use storage::messages::{self, Delete, Fence, HeaderQuery, PresenceQuery, Read, SlotQuery};
use storage::{Digest, Error, Page, PresenceReply};

/// `server` gives the end behind which a drive is served.
pub(super) async fn serve(script: &Script, server: impl Fn(DriveId) -> Rpc, request: Request) -> Reply {
    let served = pass(script, server, request).await;
    served.unwrap_or_else(|error| Reply { meta: wire::encode(&Err::<(), _>(error)).into(), body: Vec::new() })
}

async fn pass(script: &Script, server: impl Fn(DriveId) -> Rpc, request: Request) -> Result<Reply, Error> {
    let Request { method, epoch, deadline, mut meta, .. } = request;
    let (mut read, mut bury) = (None, None);
    let (call, drive) = match method {
        messages::HEADERS => (Call::Headers, decode::<HeaderQuery>(&meta).drive),
        messages::FENCE | messages::POSITIONS => {
            let Fence { drive, after, .. } = decode(&meta);
            (if after.is_none() { Call::Fence } else { Call::LaterPage }, drive)
        }
        messages::READ | messages::READ_TO_REPAIR => {
            let Read { drive, shard, first, .. } = *read.insert(decode::<Read>(&meta));
            let mut state = script.state();
            state.read.insert(shard.blob);
            state.wrong.extend((method == messages::READ).then(|| "a read of repair passes for a client's, and is not paced".to_owned()));
            (if first == 0 { Call::Read } else { Call::LaterBlock }, drive)
        }
        messages::READ_BATCH => (Call::Batch, decode::<messages::BatchQuery>(&meta).drive),
        storage::messages::DELETE => (Call::Bury, bury.insert(decode::<Delete>(&meta)).drive),
        messages::DIGEST | messages::SIZE => (Call::Digest, decode::<SlotQuery>(&meta).drive),
        messages::IDS => (Call::Ids, decode::<SlotQuery>(&meta).drive),
        messages::HELD => (Call::Held, decode::<PresenceQuery>(&meta).drive),
        other => panic!("repair sends no {other:?} to slots"),
    };
    if !script.admits(call, drive.0).await {
        return Err(Error::Busy);
    }
    {
        let mut state = script.state();
        for blob in bury.iter().flat_map(|bury| &bury.blobs) {
            if state.deletable.get(blob).is_none_or(|from| now() < *from) {
                state.wrong.push(format!("blob {blob} is deleted, and must still stay"));
            }
        }
        state.failing.get(&drive).cloned().map_or(Ok(()), Err)?;
        if call == Call::Batch {
            // A batch leaves out what the slot cannot serve. The fill then reads that alone, and meets the fault.
            let mut batch = decode::<messages::BatchQuery>(&meta);
            let is_rotten = |blob| state.rotten_blocks.range((drive, blob, 0)..=(drive, blob, u32::MAX)).next().is_some();
            batch.blobs.retain(|blob| state.unreadable != Some(*blob) && !is_rotten(*blob));
            meta = wire::encode(&batch).into();
        }
        if let Some(Read { shard, first, count, .. }) = read {
            if state.unreadable == Some(shard.blob) {
                return Err(Error::Busy);
            } else if (first..first + count).any(|block| state.rotten_blocks.contains(&(drive, shard.blob, block))) {
                return Err(Error::Corrupt { detail: "rot".to_owned() });
            }
        }
    }
    let server = server(drive);
    let reply = server.call(server.node(), Class::Control, method, epoch, meta, Vec::new(), deadline).await?;
    let mut state = script.state();
    if let Some(Delete { at, blobs, .. }) = bury {
        decode::<Result<(), Error>>(&reply.meta)?;
        state.tombstones.extend(blobs.into_iter().map(|blob| (drive, at.volume, blob)));
    }
    let meta = match method {
        _ if !state.damaged.contains(&drive) => reply.meta,
        messages::FENCE | messages::HEADERS => amended(&reply.meta, |page| Page { intact: false, ..page }),
        messages::DIGEST => amended(&reply.meta, |digest| Digest { intact: false, ..digest }),
        messages::HELD => amended(&reply.meta, |held| PresenceReply { intact: false, ..held }),
        _ => reply.meta,
    };
    let body = if state.garbled.contains(&drive) { reply.body.iter().map(|byte| !byte).collect() } else { reply.body };
    Ok(Reply { meta, body: vec![body] })
}

fn decode<T: DeserializeOwned>(meta: &[u8]) -> T {
    wire::decode(meta).expect("both ends are of this build")
}

fn amended<T: Serialize + DeserializeOwned>(meta: &[u8], amend: impl FnOnce(T) -> T) -> Bytes {
    wire::encode(&decode::<Result<T, Error>>(meta).map(amend)).into()
}
