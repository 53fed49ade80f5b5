//! Overlaps requests to the storage.

use std::thread;

use crate::error::Result;

/// Applies `work` to all items on at most `threads` threads, and keeps their order.
pub fn map<T: Sync, R: Send>(
    items: &[T],
    threads: usize,
    work: impl Fn(&T) -> Result<R> + Sync,
) -> Result<Vec<R>> {
    let work_on = |items: &[T]| items.iter().map(&work).collect::<Result<Vec<R>>>();
    if items.len() <= 1 {
        return work_on(items);
    }
    thread::scope(|scope| {
        let shares = items.chunks(items.len().div_ceil(threads));
        let running: Vec<_> = shares.map(|share| scope.spawn(|| work_on(share))).collect();
        let mut results = Vec::with_capacity(items.len());
        for thread in running {
            results.extend(thread.join().expect("a panic ends the process")?);
        }
        Ok(results)
    })
}
