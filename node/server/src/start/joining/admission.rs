//! The cluster's side of a join. Any node answers.
//!
//! Always holds: a caller without a valid invitation learns nothing, and makes this node dial nowhere. Secrets are sent only after the root
//! group has entered the newcomer, or to the one machine that has claimed the invitation of a silent member.

use super::JoinFailure::{Passing, Refused};
use super::{
    Applicant, JoinFailure, JoinReply, JoinRequest, JoinTerms, RejoinRequest, TERMS_TAG, TermsRequest, Token, Welcome, dial_back_proof,
    token,
};
use crate::start::returning;
use control::settings::{LiveSettings, SettingKey};
use control::{Error, LiveMap, Newcomer, feature};
use futures::FutureExt;
use keys::root_key::RootKey;
use keys::secret_keys::SecretKeys;
use node_local::config::{Credentials, Repair};
use node_local::discovery::is_loopback;
use node_local::map_follower::MapFollower;
use node_local::notes::map_note::MapNote;
use node_local::secrets::Secrets;
use node_local::settings::Settings;
use node_local::{look_alikes, report};
use protocol::encryption::Fingerprint;
use protocol::{NodeId, wire};
use runtime::io::AsyncReadExt;
use runtime::net::{TcpStream, check_address};
use runtime::rpc::{JOIN, Reply, Request};
use runtime::sync::watch;
use runtime::time::{Instant, now, timeout, timeout_at, wall_ms};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// For the connection to a newcomer, and again for its proof.
const DIAL_BACK_WAIT: Duration = Duration::from_secs(3);
/// For a level that is being raised.
const LEVEL_WAIT: Duration = Duration::from_secs(2);

/// Answers requests to join for as long as it lives.
pub(crate) struct Admissions {
    follower: Arc<MapFollower>,
    /// The cluster secret can change while the node runs.
    pub secrets: watch::Sender<Secrets>,
    fingerprint: Fingerprint,
    pub root_key: RootKey,
    live: LiveSettings,
    scrub_within: Duration,
}

impl Admissions {
    /// `fingerprint` is that of the store secret in `settings`.
    pub(crate) fn start(follower: Arc<MapFollower>, settings: &Settings, live: LiveSettings, fingerprint: Fingerprint) -> Arc<Admissions> {
        let keys = SecretKeys::new(&settings.secrets.store, follower.founding.map.cluster);
        let root_key = RootKey::new(settings.gateway.root_pair(), live.clone(), keys);
        let secrets = watch::channel(settings.secrets.clone()).0;
        let admissions = Arc::new(Admissions { follower, secrets, fingerprint, root_key, live, scrub_within: settings.scrub_within });
        let weak = Arc::downgrade(&admissions);
        let serve = move |request: Request| {
            let admissions = weak.upgrade();
            let answering = async move {
                let rejoin = wire::decode::<RejoinRequest>(&request.meta).ok().filter(|asked| asked.tag == [0; 32]);
                let terms = wire::decode::<TermsRequest>(&request.meta).ok().filter(|asked| asked.tag == TERMS_TAG);
                let outcome = match (admissions, terms, rejoin, wire::decode(&request.meta)) {
                    (Some(admissions), Some(asked), ..) => admissions.terms(asked.secret, request.deadline).await,
                    (Some(admissions), None, Some(asked), _) => admissions.readmit(asked, request.deadline).await,
                    (Some(admissions), None, None, Ok(asked)) => admissions.admit(asked, request.deadline).await,
                    (None, ..) => Err(Passing("the node is stopping".to_owned())),
                    (.., Err(_)) => Err(Refused("its request cannot be read: use the cluster's release".to_owned())),
                };
                Reply { meta: wire::encode(&outcome).into(), body: Vec::new() }
            };
            answering.boxed()
        };
        admissions.follower.rpc.register(JOIN.0.to_be_bytes()[0], Arc::new(serve));
        admissions
    }

    async fn terms(&self, secret: [u8; 32], deadline: Instant) -> Result<JoinReply, JoinFailure> {
        let control = &self.follower.control;
        let hash = token::invitation_hash(&secret, &self.follower.rpc.public_key());
        let unanswered = |_| Passing("the root group does not answer".to_owned());
        if control.invitation(hash, deadline).await.map_err(unanswered)?.is_none_or(|invitation| invitation.expires_ms <= wall_ms()) {
            return Err(Refused("the invitation has expired".to_owned()));
        }
        // A new cluster is about to reach this level, and below it the newcomer could not take all values. A held one stays where it is.
        let _ = control.require_level_of(feature::CLUSTER_SETTINGS, deadline.min(now() + LEVEL_WAIT)).await;
        let tables = control.settings(deadline).await.map_err(unanswered)?;
        let behaviour = self.live.behaviour();
        let open = SettingKey::ALL.into_iter().filter(|key| !tables.row.values.contains_key(key));
        Ok(JoinReply::Terms(JoinTerms {
            certified_node: tables.statements.iter().find(|(_, statement)| statement.has_certificate).map(|(node, _)| *node),
            has_settings: tables.is_open(),
            unsettled: open.map(|key| (key, behaviour.get(key))).filter(|(key, value)| *value != key.default_value()).collect(),
        }))
    }

