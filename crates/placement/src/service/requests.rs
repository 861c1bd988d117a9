//! How the service answers heartbeats and requests, above all a writer's request for volumes.
//!
//! Always holds: every node accepts heartbeats, but only the root leader answers requests. It creates or reopens one volume at a time.

use super::following::VOUCH_EVERY;
use super::offering::VolumeOffer;
use super::{RootLeader, State};
use crate::soft_state::open_volumes::Decision;
use bytes::Bytes;
use control::commands::{Command, Reply, unexpected};
use control::messages::leader::{
    ASK, DIAL, FULL, HAND_OVER, HEARD, HEARTBEAT, HELD_LEVEL, KNOWN_LEVEL, LED, LeaderReply, LeaderRequest, PARTITION_REPORTS,
    PERMIT_LEVEL, Refusal,
};
use control::policy::scheme_choice::SchemeChoice;
use control::{Error, Health, Heartbeat};
use protocol::{ClassName, DriveId, NodeId, SlotPlace, Volume, wire};
use runtime::rpc::flow::STALL_MAX;
use runtime::rpc::{Reply as RpcReply, Request};
use runtime::time::{Instant, now, since, timeout_at};
use std::collections::BTreeSet;
use std::time::Duration;

/// The longest that a writer waits for a new volume when an open one would do.
const WIDEN: Duration = Duration::from_secs(1);
/// Longest reason of a report that is kept.
const REASON_BYTES_MAX: usize = 200;

impl RootLeader {
    pub(super) async fn serve(&self, request: Request) -> RpcReply {
        let answer = match request.method {
            HEARTBEAT => self.heartbeat(&request),
            KNOWN_LEVEL => Ok(LeaderReply::KnownLevel(self.level_gate.agreed_level())),
            HELD_LEVEL => Ok(LeaderReply::KnownLevel(self.level_gate.held_level())),
            PERMIT_LEVEL => match wire::decode(&request.meta) {
                Ok(level) => {
                    self.level_gate.permit(level);
                    Ok(LeaderReply::Done)
                }
                Err(error) => Err(Refusal::Failed(Error::Malformed(error.to_string()))),
            },
            HEARD => {
                let heard = &mut self.state().heard;
                heard.retain(|_, at| since(*at) < VOUCH_EVERY);
                Ok(LeaderReply::Heard(heard.keys().copied().collect()))
            }
            LED => {
                let leading = self.host.status().into_iter().filter(|one| one.leader == Some(one.replica));
                Ok(LeaderReply::Led(leading.map(|one| one.group).collect()))
            }
            HAND_OVER => match wire::decode(&request.meta) {
                Ok((group, to)) if self.host.transfer_leadership_to(group, to) => Ok(LeaderReply::Done),
                Ok(_) => Err(Refusal::NotLeader { hint: None }),
                Err(error) => Err(Refusal::Failed(Error::Malformed(error.to_string()))),
            },
            DIAL => match wire::decode(&request.meta) {
                Ok(nodes) => Ok(LeaderReply::Dialled(super::dialling::dial(&self.rpc, nodes).await)),
                Err(error) => Err(Refusal::Failed(Error::Malformed(error.to_string()))),
            },
            PARTITION_REPORTS => match wire::decode(&request.meta) {
                Ok(has_orders) => Ok(LeaderReply::PartitionReports(self.desk.show(has_orders))),
                Err(error) => Err(Refusal::Failed(Error::Malformed(error.to_string()))),
            },
            ASK => match wire::decode::<LeaderRequest>(&request.meta) {
                Ok(ask) => self.answer(ask, request.from, request.deadline).await,
                Err(error) => Err(Refusal::Failed(Error::Malformed(error.to_string()))),
            },
            other => Err(Refusal::Failed(Error::Malformed(format!("no method {:#06x}", other.0)))),
        };
        encoded(&answer)
    }

