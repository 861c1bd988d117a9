//! The methods that replicas serve to each other and to clients (service 2).

use crate::export;
use crate::floors::LogEnd;
use crate::input::Input;
use crate::log::Key;
use crate::replica::{Command, Query, Waiter};
use crate::switchboard::{InputRefusal, Switchboard};
use crate::wire::{
    self, Answer, ChangeRequest, ConvertRequest, CreateRequest, FetchRequest, Frame, LearnerRequest, MembersRequest, PageRequest,
    ProofRequest, ProposeRequest, ReadRequest, RemoveRequest, Tail, TailRequest,
};
use bytes::Bytes;
use protocol::limits::COMMAND_BYTES_MAX;
use protocol::wire::{decode, encode};
use protocol::{DriveId, NodeId};
use runtime::rpc::flow::{STALL_MAX, Target};
use runtime::rpc::{Class, Reply, Request};
use runtime::sync::oneshot;
use runtime::time;
use std::sync::Arc;
use std::time::Duration;

const SERVICE: u8 = 2;
/// How the answer to a first campaign waits for a leader. A client that came earlier would back off for longer than the election takes.
const ELECTION_LOOKS_MAX: usize = 250;
const ELECTION_PAUSE: Duration = Duration::from_millis(2);

/// Serve `shared` until its host is gone.
pub(crate) fn register(shared: &Arc<Switchboard>) {
    // Weak, as the RPC holds its services and the host holds the RPC.
    let weak = Arc::downgrade(shared);
    let serve = move |request| {
        let shared = weak.upgrade();
        let reply: futures::future::BoxFuture<'static, Reply> = Box::pin(async move {
            match shared {
                Some(shared) => serve(shared, request).await,
                None => answer(Answer::NoReplica, Bytes::new()),
            }
        });
        reply
    };
    shared.rpc.register(SERVICE, Arc::new(serve));
}

impl From<InputRefusal> for Answer {
    fn from(refused: InputRefusal) -> Answer {
        match refused {
            InputRefusal::NoReplica => Answer::NoReplica,
            InputRefusal::Busy => Answer::Busy,
        }
    }
}

fn answer(answer: Answer, body: Bytes) -> Reply {
    Reply { meta: encode(&answer).into(), body: if body.is_empty() { Vec::new() } else { vec![body] } }
}