    async fn admit(&self, request: JoinRequest, deadline: Instant) -> Result<JoinReply, JoinFailure> {
        let JoinRequest { secret, nonce, applicant, dry_run } = request;
        let (follower, control) = (&self.follower, &self.follower.control);
        let hash = token::invitation_hash(&secret, &follower.rpc.public_key());
        let unanswered = |_| Passing("the root group does not answer".to_owned());
        let spent = || Refused("the invitation has expired or is used up. Make another with `keepstone node invite`".to_owned());
        let invitation = control.invitation(hash, deadline).await.map_err(unanswered)?;
        let invitation = invitation.filter(|invitation| wall_ms() < invitation.expires_ms).ok_or_else(spent)?;
        let map = control.live_map_now(deadline).await.map_err(unanswered)?;
        if invitation.uses == 0 && map.node_by_nonce(nonce).is_none() {
            return Err(spent());
        }
        let own_address = follower.own_address().ok_or_else(|| Passing("the node has no address for other machines".to_owned()))?;
        let newcomer = describe(applicant, nonce, invitation.zone, &map, &own_address).map_err(Refused)?;
        // A wrong store secret must not spread.
        control.directory_now(deadline).await?.check_fingerprint(self.fingerprint).map_err(|error| Passing(error.to_string()))?;
        dial_back(&newcomer.address, nonce).await.map_err(Passing)?;
        if dry_run {
            return Ok(JoinReply::WouldJoin { zone: newcomer.zone });
        }
        let note = |map: &LiveMap| MapNote { founding: follower.founding.clone(), map: map.clone() };
        follower.announce(&note(&map), true).await?;
        let (node, map) = control.join_node(Some(hash), newcomer, wall_ms(), deadline).await?;
        runtime::probe::waypoint("join-node-entered").await;
        // From its note, a sole founder knows never to found the cluster again.
        follower.adopt(&map).await;
        if timeout_at(deadline, follower.written.subscribe().wait_for(|written| *written >= map.head.version)).await.is_err() {
            return Err(Passing("the node could not store the new map in time".to_owned()));
        }
        Ok(JoinReply::Joined(Box::new(self.welcome(node, note(&map), own_address))))
    }

    async fn readmit(
        &self,
        RejoinRequest { secret, node, drives, nonce, dry_run, .. }: RejoinRequest,
        deadline: Instant,
    ) -> Result<JoinReply, JoinFailure> {
        let (follower, control) = (&self.follower, &self.follower.control);
        let hash = Token::bind(token::invitation_hash(&secret, &follower.rpc.public_key()), node);
        let unanswered = |_| Passing("the root group does not answer".to_owned());
        let claimed = token::claimed_hash(hash, nonce);
        let invitation = match control.invitation(hash, deadline).await.map_err(unanswered)? {
            None => control.invitation(claimed, deadline).await.map_err(unanswered)?,
            unused => unused,
        };
        if invitation.is_none_or(|invitation| invitation.expires_ms <= wall_ms()) {
            return Err(Refused(format!(
                "the invitation has expired, is used up, or is not for node {node}: run `keepstone node invite --adopt {node}`"
            )));
        }
        let map = control.live_map_now(deadline).await.map_err(unanswered)?;
        let identity = |(drive, uuid)| drive::Identity { cluster: map.head.cluster, drive, uuid, mounts: 0 };
        let note = MapNote { founding: follower.founding.clone(), map: LiveMap::clone(&map) };
        returning::check_member(&note, node, &Vec::from_iter(drives.into_iter().map(identity))).map_err(Refused)?;
        if report::survey(&follower.rpc, &[node], deadline).await.has_reached(node) {
            return Err(Refused(returning::still_answers(node)));
        }
        control.directory_now(deadline).await?.check_fingerprint(self.fingerprint).map_err(|error| Passing(error.to_string()))?;
        let welcome = self.welcome(node, note, follower.own_address().unwrap_or_default());
        if dry_run {
            return Ok(JoinReply::WouldRejoin { note: Box::new(welcome.note), seeds: welcome.seeds });
        }
        control.claim_invitation(hash, claimed, deadline).await?;
        tracing::warn!(%node, "sending the secrets to an invited machine that adopts the drives of this node id");
        Ok(JoinReply::Joined(Box::new(welcome)))
    }

