//! Admission of entries: a replica accepts commands and appends only as far as memory and drive space allow.

use super::proposals::number_of;
use super::{DISPUTED, Replica, UNCOMMITTED_BYTES_MAX, Waiter};
use crate::log::is_command;
use crate::store::{weight, weight_of};
use crate::wire::Answer;
use bytes::Bytes;
use raft::eraftpb::Message;

impl Replica {
    /// Propose an encoded command; the waiter is answered when it is applied, or certainly never will be.
    pub(crate) fn propose(&mut self, data: Vec<u8>, waiter: Waiter) {
        // The caller has given up, and the command was not accepted yet: drop it.
        if waiter.is_closed() {
            return;
        }
        if self.agreement.disputed {
            let _ = waiter.send((Answer::Failed, Bytes::from_static(DISPUTED.as_bytes())));
            return;
        }
        if !self.leads() {
            let _ = waiter.send(self.redirect());
            return;
        }
        let uncommitted = self.raw.raft.uncommitted_size();
        let uncommitted_max = runtime::shrinkable("scarce-proposals", UNCOMMITTED_BYTES_MAX as usize, 512);
        let full = uncommitted > 0 && uncommitted + data.len() > uncommitted_max;
        let store = self.raw.store();
        let bytes = weight_of(data.len());
        let crowded = !store.share().admits(store.held(), bytes);
        if crowded {
            runtime::probe!("consensus-command-refused-for-memory");
            self.give_back();
        }
        if self.proposals.is_full() || full || crowded {
            runtime::probe!("consensus: a command is refused as busy");
            let _ = waiter.send((Answer::Busy, Bytes::new()));
            return;
        }
        let (before, number) = (self.raw.raft.raft_log.last_index(), number_of(&data));
        match self.raw.propose(Vec::new(), data) {
            Ok(()) => {
                let index = self.raw.raft.raft_log.last_index();
                assert_eq!(index, before + 1, "a leader appends what it takes");
                self.proposals.insert(index, self.raw.raft.term, number, waiter, runtime::time::now());
                self.raw.mut_store().expect(bytes);
            }
            Err(_) => {
                // Leadership is being handed over, or too much is uncommitted.
                let answer = if self.raw.raft.lead_transferee.is_some() { Answer::Dropped } else { Answer::Busy };
                let _ = waiter.send((answer, Bytes::new()));
            }
        }
    }

    /// Drop from an append the entries that do not fit in memory. The leader learns how far this replica got, and sends the rest again.
    ///
    /// This cannot stall for ever: the limit applies only if the held entries can be freed without further ones. Committed entries are
    /// applied and checkpointed. Entries of the leader's term commit once a majority has them. Uncommitted entries of earlier terms commit
    /// only through an entry of this leader, so in that case the append is accepted whole.
    pub(crate) fn shorten(&mut self, message: &mut Message) {
        let (log, store) = (&self.raw.raft.raft_log, self.raw.store());
        let last = log.last_index();
        if last > log.committed && log.term(last).unwrap_or(0) != message.term {
            return;
        }
        let room = store.share().room(store.held());
        // What is here already takes no room; and one entry must find some, however large it is.
        let mut kept = message.entries.iter().take_while(|entry| entry.index <= last).count();
        let (mut taken, mut first) = (0, store.held() == 0);
        while let Some(entry) = message.entries.get(kept)
            && (first || taken + weight(entry) <= room)
        {
            first = false;
            taken += weight(entry);
            kept += 1;
        }
        self.raw.mut_store().expect(taken);
        if kept < message.entries.len() {
            runtime::probe!("consensus-append-shortened");
            message.entries.truncate(kept);
            self.give_back();
        }
    }

    /// Take from an append the commands for which the log of this drive has no `room`, in bytes, and what follows them.
    pub(crate) fn shorten_to(&mut self, message: &mut Message, mut room: usize) {
        let last = self.raw.raft.raft_log.last_index();
        let fits = message.entries.iter().take_while(|entry| {
            let needs = if entry.index <= last || !is_command(entry) { 0 } else { weight(entry) };
            let fits = needs <= room;
            room = room.saturating_sub(needs);
            fits
        });
        let fits = fits.count();
        if fits < message.entries.len() {
            runtime::probe!("consensus-append-shortened-for-a-full-drive");
            message.entries.truncate(fits);
        }
    }

    /// There was no room: what is applied is made durable in the state without delay, so that it need not be kept.
    fn give_back(&mut self) {
        self.checkpoint.wanted |= self.applied > self.durable;
    }
}
