//! How an operator finds a cluster whose nodes change, and invites more.

use super::Operator;
use control::{Error, Invitation};
use node_local::discovery::{self, Contacts};
use node_server::start::founding::{self, FoundingAnswer, FoundingState};
use node_server::start::joining::Token;
use protocol::{NodeId, ROOT};
use runtime::rpc::Rpc;
use runtime::time::{Instant, now, sleep, wall_ms};
use std::time::Duration;

/// The longest wait for the nodes' notes, and the pause before they are asked again.
const NOTES_WAIT: Duration = Duration::from_secs(2);
/// Addresses in a token.
const ADDRESSES_MAX: usize = 8;

impl Operator {
    /// Connects by what `contacts` knows, and follows the nodes' addresses in a task of its own.
    pub fn at(contacts: Contacts) -> Operator {
        let (rpc, note) = (contacts.connect(), contacts.note.as_ref());
        let founded = note.map_or(&contacts.configured, |note| &note.founding);
        let mut map = note.map_or_else(|| founded.map.clone(), |note| note.map.in_service());
        for node in &mut map.nodes {
            node.address = contacts.addresses.address(node.id, note).and_then(|address| address.parse().ok()).unwrap_or(node.address);
        }
        let operator = Operator::over(rpc.clone(), founded, map, &contacts.secrets);
        Operator { _following: Some(runtime::task::spawn(follow(rpc, operator.groups.clone(), contacts))), ..operator }
    }

    /// As [`Operator::at`], with the map and the bootstrap record that nodes return by `deadline`.
    #[runtime::boxed]
    pub async fn find_at(mut contacts: Contacts, deadline: Instant) -> Operator {
        let rpc = contacts.connect();
        let nodes = rpc.known_peers();
        // Nodes below level 5 have no note. All have the same record, which lists every founding drive.
        let few = discovery::sample(&nodes);
        let (newer, heard) =
            futures::join!(discovery::fetch_recent(&rpc, &nodes, contacts.note.as_ref(), deadline), founding::ask(&rpc, &few, deadline));
        contacts.note = newer.or(contacts.note);
        let founded = heard.into_values().find_map(|heard| match heard {
            FoundingAnswer::Said(FoundingState::Founded(founding)) => Some(founding),
            _ => None,
        });
        Operator::at(Contacts { configured: founded.unwrap_or(contacts.configured), ..contacts })
    }

    /// The addresses that an invitation would name. Fails if the cluster cannot take a node.
    #[runtime::boxed]
    pub async fn addresses_to_join(&self, deadline: Instant) -> Result<Vec<String>, Error> {
        self.control.seeded_map(deadline).await?;
        let replies = discovery::ask(&self.view.rpc, &self.view.rpc.known_peers(), u64::MAX, deadline.min(now() + NOTES_WAIT)).await;
        if replies.is_empty() {
            return Err(Error::Unavailable("no node told its address in time".to_owned()));
        }
        let addresses: Vec<String> = replies.into_iter().filter_map(|reply| reply.address).take(ADDRESSES_MAX).collect();
        if addresses.is_empty() {
            let advice = "Restart `keepstone up` with `--rpc HOST:7100 --zone NAME`, or correct `address` in the cluster file";
            return Err(Error::Refused(format!("no node has an address that another machine could dial. {advice}")));
        }
        Ok(addresses)
    }

    /// Lets `uses` machines join within `lifetime`, in `zone` or in any. The root group stores only a hash of the token.
    #[runtime::boxed]
    pub async fn invite(&self, zone: Option<String>, uses: u32, lifetime: Duration, deadline: Instant) -> Result<Token, Error> {
        let (token, hash) = Token::draw(self.founded.map.cluster, self.addresses_to_join(deadline).await?, self.view.rpc.public_key());
        let expires_ms = wall_ms().saturating_add(lifetime.as_millis().try_into().unwrap_or(u64::MAX));
        self.control.invite(hash, Invitation { zone, expires_ms, uses }, deadline).await?;
        Ok(token)
    }

    /// Lets one machine with the drives of `node` fetch the secrets within `lifetime`, while that node is silent. No machine can join with
    /// the token. [`Error::Refused`] unless the node is a member with drives.
    #[runtime::boxed]
    pub async fn invite_to_adopt(&self, node: NodeId, lifetime: Duration, deadline: Instant) -> Result<Token, Error> {
        if self.control.live_map_now(deadline).await?.drives_of(node).next().is_none() {
            return Err(Error::Refused(format!("the cluster has no node {node} with drives: see `keepstone node list`")));
        }
        let (token, hash) = Token::draw(self.founded.map.cluster, self.addresses_to_join(deadline).await?, self.view.rpc.public_key());
        let expires_ms = wall_ms().saturating_add(lifetime.as_millis().try_into().unwrap_or(u64::MAX));
        self.control.invite(Token::bind(hash, node), Invitation { zone: None, expires_ms, uses: 0 }, deadline).await?;
        Ok(token)
    }
}

async fn follow(rpc: Rpc, groups: consensus::Client, mut contacts: Contacts) {
    // Most commands end sooner, and need not dial more nodes.
    sleep(NOTES_WAIT / 4).await;
    loop {
        let few = discovery::sample(&rpc.known_peers());
        if let Some(newer) = discovery::fetch_newer(&rpc, &few, contacts.note.as_ref(), now() + NOTES_WAIT).await {
            contacts.addresses.apply(&rpc, Some(&newer));
            contacts.note = Some(newer);
        }
        // The founding voters may all have left, as the cluster grew or by a restore. This then asks every node.
        let _ = groups.members(ROOT, now() + NOTES_WAIT).await;
        sleep(NOTES_WAIT).await;
    }
}
