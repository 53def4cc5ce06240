//! The global allocator of the server, the benchmarks and the simulator.
//!
//! The `mimalloc` crate requests an explicit alignment for every allocation, which takes a slow path unless
//! the size is a power of two. Nearly all of our allocations need only the default alignment. For the choice
//! of mimalloc, see `docs/contributing/dependencies.md`.

#![expect(unsafe_code, reason = "an allocator is an unsafe trait around C functions")]

use std::alloc::{GlobalAlloc, Layout};

use libmimalloc_sys as mi;

/// The default alignment of blocks of at least this size.
const ALIGN_GIVEN: usize = 16;

/// mimalloc, using its aligned entry points only when necessary.
#[derive(Debug, Clone, Copy)]
pub struct Allocator;

impl Allocator {
    /// Returns this thread's freed pages and other unused memory to the system. mimalloc otherwise keeps them until the
    /// next allocation, which an idle server never makes.
    pub fn give_back() {
        // SAFETY: it takes no pointer, and may be called at any time from any thread.
        unsafe { mi::mi_collect(true) }
    }
}

/// Whether a block of this size has this alignment by default.
fn is_aligned_anyway(size: usize, align: usize) -> bool {
    align <= ALIGN_GIVEN && align <= size
}

// SAFETY: blocks have the requested size and alignment. Those of at least 16 bytes start at multiples of 16, smaller
// ones at multiples of their size rounded up to 8, and stricter alignments are requested explicitly. All these mimalloc
// functions accept each other's blocks.
unsafe impl GlobalAlloc for Allocator {
    #[inline]
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        let (size, align) = (layout.size(), layout.align());
        // SAFETY: the caller's size is not 0, and an alignment is a power of two.
        unsafe {
            if is_aligned_anyway(size, align) {
                mi::mi_malloc(size)
            } else {
                mi::mi_malloc_aligned(size, align)
            }
        }
        .cast()
    }

    #[inline]
    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        let (size, align) = (layout.size(), layout.align());
        // SAFETY: as for `alloc`.
        unsafe {
            if is_aligned_anyway(size, align) {
                mi::mi_zalloc(size)
            } else {
                mi::mi_zalloc_aligned(size, align)
            }
        }
        .cast()
    }

    #[inline]
    unsafe fn dealloc(&self, block: *mut u8, _: Layout) {
        // SAFETY: the caller's block is one of ours and still allocated.
        unsafe { mi::mi_free(block.cast()) }
    }

    #[inline]
    unsafe fn realloc(&self, block: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        let (block, align) = (block.cast(), layout.align());
        // SAFETY: as for `dealloc` and `alloc`.
        unsafe {
            if is_aligned_anyway(size, align) {
                mi::mi_realloc(block, size)
            } else {
                mi::mi_realloc_aligned(block, size, align)
            }
        }
        .cast()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn blocks_have_the_requested_alignment_and_keep_their_contents() {
        for align in [1, 2, 4, 8, 16, 32, 128] {
            for size in (1..200).chain([1_000, 1_025, 3_000, 70_000]) {
                let layout = Layout::from_size_align(size, align).expect("a layout");
                // SAFETY: the size is not 0, and blocks are used within their size and freed once.
                unsafe {
                    let block = Allocator.alloc(layout);
                    assert!(block.addr().is_multiple_of(align), "{size} bytes at multiples of {align}");
                    block.write_bytes(7, size);
                    let grown = Allocator.realloc(block, layout, size * 2);
                    assert!(
                        grown.addr().is_multiple_of(align),
                        "{size} bytes grown, at multiples of {align}"
                    );
                    assert!(std::slice::from_raw_parts(grown, size).iter().all(|byte| *byte == 7));
                    let layout = Layout::from_size_align(size * 2, align).expect("a layout");
                    Allocator.dealloc(grown, layout);
                    let zeroed = Allocator.alloc_zeroed(layout);
                    assert!(std::slice::from_raw_parts(zeroed, size * 2).iter().all(|byte| *byte == 0));
                    Allocator.dealloc(zeroed, layout);
                }
            }
        }
    }
}
