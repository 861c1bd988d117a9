//! For how long a thread waits for a device. The clock alone cannot tell: on a busy machine the thread also waits for a processor.

use std::time::{Duration, Instant};

/// See [`crate::disk::blocked_during`].
pub(crate) fn blocked_during<T>(work: impl FnOnce() -> T) -> (T, Duration) {
    // The counters are read outside of the timed span, so a preemption between two readings is never charged to the device.
    let queued_before = read_run_queue_time();
    let sleeps_before = sleep_count();
    let begun = Instant::now();
    let output = work();
    let took = begun.elapsed();
    if sleeps_before.is_some() && sleep_count() == sleeps_before {
        return (output, Duration::ZERO);
    }
    let queued = read_run_queue_time().zip(queued_before).map_or(Duration::ZERO, |(after, before)| after.saturating_sub(before));
    (output, took.saturating_sub(queued))
}

/// The voluntary context switches of this thread. A read from the page cache makes none.
fn sleep_count() -> Option<libc::c_long> {
    // SAFETY: the struct has only numbers, so zeros are valid, and the call writes nothing beyond it.
    unsafe {
        let mut usage: libc::rusage = std::mem::zeroed();
        (libc::getrusage(libc::RUSAGE_THREAD, &raw mut usage) == 0).then_some(usage.ru_nvcsw)
    }
}

/// For how long this thread has waited for a processor. `None` if the kernel does not say.
fn read_run_queue_time() -> Option<Duration> {
    let counters = std::fs::read_to_string("/proc/thread-self/schedstat").ok()?;
    counters.split(' ').nth(1)?.parse().ok().map(Duration::from_nanos)
}

#[cfg(test)]
mod tests {
    use super::*;

    const SPAN: Duration = Duration::from_millis(10);

    #[test]
    fn a_thread_is_blocked_while_it_sleeps_and_not_while_it_wants_a_processor() {
        let spin = || {
            let begun = Instant::now();
            while begun.elapsed() < SPAN {
                std::hint::spin_loop();
            }
        };
        // A page fault or a preemption may spoil a single try.
        assert!((0..20).any(|_| blocked_during(spin).1.is_zero()));
        assert!((0..20).any(|_| blocked_during(|| std::thread::sleep(SPAN)).1 > SPAN / 2));
    }
}
