//! Splits of rows in memory: a lineage whose partitions are reached as a client reaches them.

mod golden;
mod listings;
mod losses;
mod model;
mod races;
mod restores;
mod routing;

use super::*;
use crate::format::command_versions::VERSION_6;
use crate::format::commands::encode_named;
use crate::format::envelope::{self, ReplyHead, RequestHead};
use crate::format::extra::Naming;
use crate::machine::split::median::MedianSearch;
use crate::machine::split::{Child, FreezeStamp, Median, SplitCommand, SplitOutcome, SplitQuery, SplitState, convert};
use crate::{Position, Range, Terms};
use protocol::{DriveId, GroupId, NodeId, ReplicaId};

/// The reply of a partition that served a request, or its refusal.
type Answer<T> = Result<Result<T, Error>, ReplyHead>;

fn child(group: u64) -> Child {
    Child::new(GroupId(group), vec![consensus::ReplicaPlace { replica: ReplicaId(1), node: NodeId(1), drive: DriveId(1) }])
}

fn at(key: &str) -> Position {
    Position::new(BUCKET, key)
}

fn putting(bucket: BucketId, key: &str, body: Body) -> Command {
    Command::Put { bucket, key: key.into(), record: record("e", body), conditions: Preconditions::default() }
}

fn freezing(group: u64, median: Median) -> SplitCommand {
    SplitCommand::Freeze { child: child(group), median: Box::new(median), recovery_number: 0 }
}

fn opened(reply: &[u8]) -> Result<&[u8], ReplyHead> {
    match envelope::open::<ReplyHead>(reply).unwrap() {
        (None | Some(ReplyHead::Served(_)), content) => Ok(content),
        (Some(refusal), _) => Err(refusal),
    }
}

fn decoded<T: DeserializeOwned>(reply: &[u8]) -> Answer<T> {
    Ok(crate::format::prefixed::decode::<Vec<crate::Extra>, Reply<T>>(opened(reply)?).unwrap().1.result)
}

impl Machine {
    fn state(&self) -> SplitState {
        self.ask::<(SplitState, u64)>(&Query::Split(SplitQuery::State)).unwrap().0
    }

    fn range(&self) -> Range {
        self.state().ownership.range
    }

    fn step<T: DeserializeOwned>(&mut self, command: SplitCommand) -> Result<T, Error> {
        self.apply(&Command::Split(command))
    }

    /// `request` as a client sends it that knows whether the partition has split.
    fn addressed(&self, position: Option<Position>, request: Vec<u8>) -> Vec<u8> {
        if self.range() == Range::WHOLE { request } else { envelope::wrap(&RequestHead { position }, &request) }
    }

    /// As a gateway of level 8 sends it. A refusal must not write.
    fn tell_raw(&mut self, terms: &Terms, command: &Command) -> Vec<u8> {
        let naming = Naming { is_keyed: self.rows.rows_mut().version() >= VERSION_6, foreign_id: None };
        let (request, before) = (self.addressed(None, encode_named(terms, &naming, command)), self.rows.state_hash());
        let reply = Partition.apply(&mut self.rows.rows_mut(), &request);
        assert!(opened(&reply).is_ok() || before == self.rows.state_hash(), "a refused command wrote a row: {command:?}");
        reply
    }

    fn tell<T: DeserializeOwned>(&mut self, command: &Command) -> Answer<T> {
        decoded(&self.tell_raw(&Terms::default(), command))
    }

    fn query_at<T: DeserializeOwned>(&self, position: Option<Position>, query: &Query) -> Answer<T> {
        decoded(&Partition.query(&self.rows.rows(), &self.addressed(position, wire::encode(query))))
    }

    fn query<T: DeserializeOwned>(&self, query: &Query) -> T {
        self.query_at(None, query).unwrap().unwrap()
    }

    fn median(&self) -> Option<Median> {
        let mut search = MedianSearch::new();
        while !search.take(self.ask(&Query::Split(SplitQuery::Measure(Box::new(search.cursor.clone())))).unwrap()) {}
        search.median()
    }

    /// Freeze, and convert a copy. Returns the inactive child and the hash.
    fn fork(&mut self, group: u64, median: Median) -> (Machine, u64) {
        let FreezeStamp { hash, .. } = self.step(freezing(group, median)).unwrap();
        let mut copy = self.clone();
        let version = Partition.convert(&mut copy.rows.rows_mut(), GroupId(group), hash).unwrap();
        assert!(Partition.is_inactive(&copy.rows.rows_mut()) && !Partition.is_inactive(&self.rows.rows_mut()));
        copy.rows.set_version(version);
        (copy, hash)
    }

    /// A whole split, without pruning. Returns the child.
    fn split(&mut self, group: u64, median: Median) -> Machine {
        let (mut child, hash) = self.fork(group, median);
        assert_eq!(self.step(SplitCommand::HandOver { child: GroupId(group), hash }), Ok(SplitOutcome::HandedOver));
        child.step::<()>(SplitCommand::Activate { hash }).unwrap();
        assert!(!Partition.is_inactive(&child.rows.rows_mut()), "a host would remove its files");
        child
    }

    fn split_at(&mut self, key: &str) -> Machine {
        self.split(2, Median::uncounted(at(key)))
    }

    fn prune(&mut self) {
        while !self.step::<bool>(SplitCommand::Prune { range: self.range() }).unwrap() {}
    }

    fn all_rows(&self) -> Vec<(Vec<u8>, Vec<u8>)> {
        let mut all = Vec::new();
        self.rows.rows().scan(&[], &[u8::MAX], &mut |key, value| {
            all.push((key.to_vec(), value.to_vec()));
            true
        });
        all
    }
}

/// The partitions of one lineage, in the order of their ranges.
#[derive(Clone)]
struct Lineage(Vec<Machine>);

impl Lineage {
    fn owner(&self, position: &Position) -> usize {
        self.0.iter().position(|machine| machine.range().contains(position.bucket, &position.key)).unwrap()
    }

    /// Split the owner of `median.at`, unless that is a border already.
    fn split(&mut self, median: Median) {
        let (index, group) = (self.owner(&median.at), self.0.len() as u64 + 1);
        if self.0[index].range().split_at(&median.at).is_some() {
            self.0[index].prune();
            let child = self.0[index].split(group, median);
            self.0.insert(index + 1, child);
        }
    }
}
