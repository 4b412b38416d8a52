//! The `catena` program. All code is in the library of the same name.

use std::process::ExitCode;

fn main() -> ExitCode {
    catena_allocator::return_freed_memory();
    catena::main()
}
