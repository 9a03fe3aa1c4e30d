//! The program's allocator: the C library's, with a cache of small blocks for each thread that asks for one.
//!
//! A request allocates and frees thousands of small blocks. glibc caches seven of each size, and musl none. A
//! thread without a cache keeps no memory, so the supervisors of tasks stay small.

#![expect(unsafe_code, reason = "an allocator has no safe interface")]

use std::alloc::{GlobalAlloc, Layout, System};
use std::cell::Cell;
use std::ptr;

/// The difference between two size classes, in bytes.
const STEP: usize = 16;
/// The size of the first class. The classes then have the same sizes as glibc's blocks.
const SMALLEST: usize = 24;
/// The last class with that difference, and its size.
const FINE: usize = 95;
const FINE_BYTES: usize = SMALLEST + FINE * STEP;
/// The difference between the further classes, which hold the futures and the buffer of a request.
const COARSE_STEP: usize = 512;
const CLASSES: usize = FINE + 14;
/// The alignment that `malloc` guarantees.
const ALIGN: usize = 2 * size_of::<usize>();
/// The most bytes in one cache. A full cache is emptied, so sizes that are no longer used do not stay in it.
const CACHE_BYTES: usize = 512 << 10;
/// The same for a cache that is often full, as when hundreds of requests end together.
const BUSY_CACHE_BYTES: usize = 4 << 20;
/// A full cache adds this to the pressure, and each pause of the thread takes away one.
const OVERFLOW: u32 = 64;
/// The pressure above which a cache is busy.
const BUSY: u32 = 16 * OVERFLOW;

struct Cache {
    is_open: Cell<bool>,
    bytes: Cell<usize>,
    pressure: Cell<u32>,
    /// A list of free blocks for each class. A block begins with the address of the next one, or with null.
    free: [Cell<*mut u8>; CLASSES],
}

thread_local! {
    // A constant without a destructor: access never allocates, and works while the thread exits.
    static CACHE: Cache = const {
        Cache {
            is_open: Cell::new(false),
            bytes: Cell::new(0),
            pressure: Cell::new(0),
            free: [const { Cell::new(ptr::null_mut()) }; CLASSES],
        }
    };
}

/// Calls `work` with the cache of this thread. `LocalKey::with` is not inlined in code that is optimised for size.
#[inline(always)]
fn with_cache<T>(work: impl FnOnce(&Cache) -> T) -> T {
    let cache = CACHE.try_with(ptr::from_ref).expect("the cache has no destructor");
    // SAFETY: the cache lasts as long as this thread, and the reference does not leave the call.
    work(unsafe { &*cache })
}

/// A size class, below [`CLASSES`].
#[derive(Clone, Copy, PartialEq, Eq)]
struct Class(usize);

impl Class {
    #[inline(always)]
    fn of(layout: Layout) -> Option<Self> {
        let class = match layout.size().checked_sub(FINE_BYTES) {
            None => layout.size().saturating_sub(SMALLEST - STEP + 1) / STEP,
            Some(more) => FINE + more.div_ceil(COARSE_STEP),
        };
        (class < CLASSES && layout.align() <= ALIGN).then_some(Self(class))
    }

    #[inline(always)]
    fn layout(self) -> Layout {
        let size = SMALLEST + self.0 * STEP + self.0.saturating_sub(FINE) * (COARSE_STEP - STEP);
        // SAFETY: the alignment is a power of two, and the size is small.
        unsafe { Layout::from_size_align_unchecked(size, ALIGN) }
    }
}

impl Cache {
    #[inline]
    fn take(&self, class: Class) -> Option<*mut u8> {
        let block = Some(self.free[class.0].get()).filter(|it| !it.is_null())?;
        // SAFETY: the list owns the block, and `put` has written an address to its start.
        let next = unsafe { block.cast::<*mut u8>().read() };
        self.free[class.0].set(next);
        // SAFETY: a prefetch accepts any address. It keeps the next call from waiting for memory.
        #[cfg(target_arch = "x86_64")]
        unsafe {
            std::arch::x86_64::_mm_prefetch(next.cast(), std::arch::x86_64::_MM_HINT_T0);
        }
        self.bytes.set(self.bytes.get() - class.layout().size());
        Some(block)
    }

    /// # Safety
    /// The block comes from `System` with the layout of `class`, and is no longer used.
    #[inline]
    unsafe fn put(&self, class: Class, block: *mut u8) {
        if !self.is_open.get() {
            // SAFETY: the caller guarantees it.
            return unsafe { System.dealloc(block, class.layout()) };
        }
        // SAFETY: the block is unused, and its size and alignment suffice for an address.
        unsafe { block.cast::<*mut u8>().write(self.free[class.0].replace(block)) };
        self.bytes.set(self.bytes.get() + class.layout().size());
        let pressure = self.pressure.get();
        if self.bytes.get() > if pressure > BUSY { BUSY_CACHE_BYTES } else { CACHE_BYTES } {
            self.pressure.set(pressure.min(BUSY) + OVERFLOW);
            self.empty();
        }
    }

    #[cold]
    fn empty(&self) {
        for class in (0..CLASSES).map(Class) {
            while let Some(block) = self.take(class) {
                // SAFETY: `put` accepts only blocks from `System` with this layout.
                unsafe { System.dealloc(block, class.layout()) };
            }
        }
    }
}

/// The allocator, for `#[global_allocator]`. Any thread may free a block.
#[derive(Debug)]
pub struct Allocator;

