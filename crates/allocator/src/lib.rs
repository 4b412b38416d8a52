//! Internal: the memory allocator of `catena` and `catena-store`.
//!
//! It is a crate of its own, because every allocation runs code of the crate that declares the
//! allocator, and the profile `quick` does not optimise the crate `catena`.

use std::{thread, time::Duration};

use mimalloc::MiMalloc;

/// Most memory of a request to the store is freed by another thread than the one that allocated it.
/// With glibc's allocator, a put costs a tenth more CPU for that reason. Version 2 of mimalloc is not
/// used: there, a large block that another thread freed stays with the allocating thread until it
/// allocates again.
#[global_allocator]
static ALLOCATOR: MiMalloc = MiMalloc;

/// How often mimalloc is asked to return freed memory.
const RETURN_INTERVAL: Duration = Duration::from_secs(5);

/// Starts a thread that returns freed memory to the system.
///
/// mimalloc keeps freed memory for some seconds, and has no thread of its own: it returns that memory
/// only when the program frees more. A process that is idle after a burst would keep all of it.
pub fn return_freed_memory() {
    let repeat = || {
        loop {
            thread::sleep(RETURN_INTERVAL);
            mimalloc::collect(false);
        }
    };
    // The program also works without this thread.
    let _optional = thread::Builder::new().name("memory".into()).spawn(repeat);
}

#[cfg(test)]
#[cfg(target_os = "linux")]
mod tests {
    use std::{fs, hint::black_box};

    use super::*;

    fn resident_mib() -> usize {
        let status = fs::read_to_string("/proc/self/status").unwrap();
        let (_, rest) = status.split_once("RssAnon:").unwrap();
        let kib: usize = rest.split_whitespace().next().unwrap().parse().unwrap();
        kib >> 10
    }

    #[test]
    fn an_idle_process_returns_the_memory_of_a_burst() {
        return_freed_memory();
        let responses = black_box(vec![vec![1_u8; 300 << 10]; 400]);
        assert!(resident_mib() > 100);
        drop(responses);

        for _second in 0..60 {
            if resident_mib() < 30 {
                return;
            }
            thread::sleep(Duration::from_secs(1));
        }
        panic!("the process keeps {} MiB", resident_mib());
    }
}
