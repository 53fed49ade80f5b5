//! Returns unused memory of long-running processes to the system. A node has one shim per container, and each of them
//! waits most of the time.

/// Returns memory that this process has used and doesn't need while it waits: pages of read-only files, which the kernel
/// can read again, and free memory of heap and stack.
pub fn release_unused() {
    let Ok(maps) = std::fs::read_to_string("/proc/self/smaps") else {
        return;
    };
    let mut file: Option<(usize, usize)> = None;
    for line in maps.lines() {
        let mut fields = line.split_ascii_whitespace();
        match (fields.next(), fields.next()) {
            (Some(range), Some(flags)) if flags.len() == 4 && range.contains('-') => {
                let backed = fields.nth(3).is_some_and(|path| path.starts_with('/'));
                let read_only = flags.starts_with('r') && !flags.contains('w');
                let ends = range.split_once('-').and_then(|(from, to)| {
                    Some((
                        usize::from_str_radix(from, 16).ok()?,
                        usize::from_str_radix(to, 16).ok()?,
                    ))
                });
                if let Some((from, to)) = ends.filter(|_| line.ends_with("[stack]")) {
                    release_stack(from..to);
                }
                file = ends.filter(|_| backed && read_only);
            }
            // All pages of the mapping are unmodified pages of its file.
            (Some("Anonymous:"), Some("0")) => {
                if let Some((from, to)) = file.take() {
                    // SAFETY: a read-only mapping of a file without a page of our own in it; dropped pages are read
                    // again from the file when they are used.
                    unsafe {
                        libc::madvise(from as *mut libc::c_void, to - from, libc::MADV_DONTNEED)
                    };
                }
            }
            (Some("Anonymous:"), _) => file = None,
            _ => {}
        }
    }
    // SAFETY: returns free heap memory to the system; memory in use doesn't move.
    unsafe { libc::malloc_trim(0) };
}

/// Returns the pages that deeper calls have used, if this thread runs on `stack`.
#[inline(never)]
fn release_stack(stack: std::ops::Range<usize>) {
    /// Bytes below this function's variable that stay, for its own frame and that of the system call.
    const MARGIN: usize = 4096;
    let variable = 0_u8;
    let here = std::hint::black_box(&raw const variable).addr();
    // SAFETY: reads a constant of the system.
    let page = usize::try_from(unsafe { libc::sysconf(libc::_SC_PAGESIZE) });
    if let (true, Ok(page)) = (stack.contains(&here), page) {
        let unused = here.saturating_sub(stack.start + MARGIN) / page * page;
        // SAFETY: the stack grows downwards, so whole pages below this function's frame belong to calls that have returned.
        unsafe {
            libc::madvise(
                stack.start as *mut libc::c_void,
                unused,
                libc::MADV_DONTNEED,
            )
        };
    }
}
