//! Work that blocks a thread: disk writes and long computations.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::{Duration, Instant};
use tokio::runtime::{Handle, Runtime, RuntimeFlavor};

/// Longest wait for blocking work at a shutdown. Some of it ends only when the runtime drops another task.
const SHUTDOWN_BOUND: Duration = Duration::from_secs(10);
/// Time in which a task gets from the end of its blocking work to its next `await`.
const SHUTDOWN_STEP: Duration = Duration::from_millis(20);

static IS_SHUTTING_DOWN: AtomicBool = AtomicBool::new(false);
static IN_PROGRESS: AtomicUsize = AtomicUsize::new(0);

/// Counts one call of [`blocking`] while it exists.
struct InProgress;

impl InProgress {
    fn begin() -> Self {
        IN_PROGRESS.fetch_add(1, Ordering::SeqCst);
        Self
    }
}

impl Drop for InProgress {
    fn drop(&mut self) {
        IN_PROGRESS.fetch_sub(1, Ordering::SeqCst);
    }
}

/// Runs `work` on the current thread while another thread takes over its tasks, heartbeats among them. The runtime has
/// only as many worker threads as there are processors. On a single-threaded runtime (in tests) `work` just runs.
pub fn blocking<T>(work: impl FnOnce() -> T) -> T {
    let mut output = None;
    run_blocking(Box::new(|| output = Some(work())));
    output.expect("the work has run")
}

/// Takes a box, so that tokio's part is compiled once.
fn run_blocking(work: Box<dyn FnOnce() + '_>) {
    let _in_progress = InProgress::begin();
    if may_hand_over_tasks() {
        tokio::task::block_in_place(work)
    } else {
        work()
    }
}

fn may_hand_over_tasks() -> bool {
    !IS_SHUTTING_DOWN.load(Ordering::SeqCst)
        && Handle::try_current()
            .is_ok_and(|tokio| tokio.runtime_flavor() == RuntimeFlavor::MultiThread)
}

/// Ends the only runtime of this process, after the work of [`blocking`].
///
/// A runtime stops its timers without waiting for a thread that has handed its tasks over. The task on that thread would then
/// panic at its next timer.
pub fn shut_down(runtime: Runtime) {
    IS_SHUTTING_DOWN.store(true, Ordering::SeqCst);
    let end = Instant::now() + SHUTDOWN_BOUND;
    while IN_PROGRESS.load(Ordering::SeqCst) > 0 && Instant::now() < end {
        std::thread::sleep(SHUTDOWN_STEP);
    }
    std::thread::sleep(SHUTDOWN_STEP);
    drop(runtime);
}

#[cfg(test)]
mod tests {
    use super::blocking;

    #[test]
    fn other_tasks_run_meanwhile_on_a_runtime_with_one_worker() {
        let tokio = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(1)
            .build()
            .unwrap();
        let (tx, rx) = std::sync::mpsc::channel();
        let waits = tokio.spawn(async move { blocking(|| rx.recv()) });
        tokio.spawn(async move { tx.send(5) });
        assert_eq!(tokio.block_on(waits).unwrap(), Ok(5));
        assert_eq!(blocking(|| 5), 5, "outside of any runtime");
    }

    #[tokio::test]
    async fn work_runs_on_a_single_threaded_runtime() {
        assert_eq!(blocking(|| 5), 5);
    }
}
