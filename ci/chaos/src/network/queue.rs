//! Decides when each relayed frame arrives, or that it is lost. Pure: times are counted from any start.

use super::link::Link;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha12Rng;
use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::time::Duration;

/// Frames are dropped beyond this, all directions together.
const HELD_BYTES_MAX: usize = 64 << 20;
/// A frame that would wait longer for bandwidth is dropped, as by a switch with a full buffer.
const BACKLOG_MAX: Duration = Duration::from_secs(1);
/// Frames of a connection within this time share one delay. Otherwise nearly every large write would meet the tail.
const BURST: Duration = Duration::from_millis(1);

/// Sender and receiver.
type Addresses = (Ipv4Addr, Ipv4Addr);
/// Addresses and both ports: one direction of a connection.
type Flow = (Addresses, [u8; 4]);
/// Directions that are not listed pass at once.
pub(super) type Shapes = BTreeMap<Addresses, Shape>;

/// All that slows one direction.
#[derive(Default)]
pub(super) struct Shape {
    pub link: Link,
    /// Added to the delay of a SYN.
    pub accept_pause: Duration,
}

/// The latest burst of a flow that has frames on their way.
struct Burst {
    began: Duration,
    delay: Duration,
    last_due: Duration,
}

/// Ethernet frames on their way.
pub(super) struct Queue {
    random: ChaCha12Rng,
    /// By time of arrival, then in order of sending.
    frames: BTreeMap<(Duration, u64), (Flow, Vec<u8>)>,
    pushed: u64,
    held_bytes: usize,
    bursts: BTreeMap<Flow, Burst>,
    busy_until: BTreeMap<Addresses, Duration>,
}

impl Queue {
    pub(super) fn new(seed: u64) -> Queue {
        let random = ChaCha12Rng::seed_from_u64(seed);
        Queue { random, frames: BTreeMap::new(), pushed: 0, held_bytes: 0, bursts: BTreeMap::new(), busy_until: BTreeMap::new() }
    }

    /// Takes a frame that was sent at `now`. Drops all but IPv4: the bridge has delivered broadcasts itself.
    pub(super) fn push(&mut self, now: Duration, frame: &[u8], shapes: &Shapes) {
        let Some((flow, is_syn)) = decode(frame) else { return };
        let healed = Shape::default();
        let Shape { link, accept_pause } = shapes.get(&flow.0).unwrap_or(&healed);
        if self.held_bytes + frame.len() > HELD_BYTES_MAX || self.random.random_bool(link.loss) {
            return;
        }
        let mut departs = now;
        if let Some(rate) = link.bytes_per_second {
            let busy_until = self.busy_until.entry(flow.0).or_default();
            if *busy_until > now + BACKLOG_MAX {
                return;
            }
            departs = now.max(*busy_until) + Duration::from_nanos(frame.len() as u64 * 1_000_000_000 / rate);
            *busy_until = departs;
        }
        let delay = link.delay(&mut self.random);
        let burst = self.bursts.entry(flow).or_insert(Burst { began: now, delay, last_due: now });
        if now >= burst.began + BURST {
            (burst.began, burst.delay) = (now, delay);
        }
        // A repeated SYN must not hold up the connection that the first has opened.
        let due = if is_syn {
            departs + delay + *accept_pause
        } else {
            burst.last_due = burst.last_due.max(departs + burst.delay);
            burst.last_due
        };
        self.pushed += 1;
        self.held_bytes += frame.len();
        self.frames.insert((due, self.pushed), (flow, frame.to_vec()));
    }

    /// When the next frame arrives.
    pub(super) fn next_due(&self) -> Option<Duration> {
        self.frames.first_key_value().map(|((due, _), _)| *due)
    }

    /// The next frame that has arrived by `now`.
    pub(super) fn pop(&mut self, now: Duration) -> Option<Vec<u8>> {
        let ((due, _), (flow, frame)) = self.frames.first_entry().filter(|first| first.key().0 <= now)?.remove_entry();
        self.held_bytes -= frame.len();
        if self.bursts.get(&flow).is_some_and(|burst| burst.last_due <= due) {
            self.bursts.remove(&flow);
        }
        Some(frame)
    }
}

