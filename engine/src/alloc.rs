//! Allocator settings that keep large buffers mapped between calls, and on few pages.

/// Raises glibc's mmap and trim thresholds to 1 GiB where it lets us, so that big buffers are not unmapped and faulted
/// in again (a large part of the CPU time of tensor programs otherwise). Call once at the start of a binary; does
/// nothing on other C libraries.
pub fn tune_allocator() {
    #[cfg(all(target_os = "linux", target_env = "gnu"))]
    // SAFETY: mallopt only changes allocator parameters; these two are documented and any value is valid.
    unsafe {
        // Older versions refuse more than 32 MiB.
        if libc::mallopt(libc::M_MMAP_THRESHOLD, 1 << 30) == 0 {
            libc::mallopt(libc::M_MMAP_THRESHOLD, 32 << 20);
        }
        libc::mallopt(libc::M_TRIM_THRESHOLD, 1 << 30);
    }
}

/// Asks for huge pages under memory that is not written yet: a matrix product would miss the TLB once a row.
/// Only advice; the kernel may have none.
pub(crate) fn advise_huge_pages<T>(memory: &[T]) {
    const HUGE: usize = 2 << 20;
    let at = memory.as_ptr().cast::<u8>();
    let skipped = at.addr().wrapping_neg() % HUGE;
    let bytes = size_of_val(memory).saturating_sub(skipped) / HUGE * HUGE;
    if bytes > 0 {
        #[cfg(target_os = "linux")]
        // SAFETY: the pages lie inside `memory`, and this advice changes none of their contents.
        unsafe {
            libc::madvise(at.add(skipped).cast_mut().cast(), bytes, libc::MADV_HUGEPAGE);
        }
    }
}