async fn serve(shared: Arc<Switchboard>, request: Request) -> Reply {
    match request.method {
        wire::MESSAGES => {
            take_frame(&shared, request.from, &request.meta, request.body);
            Reply::default()
        }
        wire::PROPOSE => {
            let Ok(propose) = decode::<ProposeRequest>(&request.meta) else { return answer(Answer::Malformed, Bytes::new()) };
            if request.body.len() > COMMAND_BYTES_MAX {
                return answer(Answer::Malformed, Bytes::new());
            }
            if let Some(why) = shared.screen.refusal(propose.group, &request.body) {
                return answer(Answer::Failed, why.into());
            }
            let key = Key { group: propose.group, replica: propose.replica };
            let queued = match shared.queue(key, request.body.len()) {
                Ok(queued) => queued,
                Err(refused) => return answer(refused.into(), Bytes::new()),
            };
            let data = wire::encode_command(propose.session, &request.body);
            let input = |waiter| Input::Propose { key, command: Command::new(data, waiter, time::now(), request.deadline), queued };
            ask(&shared, key, request.deadline, input).await
        }
        wire::READ => {
            let Ok(read) = decode::<ReadRequest>(&request.meta) else { return answer(Answer::Malformed, Bytes::new()) };
            let key = Key { group: read.group, replica: read.replica };
            let input = |waiter| Input::Read { key, query: Query { query: request.body, since: time::now(), waiter } };
            ask(&shared, key, request.deadline, input).await
        }
        wire::FETCH => {
            let Ok(asked) = decode::<FetchRequest>(&request.meta) else { return answer(Answer::Malformed, Bytes::new()) };
            let key = Key { group: asked.group, replica: asked.to };
            let (waiter, wait) = oneshot::channel();
            if shared.offer(key, Input::Fetch { key, from: request.from, asked, waiter }).is_err() {
                return answer(Answer::NoReplica, Bytes::new());
            }
            match time::timeout_at(request.deadline, wait).await {
                Ok(Ok(reply)) => reply,
                Ok(Err(_)) | Err(_) => answer(Answer::NoReplica, Bytes::new()),
            }
        }
        wire::CHANGE => {
            let Ok(ChangeRequest { group, replica, change }) = decode(&request.meta) else { return malformed() };
            let key = Key { group, replica };
            ask(&shared, key, request.deadline, |waiter| Input::Change { key, change, waiter }).await
        }
        wire::MEMBERS => match decode::<MembersRequest>(&request.meta) {
            Ok(who) => answer(Answer::Reply, encode(&shared.told(who.group)).into()),
            Err(_) => malformed(),
        },
        wire::LOG_ENDS => {
            let ends: Vec<_> = shared.statuses().values().filter_map(|(status, _)| LogEnd::of(status)).collect();
            answer(Answer::Reply, encode(&ends).into())
        }
        wire::MILESTONES => {
            let Ok((ReadRequest { group, replica }, noted)) = decode::<(_, Vec<crate::Milestone>)>(&request.meta) else {
                return malformed();
            };
            let key = Key { group, replica };
            let checking = async {
                catch_up(&shared, key).await?;
                let first = shared.states.check_milestones(key, noted.clone()).await?;
                if first.lost.is_empty() {
                    return Some(first);
                }
                // The replica may have exchanged its state just after the read. A true loss shows again.
                catch_up(&shared, key).await?;
                shared.states.check_milestones(key, noted).await
            };
            match time::timeout_at(request.deadline, checking).await {
                Ok(Some(check)) => answer(Answer::Reply, encode(&check).into()),
                _ => answer(Answer::Unknown, Bytes::new()),
            }
        }
        wire::CREATE => {
            let Ok(CreateRequest { group, replica, drive }) = decode(&request.meta) else { return malformed() };
            let key = Key { group, replica };
            ask_drive(&shared, drive, request.deadline, |waiter| Input::Create { key, waiter }).await
        }
        wire::REMOVE => {
            let Ok(RemoveRequest { group, replica, drive, members }) = decode(&request.meta) else { return malformed() };
            let key = Key { group, replica };
            match shared.drive_of(key) {
                Some(drive) => ask_drive(&shared, drive, request.deadline, |waiter| Input::Remove { key, members, waiter }).await,
                None if shared.has(drive) => answer(Answer::Reply, Bytes::new()),
                // Whatever is on a drive that is not open comes back with it.
                None => answer(Answer::NoReplica, Bytes::new()),
            }
        }
        wire::LEARNER => {
            let Ok(asked) = decode::<LearnerRequest>(&request.meta) else { return malformed() };
            ask_drive(&shared, asked.drive, request.deadline, |waiter| Input::Learner { asked, waiter }).await
        }
        wire::CONVERT => match decode(&request.meta) {
            Ok(asked) => convert(&shared, asked, request.deadline).await,
            Err(_) => malformed(),
        },
        wire::CAMPAIGN => match decode(&request.meta) {
            Ok(ReadRequest { group, replica }) => campaign(&shared, Key { group, replica }, request.deadline).await,
            Err(_) => malformed(),
        },
        export::OPEN => match decode(&request.meta) {
            Ok(ReadRequest { group, replica }) => {
                match time::timeout_at(request.deadline, reserve_view(&shared, Key { group, replica })).await {
                    Ok(Some(token)) => shared.exports.open(token).await,
                    _ => export::views::refusal("its replica is stopped, busy, or cut off from its group"),
                }
            }
            Err(_) => malformed(),
        },
        export::PAGE => match decode(&request.meta) {
            Ok(page) => shared.exports.page(page, shared.settings.snapshot_page_bytes).await,
            Err(_) => malformed(),
        },
        export::CLOSE => decode(&request.meta).map_or_else(|_| malformed(), |token| shared.exports.close(token)),
        wire::SNAPSHOT_PAGE => match decode::<PageRequest>(&request.meta) {
            Ok(page) => shared.offers.serve(page, shared.settings.snapshot_page_bytes).await,
            Err(_) => answer(Answer::Malformed, Bytes::new()),
        },
        wire::SNAPSHOT_PROOF => match decode::<ProofRequest>(&request.meta) {
            Ok(asked) => Reply { meta: encode(&shared.offers.proof(asked.token)).into(), body: Vec::new() },
            Err(_) => malformed(),
        },
        wire::SNAPSHOT_TAIL => {
            let Ok(asked) = decode::<TailRequest>(&request.meta) else { return malformed() };
            let key = Key { group: asked.group, replica: asked.to };
            let (waiter, wait) = oneshot::channel();
            let told = |tail: Tail| Reply { meta: encode(&tail).into(), body: Vec::new() };
            match shared.offer(key, Input::Tail { key, from: request.from, asked, waiter }) {
                Ok(()) => {}
                Err(InputRefusal::Busy) => return told(Tail::Entries(Vec::new())),
                Err(InputRefusal::NoReplica) => return told(Tail::Gone),
            }
            match time::timeout_at(request.deadline, wait).await {
                Ok(Ok(reply)) => reply,
                // Refused for now, or it stops.
                Ok(Err(_)) | Err(_) => told(Tail::Entries(Vec::new())),
            }
        }
        _ => answer(Answer::Malformed, Bytes::new()),
    }
}