    /// Followers accept heartbeats too, so that the next leader knows of closed drives at once.
    fn heartbeat(&self, request: &Request) -> Result<LeaderReply, Refusal> {
        let heartbeat: Heartbeat = wire::decode(&request.meta).map_err(|error| Refusal::Failed(Error::Malformed(error.to_string())))?;
        if heartbeat.node != request.from {
            let why = format!("node {} sent a heartbeat as node {}", request.from, heartbeat.node);
            return Err(Refusal::Failed(Error::Refused(why)));
        }
        let mut state = self.state();
        let founded = state.founded.clone();
        let map = founded.as_ref().map_or(&self.configured.map, |founded| &founded.in_service);
        let node = heartbeat.node;
        if state.heard.insert(node, now()).is_none() {
            state.heard.retain(|_, at| since(*at) < VOUCH_EVERY);
        }
        let changed = state.liveness.heard(map, heartbeat);
        let State { liveness, volumes, .. } = &mut *state;
        if volumes.heard(node, |drive| liveness.is_full(node, drive)) || changed {
            self.wake.notify_one();
        }
        Ok(LeaderReply::Done)
    }

    async fn answer(&self, ask: LeaderRequest, from: NodeId, deadline: Instant) -> Result<LeaderReply, Refusal> {
        self.refuse_unless_leading()?;
        match ask {
            LeaderRequest::Volumes { avoid } => self.volumes(ClassName::Standard, &avoid, from, deadline).await.map(LeaderReply::Volumes),
            LeaderRequest::VolumesOf { class, avoid } => self.volumes(class, &avoid, from, deadline).await.map(LeaderReply::Volumes),
            LeaderRequest::VolumeInMargin(request) => self.volume_in_margin(request, from, deadline).await.map(LeaderReply::Volume),
            LeaderRequest::InlineInMargin { bytes } => self.admit_inline_in_margin(bytes, deadline).await.map(|()| LeaderReply::Done),
            LeaderRequest::InlineRate => self.inline_rate().map(LeaderReply::InlineRate),
            LeaderRequest::Movers { reports } => self.hear_of_movers(reports, deadline).await.map(LeaderReply::MoverPermit),
            LeaderRequest::Reencoding => self.reencoding(deadline).await.map(LeaderReply::Reencoding),
            LeaderRequest::Built { volume } => self.opened(Command::VolumeBuilt { volume }, deadline).await.map(LeaderReply::Volume),
            LeaderRequest::Reopened { volume, epoch } => {
                self.opened(Command::VolumeReopened { volume, epoch }, deadline).await.map(LeaderReply::Volume)
            }
            LeaderRequest::Room { drives } => self.hear_of_room(from, drives).map(|()| LeaderReply::Done),
            LeaderRequest::LastCopies { slots } => self.hear_of_last_copies(from, slots).map(|()| LeaderReply::Done),
            LeaderRequest::Waste { slots } => self.hear_of_waste(from, slots).map(|()| LeaderReply::Done),
            LeaderRequest::Rebuilds => self.state().rebuilds().map(LeaderReply::Works),
            LeaderRequest::UnconfirmedRecoveries => self.unconfirmed_recoveries(deadline).await.map(LeaderReply::UnconfirmedRecoveries),
            LeaderRequest::WriteOff { volume, epoch } => {
                self.state().healing.write_off(volume, epoch);
                Ok(LeaderReply::Done)
            }
            LeaderRequest::WrittenOff { volume } => Ok(LeaderReply::WrittenOff(self.state().healing.written_off.get(&volume).copied())),
            LeaderRequest::Waits => Ok(LeaderReply::Waits(self.state().healing.waits())),
            LeaderRequest::LastCopiesOf { volume } => Ok(LeaderReply::LastCopies(self.state().last_copies.of(volume))),
            LeaderRequest::Slot { volume, epoch, slot, reason } => self.prepare(deadline).await.map(|()| {
                let reason: String = reason.chars().take(REASON_BYTES_MAX).collect();
                if reason == FULL {
                    self.state().lacks_space(volume, epoch, slot);
                } else if self.state().slot_failed(volume, epoch, slot, &reason) {
                    self.wake.notify_one();
                }
                LeaderReply::Done
            }),
            LeaderRequest::Unreachable { node } => {
                runtime::probe!("placement: a gateway reported an unreachable node");
                self.state().liveness.reported(from, node);
                Ok(LeaderReply::Done)
            }
            LeaderRequest::Health => self.prepare(deadline).await.map(|()| LeaderReply::Health(self.health())),
            LeaderRequest::Works { node, damaged, reading_ms } => self.works_of(node, &damaged, reading_ms).map(LeaderReply::Works),
            LeaderRequest::Reading => self.reading_ms().map(LeaderReply::Reading),
            LeaderRequest::Reads(report) => {
                self.hear_of_reads(from, report);
                Ok(LeaderReply::Done)
            }
            LeaderRequest::GarbageHolds => self.garbage_holds(true).map(LeaderReply::GarbageHolds),
            LeaderRequest::Filled { volume, attempt } => self.filled(volume, attempt, deadline).await.map(|()| LeaderReply::Done),
            LeaderRequest::NotFilled { volume, attempt, refusal } => {
                self.not_filled(volume, attempt, &refusal, deadline).await.map(|()| LeaderReply::Done)
            }
            LeaderRequest::MajorityClock => {
                let clocks = self.voters_clocks().map(|clocks| clocks.into_iter().map(|(_, shown)| shown.unwrap_or(0)).collect());
                Ok(LeaderReply::MajorityClock(clocks.map_or(0, control::root::time::median)))
            }
            LeaderRequest::AgreedClock => Ok(LeaderReply::MajorityClock(self.agreed_clock_ms().unwrap_or(0))),
            LeaderRequest::Tally(request) => self.tally(&request, deadline).await.map(LeaderReply::Tally),
            LeaderRequest::Movement => self.movement(deadline).await.map(LeaderReply::Movement),
            LeaderRequest::Reachability => Ok(LeaderReply::Reachability(self.state().liveness.reachability(self.rpc.node()))),
            LeaderRequest::PartitionSizes { reports } => self.hear_of_partitions(from, reports, Vec::new(), deadline).await,
            LeaderRequest::PartitionLoads { reports, loads } => self.hear_of_partitions(from, reports, loads, deadline).await,
            LeaderRequest::LinkRate(claim) => Ok(LeaderReply::LinkRate(self.state().link_rates.grant(claim, now()))),
            LeaderRequest::PartitionStatuses => self.partition_statuses(deadline).await.map(LeaderReply::PartitionStatuses),
            LeaderRequest::RequestSplit { partition, last_child } => {
                self.request_split(partition, last_child, deadline).await.map(LeaderReply::PartitionStatus)
            }
            LeaderRequest::BeginSplit { parent, recovery_number, low } => {
                self.begin_split(parent, recovery_number, low, deadline).await.map(LeaderReply::Child)
            }
            LeaderRequest::TableOffered { recovery_number } => {
                self.hear_of_offer(from, recovery_number);
                Ok(LeaderReply::Done)
            }
            LeaderRequest::Silence { node } => Ok(LeaderReply::Silence(self.state().liveness.unheard(node))),
            LeaderRequest::LeftOn { drive } => Ok(LeaderReply::Left(self.state().healing.left_on(drive))),
            LeaderRequest::ReplaceDrive { drive, by_its_node } => {
                self.replace_drive(drive, by_its_node, deadline).await.map(LeaderReply::NewDrive)
            }
        }
        .map_err(Refusal::Failed)
    }

