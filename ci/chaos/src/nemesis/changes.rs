//! Makes a scenario's changes with the real commands, beside its faults. A command that fails is repeated.

use super::Nemesis;
use crate::cluster::files::{METRICS_PORT, NODE_FILE, RPC_PORT, S3_PORT, drive_name};
use crate::cluster::{Cluster, ProcessOutput};
use crate::drives::Image;
use crate::error::Result;
use crate::network::End;
use crate::wait;
use jepsen_like::deadline::ProgressDeadline;
use jepsen_like::plan::{DriveAddress, zone_name};
use jepsen_like::scenario::{ChangeKind, Hardware, Scenario};
use jepsen_like::violation::Violation;
use runtime::time::now;
use serde_json::Value;
use std::cell::RefCell;
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

/// The time for one change, over all attempts. A removal gets more while its drain makes progress.
const ENDS_WITHIN: Duration = Duration::from_mins(8);
/// A command is killed after this time, and the next attempt follows after the pause.
const COMMAND_MAX: Duration = Duration::from_secs(60);
const PAUSE: Duration = Duration::from_secs(1);

/// One change that is being made.
struct Administrator<'a> {
    nemesis: &'a Nemesis<'a>,
    cluster: &'a Cluster,
    scenario: &'a Scenario,
    deadline: RefCell<ProgressDeadline>,
}

/// Returns when all changes are made. The first that fails is a violation, and the last.
pub(super) fn make(nemesis: &Nemesis, scenario: &Scenario) {
    let cluster = nemesis.cluster;
    for (change, number) in scenario.changes.iter().zip(1..) {
        wait::for_moment(nemesis.start + change.at);
        let mark = |stage| cluster.mark_logs(&format!("at {:.3} s: `{}` {stage}", nemesis.start.elapsed().as_secs_f64(), change.text));
        mark("begins");
        let deadline = RefCell::new(ProgressDeadline::new(now() + ENDS_WITHIN));
        let administrator = Administrator { nemesis, cluster, scenario, deadline };
        if let Err(why) = administrator.make(change.kind, number) {
            return nemesis.log().violations.push(Violation::new("change-ends", format!("`{}`: {why}", change.text)));
        }
        mark("is done");
    }
}

