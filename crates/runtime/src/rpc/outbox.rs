//! The frames that wait for a connection's writer. A ping or pong goes first, and small frames overtake large ones.
//!
//! Invariants:
//! - Frames of one [`Rank`] keep their order.
//! - The first large frame waits for about [`OVERTAKING_BYTES_MAX`] of small ones at most.

use std::task::Poll;

use super::frame::HEADER_BYTES;
use crate::sync::{Receiver, Sender, channel};

/// Meta and body of a small frame: 10 ms at 100 Mbit/s.
const SMALL_BYTES_MAX: usize = 128 << 10;
/// About one large frame, so that the two ranks share a full link evenly.
const OVERTAKING_BYTES_MAX: usize = 1 << 20;

#[derive(Clone, Copy)]
pub(crate) enum Rank {
    /// A ping or pong. Only one waits.
    Signal,
    Small,
    Large,
}

impl Rank {
    /// That of a frame with so many bytes of meta and body.
    pub(super) fn of(bytes: usize) -> Rank {
        if bytes <= SMALL_BYTES_MAX { Rank::Small } else { Rank::Large }
    }
}

/// The end at which frames are queued.
pub(crate) struct Outbox<T>([Sender<(T, usize)>; 3]);

/// The writer's end.
pub(crate) struct OutboxReader<T> {
    ranks: [Receiver<(T, usize)>; 3],
    /// Taken since the last large frame, while another one waited.
    overtaking_bytes: usize,
}

/// Holds `frames_max` small frames, and as many large ones.
pub(crate) fn outbox<T>(frames_max: usize) -> (Outbox<T>, OutboxReader<T>) {
    let [signal, small, large] = [1, frames_max, frames_max].map(channel);
    (Outbox([signal.0, small.0, large.0]), OutboxReader { ranks: [signal.1, small.1, large.1], overtaking_bytes: 0 })
}

impl<T> Outbox<T> {
    /// Queues a frame with so many bytes of meta and body. False if its rank is full, or the writer is gone.
    pub(super) fn push(&self, rank: Rank, bytes: usize, frame: T) -> bool {
        self.0[rank as usize].try_send((frame, bytes)).is_ok()
    }

    /// How many more frames `rank` takes.
    pub(super) fn room(&self, rank: Rank) -> usize {
        self.0[rank as usize].capacity()
    }
}

impl<T> OutboxReader<T> {
    /// Waits for a frame; for ever, if the [`Outbox`] is gone.
    pub(super) async fn next(&mut self) -> T {
        std::future::poll_fn(|context| {
            let taken = self.take(|rank| if let Poll::Ready(frame) = rank.poll_recv(context) { frame } else { None });
            taken.map_or(Poll::Pending, Poll::Ready)
        })
        .await
    }

    pub(super) fn try_next(&mut self) -> Option<T> {
        self.take(|rank| rank.try_recv().ok())
    }

    fn take(&mut self, mut receive: impl FnMut(&mut Receiver<(T, usize)>) -> Option<(T, usize)>) -> Option<T> {
        let order = match self.overtaking_bytes {
            ..OVERTAKING_BYTES_MAX => [Rank::Signal, Rank::Small, Rank::Large],
            _ => [Rank::Signal, Rank::Large, Rank::Small],
        };
        let (rank, (frame, bytes)) = order.into_iter().find_map(|rank| Some((rank, receive(&mut self.ranks[rank as usize])?)))?;
        let overtakes = !matches!(rank, Rank::Large) && !self.ranks[Rank::Large as usize].is_empty();
        self.overtaking_bytes = if overtakes { self.overtaking_bytes + HEADER_BYTES + bytes } else { 0 };
        Some(frame)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn small_frames_overtake_large_ones_without_starving_them() {
        let (outbox, mut reader) = outbox(20);
        for (names, bytes) in [('A'..='C', SMALL_BYTES_MAX + 1), ('a'..='r', SMALL_BYTES_MAX)] {
            names.for_each(|name| assert!(outbox.push(Rank::of(bytes), bytes, name)));
        }
        assert!(outbox.push(Rank::Signal, 0, '!') && !outbox.push(Rank::Signal, 0, '?'));
        assert_eq!(std::iter::from_fn(|| reader.try_next()).collect::<String>(), "!abcdefghAijklmnopBqrC");
    }
}
