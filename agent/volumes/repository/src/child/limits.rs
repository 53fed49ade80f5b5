//! Keeps the process from competing with containers for processors, disks and memory.

use nix::sched::{CpuSet, sched_getaffinity, sched_setaffinity};

use nix::unistd::Pid;

use crate::request::AnyOperation;

/// rustic_core starts threads and fills buffers for each processor that it may use.
const PROCESSORS_MAX: usize = 8;

/// Applies the limits to this thread and to later ones. A limit that is refused stays as it was.
pub fn apply() {
    // SAFETY: none of the calls takes a pointer, and the process has one thread.
    unsafe {
        // Chunks and packs reuse their memory, instead of mapping and clearing it each time.
        libc::mallopt(libc::M_MMAP_THRESHOLD, 32 << 20);
        libc::mallopt(libc::M_TRIM_THRESHOLD, 64 << 20);
        // Each arena would keep the memory of its own peak.
        libc::mallopt(libc::M_ARENA_MAX, 1);
    }
    let _ = nix::sys::prctl::set_name(c"clusterd-backup");
    // Only the index grows with the repository, by about 100 bytes for each MiB or small file.
    support::child::limit_memory();
    let _ = limit_processors();
}

/// Makes this process background work, unless a user or the upload of a database's WAL waits for it. The process must have one thread.
pub fn set_priority(operation: &AnyOperation) {
    use AnyOperation::*;
    match operation {
        Open(_) | Exists(_) | List(_) | LastPiece(_) | Ship(_) | CatchUp(_) => {}
        Backup(_) | Restore(_) | Forget(_) | Check(_) | ReadFile(_) | Prune(_) | Fold(_)
        | FetchLog(_) => {
            support::background::enter();
        }
    }
}

fn limit_processors() -> nix::Result<()> {
    let allowed = sched_getaffinity(Pid::from_raw(0))?;
    let all = (0..CpuSet::count()).filter(|&processor| allowed.is_set(processor) == Ok(true));
    let mut chosen = CpuSet::new();
    for processor in all.rev().take(PROCESSORS_MAX) {
        chosen.set(processor)?;
    }
    sched_setaffinity(Pid::from_raw(0), &chosen)
}
