//! Reads the metrics of all nodes during a run. They give the lanes of the report, and tell the nemesis which node leads.

use crate::cluster::Cluster;
use jepsen_like::plan::zone_name;
use jepsen_like::timeline::{Kind, Timeline};
use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

/// Between two looks at the processes, and between two requests to one node.
const LOOK: Duration = Duration::from_millis(100);
const ASK: Duration = Duration::from_millis(500);
/// Longest wait for a connection, and for each read.
const PATIENCE: Duration = Duration::from_secs(2);
const PAGE_BYTES_MAX: u64 = 4 << 20;

/// What a node last said of itself.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Sight {
    /// The term of each group that it has a replica of.
    terms: BTreeMap<u64, u64>,
    leads: BTreeSet<u64>,
    /// The drives in use, by index.
    pub open: BTreeSet<usize>,
    /// Some replica is stopped or damaged.
    pub in_trouble: bool,
}

pub(crate) struct Watch<'a> {
    cluster: &'a Cluster,
    sights: Mutex<BTreeMap<usize, Sight>>,
    over: AtomicBool,
}

/// Watch `cluster` while `work` runs. The timeline's times count from `start`.
pub(crate) fn during<T>(cluster: &Cluster, start: Instant, work: impl FnOnce(&Watch) -> T) -> (T, Timeline) {
    /// Also if `work` panics: the scope would wait for ever.
    struct Ends<'a>(&'a AtomicBool);
    impl Drop for Ends<'_> {
        fn drop(&mut self) {
            self.0.store(true, Ordering::Relaxed);
        }
    }
    let watch = &Watch { cluster, sights: Mutex::default(), over: AtomicBool::new(false) };
    let mut timeline = Timeline::default();
    let output = thread::scope(|scope| {
        let _ends = Ends(&watch.over);
        for node in cluster.nodes() {
            scope.spawn(move || watch.every(ASK, || watch.ask(node)));
        }
        scope.spawn(|| watch.every(LOOK, || watch.look(&mut timeline, start.elapsed().as_micros() as u64)));
        work(watch)
    });
    (output, timeline)
}

impl Watch<'_> {
    /// `None` if the node is down, paused or silent.
    pub(crate) fn sight(&self, node: usize) -> Option<Sight> {
        let runs = self.cluster.is_running(node) && !self.cluster.is_paused(node);
        self.sights().get(&node).filter(|_| runs).cloned()
    }

    /// Each known group, with the highest term in which a node claims to lead it, and that node.
    pub(crate) fn leaders(&self) -> BTreeMap<u64, Option<(u64, usize)>> {
        let mut leaders = BTreeMap::from_iter((0..=u64::from(self.cluster.setup.knobs.partitions)).map(|group| (group, None)));
        for (node, sight) in self.cluster.nodes().filter_map(|node| Some((node, self.sight(node)?))) {
            for (group, term) in sight.terms.iter().filter(|(group, _)| sight.leads.contains(group)) {
                let leader = leaders.entry(*group).or_default();
                *leader = Some((*term, node)).max(*leader);
            }
        }
        leaders
    }

    fn sights(&self) -> MutexGuard<'_, BTreeMap<usize, Sight>> {
        self.sights.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn every(&self, pause: Duration, mut step: impl FnMut()) {
        while !self.over.load(Ordering::Relaxed) {
            step();
            thread::sleep(pause);
        }
    }

    fn ask(&self, node: usize) {
        let is_gateway = self.cluster.members().get(&node).is_some_and(|member| member.drives.is_empty());
        match fetch(self.cluster.metrics_address(node)).ok().and_then(|page| parse(&page).or(is_gateway.then(Sight::default))) {
            Some(sight) => self.sights().insert(node, sight),
            None => self.sights().remove(&node),
        };
    }

    fn look(&self, timeline: &mut Timeline, us: u64) {
        let shape = &self.cluster.setup.shape;
        timeline.until_us = us;
        for node in self.cluster.nodes() {
            let (name, sight) = (format!("node-{}", node + 1), self.sight(node));
            let state = match sight {
                Some(_) => "up",
                None if self.cluster.is_paused(node) => "paused",
                None if self.cluster.is_running(node) => "silent",
                None => "down",
            };
            timeline.note(us, Kind::Node, &name, &zone_name(shape.zone_of(node)), state.to_owned());
            for place in shape.drives_of(node) {
                let state = sight.as_ref().map_or(state, |sight| if sight.open.contains(&place.drive) { "open" } else { "closed" });
                timeline.note(us, Kind::Drive, &place.to_string(), &name, state.to_owned());
            }
        }
        for (group, leader) in self.leaders() {
            let state = leader.map_or_else(|| "no leader".to_owned(), |(term, node)| format!("node-{} term {term}", node + 1));
            let name = if group == protocol::ROOT.0 { "root group".to_owned() } else { format!("group {group}") };
            timeline.note(us, Kind::Group, &name, "", state);
        }
    }
}

fn fetch(address: SocketAddr) -> io::Result<String> {
    let mut stream = TcpStream::connect_timeout(&address, PATIENCE)?;
    stream.set_read_timeout(Some(PATIENCE))?;
    stream.write_all(b"GET /metrics HTTP/1.0\r\n\r\n")?;
    io::read_to_string(stream.take(PAGE_BYTES_MAX))
}

/// `None` if the page tells of no drive yet.
fn parse(page: &str) -> Option<Sight> {
    let mut sight = Sight::default();
    for (series, value) in page.lines().filter_map(|line| line.strip_prefix("keepstone_")?.rsplit_once(' ')) {
        let value = value.parse::<f64>().unwrap_or_default() as u64;
        let (name, labels) = series.split_once('{').unwrap_or((series, ""));
        // The number in which the last label ends: a group, or the N of the folder `drive-N`.
        let number = labels.trim_end_matches("\"}").rsplit(|c: char| !c.is_ascii_digit()).next().and_then(|digits| digits.parse().ok());
        match (name, number) {
            ("raft_term", Some(group)) => _ = sight.terms.insert(group, value),
            ("raft_leads", Some(group)) if value > 0 => _ = sight.leads.insert(group),
            ("drive_open", Some(folder @ 1..)) if value > 0 => _ = sight.open.insert(folder as usize - 1),
            ("raft_replicas_in_trouble", _) => sight.in_trouble = value > 0,
            _ => {}
        }
    }
    page.contains("keepstone_drive_open{").then_some(sight)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn leaders_and_open_drives_are_read_from_metrics() {
        let page = r#"# TYPE keepstone_raft_term gauge
keepstone_raft_term{group="0"} 7.0
keepstone_raft_leads{group="0"} 0
keepstone_raft_leads{group="12"} 1
keepstone_drive_open{drive="65536",folder="/node-1/drive-1"} 0
keepstone_drive_open{drive="65537",folder="/node-1/drive-2"} 1
keepstone_raft_replicas_in_trouble 2"#;
        assert_eq!(parse(page), Some(Sight { terms: [(0, 7)].into(), leads: [12].into(), open: [1].into(), in_trouble: true }));
        assert_eq!(parse("HTTP/1.0 503 Service Unavailable"), None);
    }
}