/// The flow of an IPv4 frame, and whether it opens a TCP connection.
fn decode(frame: &[u8]) -> Option<(Flow, bool)> {
    const IPV4: [u8; 2] = [8, 0];
    const TCP: u8 = 6;
    const SYN: u8 = 0x02;
    const ACK: u8 = 0x10;
    let packet = frame.get(12..)?.strip_prefix(&IPV4)?;
    let word = |at: usize| packet.get(at..)?.first_chunk::<4>().copied();
    let addresses: Addresses = (word(12)?.into(), word(16)?.into());
    let header_bytes = usize::from(packet[0] & 0x0f) * 4;
    let is_syn = packet[9] == TCP && packet.get(header_bytes + 13).is_some_and(|flags| flags & (SYN | ACK) == SYN);
    (!addresses.1.is_multicast()).then_some(((addresses, word(header_bytes)?), is_syn))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ms(count: u64) -> Duration {
        Duration::from_millis(count)
    }

    /// 1000 bytes of TCP from 0.0.0.1 to 0.0.0.2, which end in `mark`.
    fn frame(port: u8, flags: u8, mark: u8) -> Vec<u8> {
        let mut frame = vec![0; 1000];
        for (at, byte) in [(12, 8), (14, 0x45), (23, 6), (29, 1), (33, 2), (35, port), (47, flags), (999, mark)] {
            frame[at] = byte;
        }
        frame
    }

    /// The times and marks with which frames arrive. A SYN waits 700 ms.
    fn pass(link: Link, sent: impl IntoIterator<Item = (u64, Vec<u8>)>) -> Vec<(Duration, u8)> {
        let shapes = Shapes::from([((1.into(), 2.into()), Shape { link, accept_pause: ms(700) })]);
        let (mut queue, mut arrived) = (Queue::new(1), Vec::new());
        sent.into_iter().for_each(|(at, frame)| queue.push(ms(at), &frame, &shapes));
        while let Some(due) = queue.next_due() {
            assert!(due.is_zero() || queue.pop(due - Duration::from_nanos(1)).is_none());
            arrived.push((due, queue.pop(due).unwrap()[999]));
        }
        assert!(queue.held_bytes == 0 && queue.bursts.is_empty());
        arrived
    }

    #[test]
    fn jitter_reorders_connections_but_not_the_frames_of_one() {
        let link = Link { latency: ms(10)..ms(50), ..Link::default() };
        let arrived = pass(link, (0..200).map(|mark| (mark.into(), frame(mark % 2, 0, mark))));
        assert!(arrived.iter().all(|(due, mark)| (ms(10)..ms(50)).contains(&(*due - ms((*mark).into())))));
        let marks = || arrived.iter().map(|(_, mark)| *mark);
        assert!(marks().count() == 200 && !marks().is_sorted() && marks().filter(|mark| mark % 2 == 0).is_sorted());
    }

    #[test]
    fn the_tail_strikes_whole_bursts() {
        let link = Link { latency: ms(1)..ms(1), tail: Some((0.2, ms(90)..ms(90))), ..Link::default() };
        let arrived = pass(link, (0..2000).map(|count| (0, frame((count / 10) as u8, 0, 0))));
        let late = arrived.iter().filter(|(due, _)| *due == ms(91)).count();
        assert!((200..600).contains(&late) && late % 10 == 0, "{late}");
    }

    #[test]
    fn connections_share_the_bandwidth_and_a_long_backlog_is_dropped() {
        let arrived = pass(Link { bytes_per_second: Some(10_000), ..Link::default() }, (0..50).map(|mark| (0, frame(mark, 0, mark))));
        assert_eq!(arrived, Vec::from_iter((0..11).map(|mark| (ms(100 + 100 * u64::from(mark)), mark))));
    }

    #[test]
    fn loss_takes_its_share() {
        let arrived = pass(Link { loss: 0.1, ..Link::default() }, (0..2000).map(|at| (at, frame(0, 0, 0))));
        assert!((1750..1850).contains(&arrived.len()), "{}", arrived.len());
    }

    #[test]
    fn a_slow_accept_holds_back_the_syn_alone() {
        let sent = [(0, frame(0, 0x02, 0)), (0, frame(0, 0x12, 1)), (0, frame(0, 0x10, 2))];
        assert_eq!(pass(Link::default(), sent), [(ms(0), 1), (ms(0), 2), (ms(700), 0)]);
    }

    #[test]
    fn memory_is_bounded() {
        let large = [frame(0, 0, 0), vec![0; (1 << 20) - 1000]].concat();
        assert_eq!(pass(Link::default(), (0..70).map(|_| (0, large.clone()))).len(), 64);
    }

    #[test]
    fn truncated_and_foreign_frames_are_dropped() {
        let truncated = (0..38).map(|bytes| (0, frame(0, 0, 0)[..bytes].to_vec()));
        assert_eq!(pass(Link::default(), truncated.chain([(0, vec![1; 1000])])), []);
    }
}
