//! Returns unused memory of long-running processes to the system. A node has one shim per container, and each of them
//! waits most of the time.

use std::ops::Range;

/// Returns memory that this process has used and doesn't need while it waits: pages of read-only files, which the kernel
/// can read again, and free memory of heap and stack.
pub fn release_unused() {
    if let Some(stack) = main_stack() {
        release_stack(stack);
    }
    // SAFETY: the callback has the expected type, and doesn't use the second argument.
    unsafe { libc::dl_iterate_phdr(Some(release_segments), std::ptr::null_mut()) };
    // SAFETY: returns free heap memory to the system; memory in use doesn't move.
    unsafe { libc::malloc_trim(0) };
}

/// Returns the addresses of the first thread's stack.
fn main_stack() -> Option<Range<usize>> {
    let maps = std::fs::read_to_string("/proc/self/maps").ok()?;
    let line = maps.lines().rfind(|line| line.ends_with("[stack]"))?;
    let (from, to) = line.split(' ').next()?.split_once('-')?;
    Some(usize::from_str_radix(from, 16).ok()?..usize::from_str_radix(to, 16).ok()?)
}

/// Returns the pages of the segments of a program or library that are never written: its code and its constants.
unsafe extern "C" fn release_segments(
    object: *mut libc::dl_phdr_info,
    _: usize,
    _: *mut libc::c_void,
) -> libc::c_int {
    // SAFETY: the C library passes a valid description with this number of headers.
    let (base, headers) = unsafe {
        let object = &*object;
        (
            object.dlpi_addr,
            std::slice::from_raw_parts(object.dlpi_phdr, object.dlpi_phnum.into()),
        )
    };
    let Some(page) = page_size() else {
        return 1;
    };
    for header in headers {
        let start = base.wrapping_add(header.p_vaddr) as usize;
        // Only whole pages: the others may be shared with a writable segment.
        let (from, to) = (
            start.next_multiple_of(page),
            (start + header.p_memsz as usize) / page * page,
        );
        if header.p_type == libc::PT_LOAD && header.p_flags & libc::PF_W == 0 && from < to {
            // SAFETY: these pages equal those of their file, from which they are read again when they are used.
            unsafe { libc::madvise(from as *mut libc::c_void, to - from, libc::MADV_DONTNEED) };
        }
    }
    0
}

fn page_size() -> Option<usize> {
    // SAFETY: reads a constant of the system.
    usize::try_from(unsafe { libc::sysconf(libc::_SC_PAGESIZE) }).ok()
}

/// Returns the pages that deeper calls have used, if this thread runs on `stack`.
#[inline(never)]
fn release_stack(stack: Range<usize>) {
    /// Bytes below this function's variable that stay, for its own frame and that of the system call.
    const MARGIN: usize = 4096;
    let variable = 0_u8;
    let here = std::hint::black_box(&raw const variable).addr();
    if let (true, Some(page)) = (stack.contains(&here), page_size()) {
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
