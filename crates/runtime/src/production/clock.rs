//! What the kernel knows about its clocks, and the standard library does not offer.

use std::time::Duration;

pub(crate) fn since_boot() -> Duration {
    // SAFETY: the struct has only numbers, so zeros are valid, and the call writes nothing beyond it.
    let (status, time) = unsafe {
        let mut time: libc::timespec = std::mem::zeroed();
        (libc::clock_gettime(libc::CLOCK_BOOTTIME, &raw mut time), time)
    };
    assert_eq!(status, 0, "Linux has had CLOCK_BOOTTIME since 2.6.39");
    Duration::from_secs(time.tv_sec as u64) + Duration::from_nanos(time.tv_nsec as u64)
}

pub(crate) fn is_wall_clock_synchronised() -> bool {
    // SAFETY: the struct has only numbers, so zeros are valid, and the call writes nothing beyond it. With `modes` at zero it sets nothing.
    let state = unsafe {
        let mut parameters: libc::timex = std::mem::zeroed();
        libc::adjtimex(&raw mut parameters)
    };
    is_synchronised(state)
}

/// What a result of `adjtimex` means. The states other than `TIME_ERROR` differ only in leap seconds, and -1 is a call that was refused.
fn is_synchronised(state: libc::c_int) -> bool {
    (libc::TIME_OK..libc::TIME_ERROR).contains(&state)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_clock_is_synchronised_around_a_leap_second_but_not_if_the_kernel_denies_it_or_refuses_the_call() {
        assert!([libc::TIME_OK, libc::TIME_INS, libc::TIME_DEL, libc::TIME_OOP, libc::TIME_WAIT].into_iter().all(is_synchronised));
        assert!(!is_synchronised(libc::TIME_ERROR));
        assert!(!is_synchronised(-1));
    }

    #[test]
    fn the_boot_clock_keeps_pace_with_the_monotonic_one() {
        let before = since_boot();
        std::thread::sleep(Duration::from_millis(20));
        assert!(since_boot() - before >= Duration::from_millis(20));
    }
}