    /// Volumes for a writer at `from`: open ones, or one to build or reopen.
    async fn volumes(&self, class: ClassName, avoid: &[DriveId], from: NodeId, deadline: Instant) -> Result<Vec<Volume>, Error> {
        self.prepare(deadline).await?;
        let class = self.cluster()?.live.stored_as(class);
        let avoid: BTreeSet<DriveId> = avoid.iter().take(control::root::map::DRIVES_MAX).copied().collect();
        self.state().liveness.avoided(&avoid);
        let _turn = match self.offer(class, &avoid)? {
            Some(offer) => match offer.is_decision_due.then(|| self.entering.try_lock()) {
                Some(Ok(turn)) => turn,
                _ => return Ok(offer.volumes),
            },
            None => {
                if self.cluster()?.has_few_drives()
                    && let (Decision::Hand(volumes), _) = self.decide(class, &avoid, from)?
                {
                    return Ok(volumes);
                }
                timeout_at(deadline, self.entering.lock()).await.map_err(|_| Error::Busy)?
            }
        };
        // Another request may have created a volume while this one waited.
        if let Some(offer) = self.offer(class, &avoid)?.filter(|offer| !offer.is_decision_due) {
            return Ok(offer.volumes);
        }
        let (choice, slots, meanwhile) = match self.decide(class, &avoid, from)? {
            (Decision::Hand(volumes), _) => return Ok(volumes),
            (Decision::Create { choice, slots }, meanwhile) => (choice, slots, meanwhile),
        };
        let limit = if meanwhile.is_empty() { deadline } else { deadline.min(now() + WIDEN) };
        match self.reopen(class, choice, None, &avoid, from, limit).await {
            Ok(Some(volume)) => return Ok(vec![volume]),
            Ok(None) => {}
            Err(_) if !meanwhile.is_empty() => return Ok(meanwhile),
            Err(error) => return Err(error),
        }
        match self.create_volume(class, choice, slots, limit).await {
            Ok(volume) => Ok(vec![volume]),
            Err(_) if !meanwhile.is_empty() => Ok(meanwhile),
            Err(error) => Err(error),
        }
    }

