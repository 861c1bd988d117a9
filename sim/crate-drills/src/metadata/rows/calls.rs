//! What the client concludes when groups fail, run an older release or go back in time.
//!
//! Always holds: a command is applied at most once, and never if the client says that it was not.

use super::draw::Draw;
use super::host::Fault::{self, *};
use super::host::{GROUPS, MemoryGroups, soon};
use super::model::must;
use crate::metadata::partition::{event_rules, kind, record};
use crate::{Verdict, demand, same};
use metadata::{
    BucketRef, Client, Completion, Deletion, Error, Extra, ListQuery, LockChange, NamedPart, Part, Partitions, Protection, Terms, Wait,
};
use protocol::record::{Headers, run};
use protocol::{Body, BucketId, DriveId, GroupId, Lifecycle, NodeId, Record, UploadId, Versioning, WriterId};
use runtime::time::{self, Instant};
use std::time::Duration;

const GROUP: GroupId = GROUPS[0];
const DEADLINE_MS: u64 = 2_000;
/// Until when a caller that must know the outcome asks for it.
const SETTLED_MS: u64 = 10_000;
const EVER_MS: u64 = 100_000;
const DONE: &str = "done";
const UNKNOWN: &str = "Unknown";

/// Faults and when they end, whether the caller asks for the outcome, its answer, and whether the command is applied.
type Case = (&'static [(Fault, u64)], bool, &'static str, bool);
const CASES: [Case; 14] = [
    (&[(Busy, EVER_MS)], true, "Busy", false),
    (&[(Leaderless, 4_000)], true, "Unavailable", false),
    (&[(Leaderless, 1_000)], false, DONE, true),
    (&[(Garbles, EVER_MS)], true, UNKNOWN, true),
    (&[(Outdates, EVER_MS)], true, UNKNOWN, true),
    (&[(LosesReply, 1_000)], false, DONE, true),
    (&[(LosesReply, 3_000)], false, UNKNOWN, true),
    (&[(LosesReply, 9_000)], true, DONE, true),
    (&[(Swallows, 5_000)], true, DONE, true),
    (&[(Swallows, SETTLED_MS + 500)], true, UNKNOWN, false),
    (&[(LosesReply, 500), (Busy, 6_000)], true, DONE, true),
    (&[(LosesReply, 500), (Refuses, 6_000)], true, DONE, true),
    (&[(LosesReply, 500), (Leaderless, EVER_MS)], true, UNKNOWN, true),
    (&[(LosesReply, 500), (Refuses, EVER_MS)], true, UNKNOWN, true),
];

fn after(ms: u64) -> Instant {
    time::now() + Duration::from_millis(ms)
}

fn name<T>(result: &Result<T, Error>) -> String {
    if matches!(result, Err(Error::Unknown(_))) { UNKNOWN.to_owned() } else { kind(result) }
}

struct Caller {
    host: MemoryGroups,
    client: Client,
    bucket: BucketRef,
}

pub(super) async fn run(draw: &mut Draw) -> Verdict {
    let host = MemoryGroups::new();
    let caller = Caller { client: host.client(1), host, bucket: BucketRef { id: BucketId(1), partitions: [GROUP].into() } };
    must("opening a bucket", caller.client.open_bucket(&caller.bucket, 1, soon()).await)?;
    must("enabling versioning", caller.client.set_versioning(&caller.bucket, 1, Versioning::Enabled, soon()).await)?;
    for case in CASES {
        caller.outcome(case, draw.below(3)).await?;
    }
    // The reply to a large Complete is not kept, but a second Complete tells it. If that one fails, it says nothing about the first.
    caller.outcome((&[(LosesReply, SETTLED_MS + 500)], true, DONE, true), 2).await?;
    caller.outcome((&[(LosesReply, 500), (Refuses, EVER_MS)], true, UNKNOWN, true), 2).await?;
    caller.one_partition_fails(draw).await?;
    caller.one_command_hangs(draw.one(&[5, 5, 5, 1100])).await?;
    caller.older_release(draw.one(&[1, 2])).await?;
    if draw.chance(0.25) {
        caller.shares_a_page(draw.one(&[90, 150, 240]), draw.one(&[2, 3])).await?;
    }
    caller.unsound().await?;
    caller.goes_back().await?;
    caller.host.verdict()
}