impl Administrator<'_> {
    fn make(&self, kind: ChangeKind, number: u16) -> Result<()> {
        let anywhere = |line: String| self.command(|_| true, &line).map(drop);
        match kind {
            ChangeKind::Join { machines, as_gateway } => self.join(machines, as_gateway),
            ChangeKind::AddDrive { node, drive } => self.add(DriveAddress { node, drive }),
            ChangeKind::Drain { hardware, cancel } => {
                anywhere(self.line("drain", hardware)? + if cancel { " --cancel" } else { " --no-wait" })
            }
            ChangeKind::Remove(hardware) => self.remove(hardware),
            ChangeKind::SetZone { node, zone } => {
                anywhere(format!("{} --zone {}", self.line("set", Hardware::Node(node))?, zone_name(zone)))
            }
            ChangeKind::SetAddress { node } => self.set_address(node, RPC_PORT + number),
            ChangeKind::SetClass { scheme, survives } => {
                let risk = if matches!(survives, "drive" | "nothing") { " --best-effort" } else { "" };
                anywhere(format!("class set STANDARD --scheme {scheme} --survives {survives} --weaken --no-wait{risk}"))
            }
            ChangeKind::PauseBalance(paused) => anywhere(format!("balance {}", if paused { "pause" } else { "resume" })),
        }
    }

    /// A node that learns its new address only after it listens exits, and is started again.
    fn set_address(&self, node: usize, port: u16) -> Result<()> {
        let (address, own_ends) = (SocketAddr::from((End::Node(node).address(), port)), self.cluster.own_ends(node).len());
        let line = format!("{} --address {address}", self.line("set", Hardware::Node(node))?);
        self.nemesis.holds.killed(&[node], || self.command(|_| true, &line).map(drop))?;
        while let Err(error) = TcpStream::connect_timeout(&address, PAUSE) {
            self.pause(format!("it does not listen on {address}: {error}"))?;
        }
        self.cluster.forget_exits(node, own_ends);
        Ok(())
    }

    fn join(&self, machines: Hardware, as_gateway: bool) -> Result<()> {
        let (cluster, nodes) = (self.cluster, machines.nodes(&self.scenario.cluster));
        let drives = |node: usize| 0..if as_gateway { 0 } else { self.scenario.roster.first_drives[node] };
        // With no use to spare, a repeated join that took a second id would fail.
        let zone = zone_name(cluster.setup.shape.zone_of(nodes.start));
        let invitation = self.command(|_| true, &format!("node invite --zone {zone} --uses {}", nodes.len()))?;
        for node in nodes.clone() {
            std::fs::write(cluster.folder(node).join("invitation"), invitation["token"].as_str().ok_or("no token was printed")?)?;
            let ip = End::Node(node).address();
            let mut line = format!("node join --no-serve --token-file invitation --address {ip}:{RPC_PORT}");
            line += &format!(" --listen {ip}:{S3_PORT} --metrics {ip}:{METRICS_PORT}");
            line.extend(self.scenario.cluster.rack_of(node).map(|rack| format!(" --rack {rack}")));
            line.extend(drives(node).map(|drive| format!(" {}", drive_name(drive))));
            cluster.enter(node, self.command_on(&[node], &line)?["node"].as_u64().ok_or("no node id was printed")?)?;
            self.nemesis.holds.revive(node)?;
        }
        for place in nodes.flat_map(|node| drives(node).map(move |drive| DriveAddress { node, drive })) {
            while self.nemesis.watch.sight(place.node).is_none_or(|sight| !sight.open.contains(&place.drive)) {
                self.pause(format!("{place} is not in use"))?;
            }
            // It only prints the id.
            self.add(place)?;
        }
        Ok(())
    }

    fn add(&self, DriveAddress { node, drive }: DriveAddress) -> Result<()> {
        let added = self.command_on(&[node], &format!("drive add {}", drive_name(drive)))?;
        let id = added["drive"]["id"].as_u64().ok_or("no drive id was printed")?;
        self.cluster.members().entry(node).and_modify(|member| _ = member.drives.insert(drive, id));
        Ok(())
    }

    fn remove(&self, hardware: Hardware) -> Result<()> {
        let (cluster, shape) = (self.cluster, &self.scenario.cluster);
        let leaving = if matches!(hardware, Hardware::Drive { .. }) { 0..0 } else { hardware.nodes(shape) };
        let own_ends: Vec<usize> = leaving.clone().map(|node| cluster.own_ends(node).len()).collect();
        let staying: Vec<usize> = cluster.members().keys().copied().filter(|node| !leaving.contains(node)).collect();
        let line = self.line("remove", hardware)?;
        let removed = self.repeat(&staying, &line, |node| self.note_remainder(node, &line))?;
        // A drive that was given up is never called safe, nor is its machine. All other drives of that machine must be.
        let given_up = self.nemesis.log().given_up.iter().filter(|place| leaving.contains(&place.node)).count();
        let not_safe = removed["drives"].as_array().into_iter().flatten().filter(|drive| drive["safe_to_wipe"] != true).count();
        if removed["safe_to_wipe"] != true && !(1..=given_up).contains(&not_safe) {
            return Err(format!("it is not called safe to wipe: {removed}").into());
        }
        for (node, drive) in hardware.drives(shape) {
            cluster.drive(DriveAddress { node, drive }).replace(Image::default());
            cluster.members().entry(node).and_modify(|member| _ = member.drives.remove(&drive));
        }
        leaving.zip(own_ends).try_for_each(|(node, own_ends)| cluster.leave(node, own_ends))
    }

    /// Asks on `node` what the removal in `line` still waits for, and tells the deadline. No answer is no progress.
    fn note_remainder(&self, node: usize, line: &str) -> Result<()> {
        let printed = self.run(node, &format!("{line} --dry-run"))?;
        let answer: Value = serde_json::from_str(&printed.output).unwrap_or_default();
        if let Some(left) = ["slots", "voters", "files"].iter().map(|key| answer["left"][key].as_u64()).sum::<Option<u64>>() {
            self.deadline.borrow_mut().note(left as usize, now());
        }
        Ok(())
    }

    /// The command that does `verb` to `hardware`.
    fn line(&self, verb: &str, hardware: Hardware) -> Result<String> {
        let line = match hardware {
            Hardware::Zone(zone) => Some(format!("zone {verb} {}", zone_name(zone))),
            Hardware::Node(node) => self.cluster.node_id(node).map(|id| format!("node {verb} {id}")),
            Hardware::Drive { node, drive } => self.cluster.drive_id(DriveAddress { node, drive }).map(|id| format!("drive {verb} {id}")),
        };
        Ok(line.ok_or("it is not in the cluster")?)
    }

    /// As [`Self::command_on`], on the members that `is_fit` selects.
    fn command(&self, is_fit: impl Fn(&usize) -> bool, line: &str) -> Result<Value> {
        let machines: Vec<usize> = self.cluster.members().keys().copied().filter(is_fit).collect();
        self.command_on(&machines, line)
    }

    /// Runs `line` on each of `machines` in turn until it succeeds, and returns its JSON.
    fn command_on(&self, machines: &[usize], line: &str) -> Result<Value> {
        self.repeat(machines, line, |_| Ok(()))
    }

    /// The same, and calls `after_failure` with the machine of each attempt that fails.
    fn repeat(&self, machines: &[usize], line: &str, after_failure: impl Fn(usize) -> Result<()>) -> Result<Value> {
        for node in machines.iter().cycle() {
            let printed = self.run(*node, line)?;
            if printed.succeeded {
                return Ok(serde_json::from_str(&printed.output).map_err(|error| format!("keepstone {line} printed no JSON: {error}"))?);
            }
            let why = format!("keepstone {line}: {}", printed.errors.replace('\n', "; "));
            self.cluster.mark_logs(&why);
            after_failure(*node)?;
            self.pause(why)?;
        }
        Err("no machine is left to run the command".into())
    }

    fn run(&self, node: usize, line: &str) -> Result<ProcessOutput> {
        let arguments: Vec<&str> = line.split(' ').chain(["--json", "--config", NODE_FILE]).collect();
        self.cluster.run(node, &arguments, COMMAND_MAX)
    }

    /// Waits before the next attempt, or fails with `why` if the time is over.
    fn pause(&self, why: String) -> Result<()> {
        let deadline = *self.deadline.borrow();
        if deadline.has_passed(now()) {
            return Err(format!("it does not end: {why}, and {deadline}").into());
        }
        std::thread::sleep(PAUSE);
        self.cluster.nodes().try_for_each(|node| self.nemesis.holds.revive(node))
    }
}
