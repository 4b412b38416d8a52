//! The `catena-store` program. Its commands are in `catena-member-cli`.

// Depending on that crate would compile all services.
#[path = "../../services/src/key_roots.rs"]
mod key_roots;

use std::process::ExitCode;

fn main() -> ExitCode {
    catena_allocator::return_freed_memory();
    let of_services = [&key_roots::USERS, &key_roots::CHAT, &key_roots::ORDER_CHAIN];
    catena_key_roots::declare(of_services.into_iter().flatten());
    catena_member_cli::store_program::main()
}