impl Caller {
    fn fail(&self, group: GroupId, faults: &[(Fault, u64)]) {
        self.host.with(group, |replica| replica.faults = faults.iter().map(|(fault, ms)| (*fault, after(*ms))).collect());
    }

    async fn put(&self, client: &Client, wait: Wait) -> String {
        name(&client.put(&self.bucket, "key", record(), Default::default(), wait).await.result)
    }

    async fn begin(&self, client: &Client, bucket: &BucketRef) -> Result<UploadId, String> {
        must("a new upload", client.create_upload(bucket, "key", Headers::default(), Vec::new(), None, 5, soon()).await)
    }

    /// A write, a deletion or a Complete, by its `number`.
    async fn outcome(&self, (faults, asks, expected, is_applied): Case, number: usize) -> Verdict {
        let (client, bucket, Record { etag, body, .. }) = (&self.client, &self.bucket, record());
        let upload = self.begin(client, bucket).await?;
        let part = Part { number: 1, bytes: 1, etag: etag.clone(), checksum: None, modified_ms: 0, body, extra: Extra::default() };
        must("a part", client.put_part(bucket, "key", upload, part, soon()).await)?;
        let completion = Completion { parts: vec![NamedPart { number: 1, etag, checksum: None }], ..Completion::default() };
        let before = self.host.revision(GROUP);
        self.fail(GROUP, faults);
        let wait = Wait { deadline: after(DEADLINE_MS), settled: after(if asks { SETTLED_MS } else { DEADLINE_MS }) };
        let got = match number {
            0 => self.put(client, wait).await,
            1 => name(&client.delete(bucket, "key", Deletion::default(), wait).await.result),
            _ => name(&client.complete_upload(bucket, "key", upload, completion, wait).await.result),
        };
        self.fail(GROUP, &[]);
        let what = format!("{} under {faults:?}", ["a write", "a deletion", "a Complete"][number]);
        let slack = Duration::from_millis(if number == 2 && asks { 4_500 } else { 500 });
        demand(time::now() <= wait.settled + slack, || format!("{what} outlasts its time"))?;
        same(
            &format!("{what}, and how often it is applied"),
            (got.as_str(), self.host.revision(GROUP).0 - before.0),
            (expected, u64::from(is_applied)),
        )
    }

    /// Nothing about a whole bucket succeeds without one of its partitions, except that any other can show it not to be empty.
    async fn one_partition_fails(&self, draw: &mut Draw) -> Verdict {
        let (client, bucket) = (&self.client, &BucketRef { id: BucketId(2), partitions: GROUPS.into() });
        must("opening a bucket", client.open_bucket(bucket, 1, soon()).await)?;
        let home = (protocol::key_hash(bucket.id, "key") % 3) as usize;
        let (failing, is_empty) = (GROUPS[(home + draw.one(&[1, 2])) % 3], draw.chance(0.5));
        if !is_empty {
            self.begin(client, bucket).await?;
        }
        let (fault, of_reads, of_commands) =
            draw.one(&[(Busy, "Busy", "Busy"), (Leaderless, "Unavailable", "Unavailable"), (Garbles, "Unavailable", UNKNOWN)]);
        self.fail(failing, &[(fault, EVER_MS)]);
        let reads = [
            name(&client.list(bucket, ListQuery { max: 9, ..Default::default() }, after(300)).await),
            name(&client.list_versions(bucket, metadata::VersionQuery { max: 9, ..Default::default() }, after(300)).await),
            name(&client.list_uploads(bucket, metadata::UploadQuery { max: 9, ..Default::default() }, after(300)).await),
            name(&client.usage(failing, bucket.id, after(300)).await),
            name(&Partitions::new(&client.walks(), &[failing].into()).references(&[], Duration::from_millis(300)).await),
        ];
        same(&format!("reads under {fault:?}"), reads.each_ref().map(String::as_str), [of_reads; 5])?;
        let commands = [
            name(&client.open_bucket(bucket, 2, after(300)).await),
            name(&client.set_versioning(bucket, 2, Versioning::Enabled, after(300)).await),
            name(&client.set_lifecycle(bucket, 2, &Lifecycle::default(), after(300)).await),
            name(&client.set_protection(bucket, 2, Protection::default(), after(300)).await),
            name(&client.set_event_rules(bucket, 2, &event_rules(0), after(300)).await),
            name(&client.walks().raise_floor(failing, WriterId(9), 1, after(300)).await),
        ];
        same(&format!("commands under {fault:?}"), commands.each_ref().map(String::as_str), [of_commands; 6])?;
        let closed = client.close_bucket(bucket, 3, after(300)).await;
        demand(if is_empty { closed.is_err() } else { closed == Ok(false) }, || format!("a close under {fault:?} gives {closed:?}"))?;
        let ended = [client.discard_uploads(bucket, 3, after(300)).await, client.remove_bucket(bucket, 3, after(300)).await];
        self.fail(failing, &[]);
        demand(ended.iter().all(Result::is_err), || format!("a discard and a removal under {fault:?} give {ended:?}"))
    }

