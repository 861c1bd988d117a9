//! [`Threads`]: those of one lane of a drive, and the jobs that wait for them.
//!
//! An SSD is fastest with many calls at once. On a hard disk they would only queue ahead of the log's syncs. So a lane gains threads
//! while its jobs are quick and others wait, and loses them when jobs get slow or stay away.
//!
//! Always holds:
//! - Every job runs, also after the lane's end.
//! - Only the end of a job adds a thread, so a drive that hangs gains none.

use super::{Job, lock};
use crate::disk::Lane;
use std::collections::VecDeque;
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, Condvar, Mutex, PoisonError};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

const WORK_THREADS_MAX: usize = 32;
/// A read of an SSD needs a processor for about half of its time.
const THREADS_A_CORE: usize = 2;
/// A lane grows while its mean job takes less than the first, and shrinks from the second on. No hard disk seeks faster.
const QUICK_JOB: Duration = Duration::from_millis(2);
const SLOW_JOB: Duration = Duration::from_millis(4);
/// The mean covers about so many jobs.
const MEAN_JOBS: u32 = 16;
/// An added thread ends after waiting for this long.
const IDLE_MAX: Duration = Duration::from_secs(10);

pub(super) struct Threads {
    lane: Lane,
    threads_max: usize,
    queue: Mutex<Queue>,
    wake: Condvar,
}

#[derive(Default)]
struct Queue {
    /// As many as there are requests under way, which their admission bounds.
    jobs: VecDeque<Job>,
    ended: bool,
    threads: usize,
    /// The threads that are in a job.
    busy: usize,
    mean_job: Duration,
    handles: Vec<JoinHandle<()>>,
}

impl Threads {
    /// The first job starts the threads.
    pub(super) fn new(lane: Lane, cores: usize) -> Arc<Threads> {
        let threads_max = match lane {
            Lane::Work => (cores * THREADS_A_CORE).clamp(lane.threads(), WORK_THREADS_MAX),
            Lane::Log | Lane::Metadata => lane.threads(),
        };
        let queue = Mutex::new(Queue { mean_job: SLOW_JOB, ..Queue::default() });
        Arc::new(Threads { lane, threads_max, queue, wake: Condvar::new() })
    }

    pub(super) fn submit(self: &Arc<Self>, job: Job) {
        let mut queue = lock(&self.queue);
        while queue.threads < self.lane.threads() {
            self.add_thread(&mut queue).expect("the system gives threads");
        }
        queue.jobs.push_back(job);
        drop(queue);
        self.wake.notify_one();
    }

    /// Returns the threads, which end once no job is left.
    pub(super) fn end(&self) -> Vec<JoinHandle<()>> {
        let mut queue = lock(&self.queue);
        queue.ended = true;
        self.wake.notify_all();
        std::mem::take(&mut queue.handles)
    }

    fn add_thread(self: &Arc<Self>, queue: &mut Queue) -> io::Result<()> {
        let number = queue.threads;
        let name = match self.lane {
            Lane::Work => format!("drive-{number}"),
            Lane::Metadata => format!("drive-meta-{number}"),
            Lane::Log => format!("drive-log-{number}"),
        };
        let threads = self.clone();
        queue.handles.retain(|handle| !handle.is_finished());
        queue.handles.push(std::thread::Builder::new().name(name).spawn(move || threads.work(number >= threads.lane.threads()))?);
        queue.threads += 1;
        Ok(())
    }

    fn work(self: &Arc<Self>, is_added: bool) {
        let mut queue = lock(&self.queue);
        loop {
            if let Some(job) = queue.jobs.pop_front() {
                queue.busy += 1;
                drop(queue);
                let begun = (self.threads_max > self.lane.threads()).then(Instant::now);
                // The job's caller notices a panic as a missing result. Other jobs continue.
                let _ = catch_unwind(AssertUnwindSafe(job));
                let took = begun.map_or(Duration::ZERO, |begun| begun.elapsed());
                queue = lock(&self.queue);
                queue.end_job(took);
                // Only after a job: a thread that was woken for one must not leave it behind.
                if is_added && queue.mean_job >= SLOW_JOB {
                    break;
                }
                if queue.threads < self.threads_max && queue.wants_a_thread() {
                    // If the system refuses, the present threads do the work.
                    let _ = self.add_thread(&mut queue);
                }
            } else if queue.ended {
                break;
            } else if is_added {
                let (woken, wait) = self.wake.wait_timeout(queue, IDLE_MAX).unwrap_or_else(PoisonError::into_inner);
                queue = woken;
                if wait.timed_out() && queue.jobs.is_empty() {
                    break;
                }
            } else {
                queue = self.wake.wait(queue).unwrap_or_else(PoisonError::into_inner);
            }
        }
        queue.threads -= 1;
    }
}

impl Queue {
    fn end_job(&mut self, took: Duration) {
        self.busy -= 1;
        self.mean_job = (self.mean_job * (MEAN_JOBS - 1) + took) / MEAN_JOBS;
    }

    fn wants_a_thread(&self) -> bool {
        !self.ended && self.mean_job < QUICK_JOB && self.busy + self.jobs.len() > self.threads
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs a backlog of jobs that each take `time`, and returns the number of threads after it.
    fn threads_after(threads: &Arc<Threads>, time: Duration) -> usize {
        lock(&threads.queue).jobs.extend((0..100).map(|_| Box::new(move || std::thread::sleep(time)) as Job));
        threads.submit(Box::new(|| ()));
        threads.wake.notify_all();
        loop {
            std::thread::sleep(QUICK_JOB);
            let queue = lock(&threads.queue);
            if queue.jobs.is_empty() && queue.busy == 0 {
                return queue.threads;
            }
        }
    }

    #[test]
    fn a_backlog_of_quick_jobs_adds_threads_and_slow_jobs_end_them() {
        let threads = Threads::new(Lane::Work, 4);
        assert_eq!(threads_after(&threads, 2 * SLOW_JOB), 4);
        assert!((0..100).any(|_| threads_after(&threads, Duration::ZERO) == 8));
        assert!((0..100).any(|_| threads_after(&threads, 2 * SLOW_JOB) == 4));
        threads.end().into_iter().for_each(|thread| thread.join().unwrap());
    }
}
