//! Only the crate `services` knows users, chat and orders.

use crate::sources::production;

/// The binary's list of modules, and the list of the generated stubs.
const EXCEPTIONS: [&str; 2] = ["crates/catena/src/modules.rs", "crates/api/src/lib.rs"];

/// The modules of `catena-api` with the stubs of the shop.
const STUBS: [&str; 6] = [
    "example",
    "inventory",
    "notification",
    "order",
    "payment",
    "user",
];

/// The beginnings of the shop's gRPC names.
const PACKAGES: [&str; 7] = [
    "catena.inventory.",
    "catena.notification.",
    "catena.order.",
    "catena.payment.",
    "catena.user.",
    "example.ChatService",
    "example.UserService",
];

/// The first segments of the shop's routes and key roots.
const PATHS: [&str; 9] = [
    "balance",
    "chat",
    "notifications",
    "order-chain",
    "orders",
    "products",
    "stock",
    "user",
    "users",
];

/// Whether a line has a path whose first segment is one of the shop's.
fn has_path(line: &str) -> bool {
    line.match_indices('/').any(|(slash, _)| {
        let is_first = line[..slash].ends_with(['"', ' ', '`', '=']);
        let is_separator = |character: char| !character.is_alphanumeric() && character != '-';
        let segment = line[slash + 1..].split(is_separator).next();
        is_first && segment.is_some_and(|segment| PATHS.contains(&segment))
    })
}

/// Whether an import of `catena_api` in this code has a module of the shop.
fn imports_stubs(code: &str) -> bool {
    code.split("catena_api::").skip(1).any(|rest| {
        let import = rest.split([';', '(']).next().unwrap_or_default();
        let mut words =
            import.split(|character: char| !character.is_alphanumeric() && character != '_');
        words.any(|word| STUBS.contains(&word))
    })
}

#[test]
fn no_other_crate_knows_the_shop() {
    let mut found = Vec::new();
    for source in production("crates") {
        let is_example = source.path.contains("/examples/");
        if source.path.starts_with("crates/services/")
            || is_example
            || EXCEPTIONS.contains(&&*source.path)
        {
            continue;
        }

        let code: String = source.lines.iter().map(|(_, line)| &**line).collect();
        if imports_stubs(&code) {
            found.push(format!("{}: imports stubs of the shop", source.path));
        }
        for (number, line) in &source.lines {
            if has_path(line) || PACKAGES.iter().any(|package| line.contains(package)) {
                found.push(format!("{}:{number}: {}", source.path, line.trim()));
            }
        }
    }
    assert!(found.is_empty(), "{}", found.join("\n"));
}

#[test]
fn routes_key_roots_and_stubs_of_the_shop_are_recognised() {
    for line in [
        r#"get("/users/{id}")"#,
        r#""POST /orders""#,
        r#"root("/chat/v1/")"#,
    ] {
        assert!(has_path(line), "{line}");
    }
    for line in [
        r#""/v1/auth/users/login""#,
        r#""/usr/bin""#,
        r#""https://chat.example""#,
    ] {
        assert!(!has_path(line), "{line}");
    }
    assert!(imports_stubs(
        "use catena_api::{etcd::authpb, order::Order};"
    ));
    assert!(!imports_stubs(
        "use catena_api::etcd::authpb; let user = 1;"
    ));
}
