//! Measures the memory that a parser uses.

use std::{
    alloc::{GlobalAlloc, Layout, System},
    sync::atomic::{AtomicUsize, Ordering::Relaxed},
};

/// The system allocator, with a record of the largest number of allocated bytes.
struct MeasuringAllocator;

static ALLOCATED: AtomicUsize = AtomicUsize::new(0);
static HIGHEST: AtomicUsize = AtomicUsize::new(0);

#[global_allocator]
static ALLOCATOR: MeasuringAllocator = MeasuringAllocator;

#[allow(unsafe_code, reason = "an allocator must be unsafe")]
// SAFETY: all calls are forwarded to the system allocator unchanged.
unsafe impl GlobalAlloc for MeasuringAllocator {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        record_allocation(layout.size());
        unsafe { System.alloc(layout) }
    }

    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        record_allocation(layout.size());
        unsafe { System.alloc_zeroed(layout) }
    }

    unsafe fn dealloc(&self, pointer: *mut u8, layout: Layout) {
        ALLOCATED.fetch_sub(layout.size(), Relaxed);
        unsafe { System.dealloc(pointer, layout) }
    }

    unsafe fn realloc(&self, pointer: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        record_allocation(size);
        ALLOCATED.fetch_sub(layout.size(), Relaxed);
        unsafe { System.realloc(pointer, layout, size) }
    }
}

fn record_allocation(bytes: usize) {
    let now = ALLOCATED.fetch_add(bytes, Relaxed) + bytes;
    HIGHEST.fetch_max(now, Relaxed);
}

/// Limit for the memory of a parser.
#[derive(Clone, Copy, Debug)]
pub struct MemoryLimit {
    /// Independent of the input.
    pub fixed: usize,
    /// For each byte of the input.
    pub per_byte: usize,
}

/// Runs a parser, and checks that it does not exceed its memory limit.
pub fn with_limit<T>(limit: MemoryLimit, input: &[u8], read: impl FnOnce() -> T) -> T {
    let before = ALLOCATED.load(Relaxed);
    HIGHEST.store(before, Relaxed);
    let result = read();
    let took = HIGHEST.load(Relaxed).saturating_sub(before);
    let most = limit.fixed + limit.per_byte * input.len();
    assert!(
        took <= most,
        "{took} bytes of memory for {} bytes of input, the limit is {most}",
        input.len()
    );
    result
}