    /// Enter a new volume, which its writer then builds. The caller holds `entering`.
    pub(super) async fn create_volume(
        &self,
        class: ClassName,
        choice: SchemeChoice,
        slots: Vec<SlotPlace>,
        limit: Instant,
    ) -> Result<Volume, Error> {
        let (scheme, at_risk) = (choice.scheme, choice.at_risk);
        let command = match class {
            ClassName::Standard => Command::CreateVolume { scheme, slots, at_risk },
            _ => Command::CreateClassVolume { class, scheme, slots, at_risk },
        };
        match self.propose(command, limit).await {
            Ok((revision, Reply::Volume(volume))) => {
                runtime::probe::never_twice("volume", &[volume.id.0]);
                tracing::info!(volume = %volume.id, %class, %scheme, at_risk, "created a volume");
                self.state().volumes.enter(revision, volume.clone(), class);
                Ok(volume)
            }
            Ok((_, other)) => Err(unexpected(&other)),
            Err(error) => {
                // It may have been entered all the same.
                self.look_again();
                if matches!(error, Error::Refused(_)) {
                    // A drive was declared lost since the last reading. The next choice must not fall on it again.
                    let _ = self.read_drives(limit).await;
                }
                Err(error)
            }
        }
    }

    fn offer(&self, class: ClassName, avoid: &BTreeSet<DriveId>) -> Result<Option<VolumeOffer>, Error> {
        let cluster = self.cluster()?;
        self.state().offer(&cluster, class, avoid, now())
    }

    fn decide(&self, class: ClassName, avoid: &BTreeSet<DriveId>, from: NodeId) -> Result<(Decision, Vec<Volume>), Error> {
        let cluster = self.cluster()?;
        // The writer's word is not enough: to a gateway on a bad link, sound drives stand still too.
        let avoided = avoid.iter().filter_map(|drive| cluster.live.drives.get(drive));
        let stalled = avoided.filter(|row| self.rpc.reported_stall(row.node, row.id) >= STALL_MAX).map(|row| row.id).collect();
        let mut state = self.state();
        state.volumes.stalled = stalled;
        state.decide(&cluster, class, avoid, from, now())
    }

    /// Enter that a volume takes blobs from now on.
    async fn opened(&self, command: Command, deadline: Instant) -> Result<Volume, Error> {
        match self.propose(command, deadline).await? {
            (revision, Reply::Volume(volume)) => {
                self.state().volumes.update(revision, volume.clone());
                Ok(volume)
            }
            (_, other) => Err(unexpected(&other)),
        }
    }

    fn health(&self) -> Health {
        let state = self.state();
        Health {
            suspected_nodes: state.liveness.suspected().into_keys().collect(),
            closed_drives: state.liveness.closed(),
            cluster_time_held: state.time_held,
            volumes_open: state.volumes.open(),
            volumes_sealed: state.volumes.sealed,
            volumes_at_risk: state.volumes.at_risk,
        }
    }
}

pub(super) fn refuse(refusal: Refusal) -> RpcReply {
    encoded(&Err(refusal))
}

pub(super) fn encoded(answer: &Result<LeaderReply, Refusal>) -> RpcReply {
    RpcReply { meta: Bytes::from(wire::encode(answer)), body: Vec::new() }
}
