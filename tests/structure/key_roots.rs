//! Every root of the keys that Catena writes is in the table of `catena-key-roots`, or declared by its service.

use crate::sources::production;

/// Paths of HTTP that look like keys.
const OF_HTTP: [&str; 1] = ["api"];

/// The roots that a line names, as in `"/users/v1/…"` or `const KEY_ROOT: &str = "users"`.
fn roots_in(line: &str) -> Vec<&str> {
    let is_name = |name: &&str| {
        name.bytes()
            .all(|byte| byte.is_ascii_lowercase() || byte == b'-')
    };
    let in_keys = line
        .split("\"/")
        .skip(1)
        .filter_map(|text| Some(text.split_once("/v1/")?.0));
    let declared = line
        .split_once("KEY_ROOT: &str = \"")
        .and_then(|(_, rest)| rest.split('"').next());
    in_keys.chain(declared).filter(is_name).collect()
}

#[test]
fn every_root_is_in_the_table() {
    let mut checked = 0;
    for source in production("crates") {
        for (number, line) in &source.lines {
            for name in roots_in(line) {
                let is_listed =
                    catena::key_roots().any(|root| root.prefix == format!("/{name}/v1/"));
                assert!(
                    is_listed || OF_HTTP.contains(&name),
                    "{}:{number}: /{name}/v1/",
                    source.path
                );
                checked += 1;
            }
        }
    }
    assert!(checked > 50, "{checked}");
}