impl Allocator {
    /// Gives the calling thread a cache. The thread must call [`Self::close_cache`] before it exits, or the cached
    /// blocks leak. Call this at each pause of the thread, so that a cache that has grown shrinks again.
    pub fn open_cache() {
        with_cache(|cache| {
            cache.is_open.set(true);
            cache.pressure.set(cache.pressure.get().saturating_sub(1));
        });
    }

    /// Returns the C library's free pages to the kernel. musl does that by itself.
    pub fn trim() {
        // SAFETY: the function has no preconditions.
        #[cfg(target_env = "gnu")]
        unsafe {
            libc::malloc_trim(0);
        }
    }

    /// Lets each freed large block return to the kernel. glibc raises its limit for that to the largest
    /// block so far, and would keep the 16 MiB of a key derivation for each thread. Its lists of small blocks are
    /// turned off too: they keep the end of a thread's heap from returning, even with [`Self::trim`].
    pub fn return_large_blocks() {
        // SAFETY: the function has no preconditions.
        #[cfg(target_env = "gnu")]
        unsafe {
            libc::mallopt(libc::M_MMAP_THRESHOLD, 1 << 20);
            libc::mallopt(libc::M_TRIM_THRESHOLD, 1 << 20);
            libc::mallopt(libc::M_MXFAST, 0);
        }
    }

    /// Frees the cache of the calling thread, if it has one.
    pub fn close_cache() {
        with_cache(|cache| {
            cache.is_open.set(false);
            cache.empty();
        });
    }
}

// SAFETY: every block comes from `System`. If its layout has a class, it has the layout of that class on all
// threads, which is at least as large and as aligned. A cached block is in one list, and is handed out once.
unsafe impl GlobalAlloc for Allocator {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        let class = Class::of(layout);
        match class.and_then(|class| with_cache(|cache| cache.take(class))) {
            Some(block) => block,
            // SAFETY: neither size is zero.
            None => unsafe { System.alloc(class.map_or(layout, Class::layout)) },
        }
    }

    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        // SAFETY: neither size is zero.
        unsafe { System.alloc_zeroed(Class::of(layout).map_or(layout, Class::layout)) }
    }

    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        // SAFETY: the caller gives up the block. The same layout has the same class as at the allocation.
        unsafe {
            match Class::of(layout) {
                Some(class) => with_cache(|cache| cache.put(class, block)),
                None => System.dealloc(block, layout),
            }
        }
    }

    unsafe fn realloc(&self, block: *mut u8, old: Layout, size: usize) -> *mut u8 {
        // SAFETY: the caller guarantees that the block has the layout `old`, and that the new layout is valid. The
        // copied bytes fit into both blocks.
        unsafe {
            let new = Layout::from_size_align_unchecked(size, old.align());
            match (Class::of(old), Class::of(new)) {
                (None, None) => System.realloc(block, old, size),
                (before, after) if before == after => block,
                _ => {
                    let moved = self.alloc(new);
                    if !moved.is_null() {
                        ptr::copy_nonoverlapping(block, moved, old.size().min(size));
                        self.dealloc(block, old);
                    }
                    moved
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn layout(size: usize, align: usize) -> Layout {
        Layout::from_size_align(size, align).expect("a valid layout")
    }

    fn cached() -> usize {
        with_cache(|cache| cache.bytes.get())
    }

    #[test]
    fn blocks_keep_content_and_alignment_through_all_sizes() {
        Allocator::open_cache();
        for align in [1, 8, 16, 128] {
            // SAFETY: each call gets the block's current layout, and only written bytes are read.
            unsafe {
                let (mut block, mut old, mut mark) =
                    (Allocator.alloc_zeroed(layout(1, align)), 1, 0_u8);
                for size in (2..9000).chain((1..9000).rev()) {
                    assert!(
                        Class::of(layout(size, align)).is_none_or(|it| it.layout().size() >= size)
                    );
                    block = Allocator.realloc(block, layout(old, align), size);
                    assert_eq!(block.addr() % align, 0);
                    assert_eq!(
                        std::slice::from_raw_parts(block, old.min(size)),
                        vec![mark; old.min(size)]
                    );
                    (old, mark) = (size, mark.wrapping_add(1));
                    block.write_bytes(mark, size);
                }
                Allocator.dealloc(block, layout(old, align));
            }
        }
        Allocator::close_cache();
    }

    #[test]
    fn only_an_open_cache_keeps_blocks_and_it_is_bounded() {
        let churn = |count| {
            // SAFETY: each block is freed once, with its layout.
            unsafe {
                let blocks = Vec::from_iter((0..count).map(|_| Allocator.alloc(layout(1000, 8))));
                blocks.into_iter().for_each(|it| Allocator.dealloc(it, layout(1000, 8)));
            }
            cached()
        };
        assert_eq!(churn(10), 0);
        Allocator::open_cache();
        assert_eq!([churn(10), churn(10)], [10_000; 2]);
        assert!(churn(2000) <= CACHE_BYTES);
        assert!(churn(20_000) <= BUSY_CACHE_BYTES);
        assert!(churn(2000) > CACHE_BYTES, "the cache has grown");
        (0..OVERFLOW).for_each(|_pause| Allocator::open_cache());
        assert!(churn(1) <= CACHE_BYTES);
        Allocator::close_cache();
        assert_eq!(cached(), 0);
    }
}