    /// The group must keep the reply of a command that is under way, and at most 1024 behind it. Afterwards it may forget them.
    async fn one_command_hangs(&self, others: usize) -> Verdict {
        let (client, before) = (&self.host.client(2), self.host.revision(GROUP));
        let kept = || self.host.with(GROUP, |replica| replica.replies.len());
        let kept_before = kept();
        self.fail(GROUP, &[(LosesReply, EVER_MS)]);
        let mut hanging = Box::pin(self.put(client, soon().into()));
        demand(time::timeout(Duration::from_millis(5), &mut hanging).await.is_err(), || "a command ends without its reply".to_owned())?;
        self.fail(GROUP, &[]);
        let mut done = 0;
        for nth in 0..others {
            let got = self.put(client, soon().into()).await;
            demand(got == DONE || (got == "Busy" && nth >= 900), || format!("command {nth} behind one that hangs gets {got}"))?;
            done += u64::from(got == DONE);
        }
        demand(done < 1024, || format!("{done} commands overtake one that hangs"))?;
        same("a command that hung", hanging.await.as_str(), DONE)?;
        same("the command after it", self.put(client, soon().into()).await.as_str(), DONE)?;
        same(
            "commands that were applied, and replies that are kept",
            (self.host.revision(GROUP).0 - before.0, kept() - kept_before),
            (done + 2, 1),
        )?;
        let (first, second) = (self.host.client(3), self.host.client(4));
        let ids = [self.begin(&first, &self.bucket).await?, self.begin(&second, &self.bucket).await?];
        demand(ids[0] != ids[1], || "two writers give out the same upload id".to_owned())
    }

    /// What version 3 of the commands adds is refused below it. The client waits a few seconds for the group to raise its version.
    async fn older_release(&self, version: u32) -> Verdict {
        let (client, bucket) = (&self.client, &self.bucket);
        let with_terms = client.with(Terms { bypass: true, ..Terms::default() });
        let set_version = |version| self.host.with(GROUP, |replica| replica.partition.rows.set_version(version));
        set_version(version);
        let latest = after(15_000);
        let answers = [
            self.put(&with_terms, soon().into()).await,
            name(&client.set_protection(bucket, 1, Protection::default(), after(1_000)).await),
            name(&client.set_event_rules(bucket, 1, &event_rules(1), after(1_000)).await),
            name(&client.set_acl(bucket, "key", None, Default::default(), after(1_000)).await.result),
            name(&client.set_lock(bucket, "key", None, LockChange::Hold(true), after(1_000)).await.result),
            name(&client.remove_events(GROUP, "target", self.host.revision(GROUP), after(1_000)).await),
        ];
        same(&format!("newer commands at version {version}"), answers.each_ref().map(String::as_str), ["OlderRelease"; 6])?;
        demand(time::now() < latest, || "commands wait long for a newer version".to_owned())?;
        same("new envelopes", name(&client.walks().rewrap(GROUP, Vec::new(), soon()).await).as_str(), "Malformed")?;
        let discarded = client.discard_uploads(bucket, 1, soon()).await;
        same("a discard in an open bucket", name(&discarded).as_str(), if version == 1 { "Malformed" } else { "StaleAttempt" })?;
        same("a plain write", self.put(&client.with(Terms::default()), soon().into()).await.as_str(), DONE)?;
        let raise = async {
            time::sleep(Duration::from_secs(3)).await;
            set_version(3);
        };
        same("a write while the version is raised", futures::join!(self.put(&with_terms, soon().into()), raise).0.as_str(), DONE)
    }