    fn welcome(&self, node: NodeId, note: MapNote, own_address: String) -> Welcome {
        let (rpc, secrets) = (&self.follower.rpc, self.secrets.borrow());
        let seeds = rpc.peer_addresses().into_iter().chain([(rpc.node(), own_address)]);
        let whole = |time: Duration, unit_s: u64| u32::try_from(time.as_secs().div_ceil(unit_s)).unwrap_or(u32::MAX);
        let behaviour = self.live.behaviour();
        let repair = Repair {
            after_minutes: whole(behaviour.rebuild_after, 60),
            zone_after_minutes: behaviour.rebuild_zone_after.map(|_| whole(behaviour.zone_delay(), 60)),
            reclaim_after_seconds: whole(behaviour.collect_after, 1),
            scrub_days: whole(self.scrub_within, 86_400),
        };
        let root_key = self.root_key.in_force().unwrap_or_else(|| self.root_key.stated());
        Welcome {
            node,
            seeds: seeds.filter(|(id, address)| note.map.nodes.contains_key(id) && check_address(address).is_ok()).collect(),
            note,
            credentials: Credentials { access_key: root_key.access_key.clone(), secret_key: root_key.secret_key.clone() },
            repair,
            stand_ins: behaviour.stand_ins,
            cluster_secret: secrets.cluster.0.to_vec(),
            second_secret: secrets.second.as_ref().map(|second| second.0.to_vec()),
            store_secret: secrets.store.0.to_vec(),
        }
    }
}

impl From<Error> for JoinFailure {
    fn from(error: Error) -> JoinFailure {
        match error {
            Error::Refused(why) => Refused(why),
            error => Passing(error.to_string()),
        }
    }
}

/// The row that `applicant` would get, or why it gets none.
fn describe(applicant: Applicant, nonce: u128, invited_to: Option<String>, map: &LiveMap, own_address: &str) -> Result<Newcomer, String> {
    let Applicant { address, listen, zone, rack } = applicant;
    check_address(&address)?;
    if is_loopback(&address) != is_loopback(own_address) {
        return Err(format!(
            "of {address} and the cluster's {own_address}, one is a loopback address: use addresses that all machines reach"
        ));
    }
    let zones: BTreeSet<&str> = map.members().map(|node| node.zone.as_str()).collect();
    let zones = Vec::from_iter(zones);
    let zone = match (zone, invited_to, &zones[..]) {
        (Some(zone), Some(invited), _) if zone != invited => return Err(format!("the invitation is for zone {invited}, not {zone}")),
        (Some(zone), ..) | (_, Some(zone), _) => zone,
        (None, None, [only]) => (*only).to_owned(),
        (None, None, _) => return Err(format!("say with --zone where it is. The cluster has the zones {}", zones.join(", "))),
    };
    let rack = rack.or_else(|| Some(map.node_by_nonce(nonce)?.rack.clone())).unwrap_or_default();
    if let Some(row) = map.node_by_nonce(nonce).filter(|row| (row.address.as_ref(), &row.zone, &row.rack) != (Some(&address), &zone, &rack))
    {
        let (id, address) = (row.id, row.address.as_deref().unwrap_or_default());
        return Err(format!(
            "an earlier attempt entered it as node {id} at {address}, in zone {} and rack {}. Repeat these, or change them with `keepstone node set {id}`",
            row.zone, row.rack
        ));
    }
    let mut grown = map.in_service();
    if look_alikes::warning(&grown).is_none() {
        let id = NodeId(map.head.last_node.0 + 1);
        grown.nodes.push(protocol::Node { id, zone: zone.clone(), rack: rack.clone(), address: listen, drives: Vec::new() });
        if let Some(warning) = look_alikes::warning(&grown) {
            return Err(format!("{warning}. Spell them the same, or choose a clearly different name"));
        }
    }
    Ok(Newcomer { nonce, zone, rack, address })
}

/// Checks that `address` leads to the machine that drew `nonce`. Nothing is sent there.
async fn dial_back(address: &str, nonce: u128) -> Result<(), String> {
    let unreachable = |error| format!("it cannot reach this machine at {address} ({error}): check --address and the firewall");
    let mut stream = TcpStream::dial(address, DIAL_BACK_WAIT).await.map_err(unreachable)?;
    let mut proof = [0; 32];
    let _ = timeout(DIAL_BACK_WAIT, stream.read_exact(&mut proof)).await;
    if proof == dial_back_proof(nonce) { Ok(()) } else { Err(format!("another process answers at {address}: check --address")) }
}