/// Waits, by an empty query, until the replica has applied all acknowledged commands.
async fn catch_up(shared: &Switchboard, key: Key) -> Option<()> {
    let (waiter, read) = oneshot::channel();
    shared.offer(key, Input::Read { key, query: Query { query: Bytes::new(), since: time::now(), waiter } }).ok()?;
    read.await.ok().filter(|(answer, _)| *answer == Answer::Reply).map(drop)
}

/// The token of a view that has all acknowledged commands.
async fn reserve_view(shared: &Switchboard, key: Key) -> Option<u64> {
    catch_up(shared, key).await?;
    let (waiter, token) = oneshot::channel();
    shared.offer(key, Input::Export { key, waiter }).ok()?;
    token.await.ok()?
}

/// An empty query first makes the learner apply all that its group has committed: the freeze, and whatever has ended it.
async fn convert(shared: &Switchboard, asked: ConvertRequest, deadline: time::Instant) -> Reply {
    let ConvertRequest { group, replica, drive, hash } = asked;
    let Some(parent) = shared.children.get(group).map(|child| child.parent) else { return answer(Answer::Behind, Bytes::new()) };
    let (key, (waiter, read)) = (Key { group: parent, replica }, oneshot::channel());
    match shared.offer(key, Input::Read { key, query: Query { query: Bytes::new(), since: time::now(), waiter } }) {
        Ok(()) => match time::timeout_at(deadline, read).await {
            Ok(Ok((Answer::Reply | Answer::NoReplica, _))) => {}
            Ok(Ok((Answer::Failed, reason))) => return answer(Answer::Failed, reason),
            _ => return answer(Answer::Behind, Bytes::new()),
        },
        // The driver knows whether it was converted before.
        Err(InputRefusal::NoReplica) => {}
        Err(InputRefusal::Busy) => return answer(Answer::Busy, Bytes::new()),
    }
    let child = shared.children.get(group).expect("a child is never forgotten");
    ask_drive(shared, drive, deadline, |waiter| Input::Convert { child, replica, hash, waiter }).await
}

async fn campaign(shared: &Switchboard, key: Key, deadline: time::Instant) -> Reply {
    let reply = ask(shared, key, deadline, |waiter| Input::Campaign { key, waiter }).await;
    for _ in 0..ELECTION_LOOKS_MAX {
        let is_waiting = shared.statuses().get(&key).is_some_and(|(status, _)| status.leader.is_none() && status.trouble.is_none());
        if !is_waiting || time::now() + ELECTION_PAUSE >= deadline {
            break;
        }
        time::sleep(ELECTION_PAUSE).await;
    }
    reply
}

fn malformed() -> Reply {
    answer(Answer::Malformed, Bytes::new())
}

/// Ask a replica of this node and wait for its answer, until `deadline` or until its drive has stood still for too long.
async fn ask(shared: &Switchboard, key: Key, deadline: time::Instant, input: impl FnOnce(Waiter) -> Input) -> Reply {
    let Ok(drive) = shared.route_of(key) else { return answer(Answer::NoReplica, Bytes::new()) };
    let (target, asked) = (Target::drive(shared.node, Class::Control, drive), ask_drive(shared, drive, deadline, input));
    shared.rpc.unless_stalled(target, STALL_MAX, asked).await.unwrap_or_else(|| answer(Answer::Unknown, Bytes::new()))
}

/// Ask the driver of a drive of this node.
async fn ask_drive(shared: &Switchboard, drive: DriveId, deadline: time::Instant, input: impl FnOnce(Waiter) -> Input) -> Reply {
    let (waiter, wait) = oneshot::channel();
    if let Err(refused) = shared.tell(drive, input(waiter)) {
        return answer(refused.into(), Bytes::new());
    }
    match time::timeout_at(deadline, wait).await {
        Ok(Ok((outcome, body))) => answer(outcome, body),
        // The replica's drive ended, or nothing came in time: what was taken may still be committed.
        Ok(Err(_)) | Err(_) => answer(Answer::Unknown, Bytes::new()),
    }
}

/// Pass on what another node's replicas say, if they live there.
fn take_frame(shared: &Switchboard, from: NodeId, meta: &[u8], mut body: Bytes) {
    let Ok(frame) = decode::<Frame>(meta) else { return };
    for message in frame.messages {
        let key = Key { group: message.group, replica: message.to };
        // A malformed message leaves the body at an unknown place: nothing after it can be told apart.
        let Some(message) = message.into_raft(&mut body) else { return };
        // Whether the sender may speak for itself from there is for the replica to say.
        shared.pass_on(key, from, message);
    }
    for note in frame.notes {
        shared.route(note.to(), Input::Note { from, note });
    }
}
