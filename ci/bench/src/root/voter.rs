//! A founder: this program again, with real Raft replicas and the real placement service. It ends when its standard input does.

use std::io::Write;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::time::Duration;

use consensus::{Host, HostDrive, HostMemory, Rows, RowsMut, StateMachine};
use control::{Changes, Root};
use node_local::raft_groups;
use placement::{RebuildDelays, Service, ServiceOptions};
use protocol::{ROOT, wire};

use super::made_up_node::MadeUpNode;
use super::shape::ClusterShape;
use super::{Outcome, require};

/// The first argument of such a process.
pub(crate) const FLAG: &str = "--root-voter";
/// Begins a command that holds a [`RowPage`]. No command of the product begins so.
pub(crate) const LOAD: &[u8] = b"\xffload";
const DELAYS: RebuildDelays = RebuildDelays { drive: Duration::ZERO, zone: Duration::from_hours(1) };

/// Keys and values.
pub(crate) type RowPage = Vec<(Vec<u8>, Vec<u8>)>;

/// Killed when dropped.
pub(crate) struct VoterProcess(Child);

impl VoterProcess {
    /// Starts its replicas, but not its placement service, which would bootstrap the empty group.
    pub(crate) fn spawn(shape: &ClusterShape, number: u64, folder: &Path) -> Outcome<VoterProcess> {
        let mut command = Command::new(std::env::current_exe()?);
        command.arg(FLAG).args([number.to_string(), shape.nodes.to_string(), shape.ip.to_string()]).arg(folder);
        let mut voter = VoterProcess(command.stdin(Stdio::piped()).spawn()?);
        voter.tell(&shape.secret)?;
        Ok(voter)
    }

    pub(crate) fn start_service(&mut self) -> Outcome<()> {
        self.tell("start")
    }

    pub(crate) fn id(&self) -> u32 {
        self.0.id()
    }

    fn tell(&mut self, line: &str) -> Outcome<()> {
        Ok(writeln!(self.0.stdin.as_mut().expect("it is piped"), "{line}")?)
    }
}

impl Drop for VoterProcess {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// The process itself. It blocks its caller's thread, on which no task runs.
pub(crate) async fn serve(arguments: &[String]) -> Outcome<()> {
    let [number, nodes, ip, folder] = arguments else { return Err(format!("{FLAG} is for the benchmark's own use").into()) };
    let next_line = || std::io::stdin().lines().next().and_then(Result::ok).ok_or("the benchmark has ended");
    let shape = ClusterShape { nodes: nodes.parse()?, ip: ip.parse()?, secret: next_line()? };
    let (own, founding, changes) = (shape.node(number.parse()?), shape.founding(), Changes::default());
    let mut drives = Vec::new();
    for drive in &own.drives {
        let path = Path::new(folder).join(drive.id.0.to_string());
        std::fs::create_dir_all(&path)?;
        drives.push(HostDrive { drive: drive.id, disk: runtime::disk::open_folder(&path)?, bootstrap: consensus::Bootstrap::First });
    }
    let root: Arc<dyn StateMachine> = Arc::new(LoadableRoot(changes.fed_by(Arc::new(Root))));
    let machine = move |group| if group == ROOT { root.clone() } else { raft_groups::machine(group) };
    let rpc = shape.rpc(&own);
    let (host, failed) =
        Host::open(consensus::Settings::default(), rpc.clone(), drives, raft_groups::groups(&founding), HostMemory::default(), machine)
            .await;
    require(failed.is_empty(), format!("{failed:?}"))?;
    let host = Arc::new(host);
    let slots = own.drives.iter().map(|drive| (drive.id, Vec::new())).collect();
    let mut node = MadeUpNode::listen(rpc.clone(), host.client(), Arc::downgrade(&host), slots).await?;
    next_line()?;
    let _service = Service::start(rpc, host, founding, changes, ServiceOptions::new(DELAYS));
    node.start();
    let _ = next_line();
    Ok(())
}

/// The root state machine, which also stores prepared rows.
struct LoadableRoot(Arc<dyn StateMachine>);

impl StateMachine for LoadableRoot {
    fn version(&self) -> u32 {
        self.0.version()
    }

    fn apply(&self, rows: &mut RowsMut<'_>, command: &[u8]) -> Vec<u8> {
        let Some(page) = command.strip_prefix(LOAD) else { return self.0.apply(rows, command) };
        wire::decode::<RowPage>(page).expect("this program encoded it").iter().for_each(|(key, value)| rows.put(key, value));
        Vec::new()
    }

    fn after_recovery(&self, rows: &mut RowsMut<'_>) {
        self.0.after_recovery(rows);
    }

    fn query(&self, rows: &Rows<'_>, query: &[u8]) -> Vec<u8> {
        self.0.query(rows, query)
    }
}
