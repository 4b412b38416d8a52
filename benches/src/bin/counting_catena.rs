//! The program `catena` with an allocator that counts, for the command `proxy`.
//!
//! It takes the arguments of `catena`. Each TCP connection to the address in the variable
//! `ALLOCATIONS_ADDRESS` receives the number of allocations and reallocations so far.

use std::{alloc::System, env, io::Write, net::TcpListener, process::ExitCode, thread};

use anyhow::{Context, Result};
use stats_alloc::StatsAlloc;

#[global_allocator]
static ALLOCATOR: StatsAlloc<System> = StatsAlloc::system();

fn main() -> Result<ExitCode> {
    let address = env::var("ALLOCATIONS_ADDRESS").context("ALLOCATIONS_ADDRESS")?;
    let listener = TcpListener::bind(&address).context(address)?;
    thread::spawn(move || {
        for mut connection in listener.incoming().flatten() {
            let stats = ALLOCATOR.stats();
            // The reader reports a missing number.
            let _ = write!(connection, "{}", stats.allocations + stats.reallocations);
        }
    });
    Ok(catena::main())
}
