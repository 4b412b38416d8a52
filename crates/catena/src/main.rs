//! The `catena` program. All code is in the library of the same name.

use std::process::ExitCode;

use catena_allocator as _;

fn main() -> ExitCode {
    catena::main()
}
