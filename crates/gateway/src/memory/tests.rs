//! Admission against a model of the table of shares in `docs/internals/gateway.md`.

use super::admission::{Admission, AdmittedMemory};
use super::share::Share;
use crate::stopping::{OrderlyStop, StopPhase};
use quickcheck::{Arbitrary, Gen};
use runtime::process::block_on;
use runtime::time;
use std::future::{pending, ready};
use std::pin::pin;
use std::time::Duration;

const BEGINNING_BYTES: usize = 200 << 10;
const SMALL_BYTES: usize = 512 << 10;

/// Admitted memory, and what the model expects of it.
struct Holding {
    memory: AdmittedMemory,
    shares: &'static [Share],
    kib: usize,
}

/// The methods of [`Admission`] that admit memory.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Method {
    Begin,
    Write,
    TryWrite,
    Copy,
    Read,
    TryRead,
}

const METHODS: [Method; 6] = [Method::Begin, Method::Write, Method::TryWrite, Method::Copy, Method::Read, Method::TryRead];

#[test]
fn a_request_is_admitted_exactly_if_all_its_shares_have_room() {
    let mut random = Gen::from_size_and_seed(1, 1);
    block_on(async {
        for mib in [2, 4, 16, 32, 192] {
            compare_with_model(mib << 20, &mut random).await;
        }
    });
}

#[test]
fn a_request_waits_until_its_deadline_and_is_not_overtaken() {
    block_on(async {
        let (admission, large) = (Admission::new(32 << 20, BEGINNING_BYTES), 24 << 20);
        let after = |ms| time::now() + Duration::from_millis(ms);
        let mut all = admission.try_write(large, 0).unwrap();
        let deadline = after(420);
        assert!(time::timeout_at(after(5_000), admission.write(large, deadline)).await.unwrap().is_err());
        assert!(time::now() >= deadline);

        let mut first = pin!(admission.write(large, after(60_000)));
        assert!(futures::poll!(&mut first).is_pending());
        all.shrink_to(large / 2);
        // Past its next call for relief, which must not cost it its place.
        assert!(time::timeout_at(after(200), &mut first).await.is_err());
        assert!(admission.write(large / 2, after(100)).await.is_err(), "a later request overtook the first");
        drop(all);
        assert!(matches!(futures::poll!(&mut first), std::task::Poll::Ready(Ok(_))));
    });
}

#[test]
fn a_stop_refuses_only_new_requests_that_must_wait() {
    block_on(async {
        let (admission, stop) = (Admission::new(32 << 20, BEGINNING_BYTES), OrderlyStop::default());
        admission.follow(stop.clone());
        stop.advance(StopPhase::Closing);
        assert_eq!(admission.unless_stopping(true, ready(Some(1))).await, Some(1));
        let mut begun = pin!(admission.unless_stopping(false, pending::<Option<()>>()));
        assert!(futures::poll!(&mut begun).is_pending());
        assert_eq!(time::timeout(Duration::from_secs(60), admission.unless_stopping(true, pending::<Option<()>>())).await, Ok(None));
        assert!(futures::poll!(&mut begun).is_pending());
    });
}

async fn compare_with_model(limit: usize, random: &mut Gen) {
    let admission = Admission::new(limit, BEGINNING_BYTES);
    assert!(admission.has_beginnings() || limit < 32 << 20, "{limit} bytes have no share for beginnings");
    let (eighth, large) = (limit / 8, limit / 8 * if admission.has_beginnings() { 6 } else { 7 });
    let room = |share: &Share| match share {
        Share::Small | Share::Beginnings => eighth >> 10,
        Share::Large => large >> 10,
        Share::Reads | Share::Copies => large >> 11,
    };
    let mut held: Vec<Holding> = Vec::new();
    for _ in 0..1000 {
        let free = |share: &Share| room(share) - held.iter().filter(|it| it.shares.contains(share)).map(|it| it.kib).sum::<usize>();
        let edges = [Share::Small, Share::Beginnings, Share::Large, Share::Reads, Share::Copies].map(|share| free(&share) << 10);
        let sizes = [&edges[..], &[SMALL_BYTES, below(eighth, random), below(large / 4, random)]].concat();
        let bytes = one_of(&sizes, random).max(2) / 2 * 2 + one_of(&[0, 0, 2], random);
        let (method, spare) = (one_of(&METHODS, random), one_of(&[0, 1, eighth], random));
        let shares: &[Share] = match method {
            Method::Begin if admission.has_beginnings() => &[Share::Beginnings],
            _ if bytes <= SMALL_BYTES.min(eighth) => &[Share::Small],
            Method::Begin | Method::Write | Method::TryWrite => &[Share::Large],
            Method::Copy => &[Share::Copies, Share::Large],
            Method::Read | Method::TryRead => &[Share::Reads, Share::Large],
        };
        // A request beyond its share has all of that to itself, unless it only looks ahead.
        let kib = bytes.div_ceil(1024).min(room(&shares[0]));
        let needed = if method == Method::TryWrite { (bytes + spare).div_ceil(1024) } else { kib };
        let fits = shares.iter().all(|share| needed <= free(share));
        let (now, of_read) = (time::now(), admission.share_of_read(bytes as u64 / 2));
        let admitted = match method {
            Method::Begin => admission.begin(bytes, now).await.ok(),
            Method::Write => admission.write(bytes, now).await.ok(),
            Method::TryWrite => admission.try_write(bytes, spare),
            Method::Copy => admission.copy(bytes, now).await.ok(),
            Method::Read => admission.read(of_read, bytes, now).await.ok(),
            Method::TryRead => admission.try_read(of_read, bytes),
        };
        assert_eq!(admitted.is_some(), fits, "{method:?} of {bytes} bytes of {shares:?} while {edges:?} are free");
        held.extend(admitted.map(|memory| Holding { memory, shares, kib }));
        release(&mut held, random);
        assert_eq!(admission.held_bytes(), held.iter().map(|it| it.kib << 10).sum::<usize>());
    }
    held.clear();
    assert!(admission.try_write(large, 0).is_some(), "memory is missing after all was released");
}

/// Drops, shrinks or splits a drawn holding.
fn release(held: &mut Vec<Holding>, random: &mut Gen) {
    let at = below(held.len() + 1, random);
    let Some(holding) = held.get_mut(at) else { return };
    let bytes = below(holding.kib * 1200 + 1, random);
    let kib = bytes.div_ceil(1024).min(holding.kib);
    match below(6, random) {
        0 => {
            holding.memory.shrink_to(bytes);
            holding.kib = kib;
        }
        1 => {
            holding.kib -= kib;
            let split = Holding { memory: holding.memory.split(bytes), shares: holding.shares, kib };
            held.push(split);
        }
        _ => drop(held.swap_remove(at)),
    }
}

fn below(end: usize, random: &mut Gen) -> usize {
    usize::arbitrary(random) % end
}

fn one_of<T: Copy>(choices: &[T], random: &mut Gen) -> T {
    *random.choose(choices).unwrap()
}
