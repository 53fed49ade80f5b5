//! Limits the number of cells whose requests are judged at the same time.
//!
//! The visitors of such a cell and the start of its new version can each need a CPU. With two of them on two CPUs,
//! requests wait for seconds even without a release.

use std::num::NonZero;
use std::sync::{Condvar, Mutex};
use std::thread;

/// A semaphore with one permit for every two CPUs.
pub struct Turns {
    free: Mutex<usize>,
    returned: Condvar,
}

/// A permit, which is returned on drop.
pub struct Turn<'a>(&'a Turns);

impl Turns {
    pub fn new() -> Self {
        let cpus = thread::available_parallelism().map_or(1, NonZero::get);
        Self {
            free: Mutex::new(cpus.div_ceil(2)),
            returned: Condvar::new(),
        }
    }

    /// Waits for a permit.
    pub fn take(&self) -> Turn<'_> {
        let free = self.free.lock().expect("no holder panics");
        let mut free = self
            .returned
            .wait_while(free, |free| *free == 0)
            .expect("no holder panics");
        *free -= 1;
        Turn(self)
    }
}

impl Drop for Turn<'_> {
    fn drop(&mut self) {
        *self.0.free.lock().expect("no holder panics") += 1;
        self.0.returned.notify_one();
    }
}