    /// Keys are spread by hash. So a page takes one round of queries, in which each partition reads little more than its share.
    async fn shares_a_page(&self, max: u32, partitions: usize) -> Verdict {
        let (client, bucket) = (&self.client, &BucketRef { id: BucketId(3), partitions: GROUPS[..partitions].to_vec().into() });
        must("opening a bucket", client.open_bucket(bucket, 1, soon()).await)?;
        for nth in 0..3 * max {
            must("a write", client.put(bucket, &nth.to_string(), record(), Default::default(), soon()).await.result)?;
        }
        let queries = || GROUPS.into_iter().map(|group| self.host.with(group, |replica| replica.queries)).sum::<usize>();
        let before = queries();
        let page = must("a page", client.list(bucket, ListQuery { max, ..Default::default() }, soon()).await)?;
        same("the lines of a page, and its queries", (page.entries.len(), queries() - before), (max as usize, partitions))?;
        demand((max..max * 19 / 10).contains(&page.read), || format!("{partitions} partitions read {} rows for {max} lines", page.read))
    }

    async fn unsound(&self) -> Verdict {
        let (client, nowhere) = (&self.client, &BucketRef { id: BucketId(1), partitions: Default::default() });
        let large = Record { bytes: 2 << 20, body: Body::Inline(run::Bytes(vec![0; 2 << 20].into())), ..record() };
        let answers = [
            name(&client.put(&self.bucket, "key", large, Default::default(), soon()).await.result),
            name(&client.get(nowhere, "key", soon()).await),
            name(&client.list(nowhere, ListQuery { max: 1, ..Default::default() }, soon()).await),
            name(&client.close_bucket(nowhere, 1, soon()).await),
        ];
        same("too large a command, and a bucket without partitions", answers.each_ref().map(String::as_str), ["Malformed"; 4])
    }

    /// A partition that has forgotten commands, or was recovered, is not trusted again: what it does not name may be alive.
    async fn goes_back(&self) -> Verdict {
        let (walks, backup) = (self.client.walks(), self.host.with(GROUP, |replica| replica.partition.rows.clone()));
        for (writes, is_restored, is_trusted) in [(0, false, true), (1, false, true), (0, false, true), (0, true, false), (3, false, false)]
        {
            if is_restored {
                self.host.with(GROUP, |replica| replica.partition.rows = backup.clone());
            }
            for _ in 0..writes {
                same("a write", self.put(&self.client, soon().into()).await.as_str(), DONE)?;
            }
            for group in GROUPS {
                must("a question", Partitions::new(&walks, &[group].into()).references(&[], Duration::from_secs(60)).await)?;
            }
            same("which partitions are as founded", GROUPS.map(|group| walks.is_as_founded(group)), [is_trusted, true, true])?;
        }
        let recovered = self.host.groups.known(GROUPS[1]).ok().and_then(|members| members.recovered(NodeId(1), DriveId(1), 0, 0));
        self.host.groups.learn(GROUPS[1], &recovered.expect("its numbers are small"));
        same(
            "whether a recovered and an unknown partition are as founded",
            [GROUPS[1], GroupId(9)].map(|group| walks.is_as_founded(group)),
            [false; 2],
        )
    }
}
