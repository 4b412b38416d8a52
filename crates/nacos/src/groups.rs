//! The groups of Nacos, and the applications that have their documents.
//!
//! | group | application |
//! |---|---|
//! | `DEFAULT_GROUP` | `default_group`, where version 0.1.0 stored its documents |
//! | a [built-in](is_built_in) name, such as `order` | `nacos.order` |
//! | any other | the same name |

use catena_config::SHARED;

/// The group that clients use by default.
pub(crate) const DEFAULT_GROUP: &str = "DEFAULT_GROUP";
const DEFAULT_APP: &str = "default_group";

/// The beginning of the names that are reserved for built-in services.
pub(crate) const RESERVED_PREFIX: &str = "catena-";

/// Keeps a team's documents apart from the settings of a built-in service with the same name.
const NAMESAKE_PREFIX: &str = "nacos.";

/// Whether Catena's own programs read the documents of an application. They can contain keys and
/// access rules. `modules` are the names of the built-in services.
fn is_built_in(application: &str, modules: &[&str]) -> bool {
    let name = application.split('@').next().unwrap_or_default();
    ["auth", "catena", SHARED].contains(&name)
        || name.starts_with(RESERVED_PREFIX)
        || modules.contains(&name)
}

/// The application of a group. It is never a built-in one.
pub fn application(group: &str, modules: &[&str]) -> String {
    if group == DEFAULT_GROUP {
        DEFAULT_APP.to_owned()
    } else if is_built_in(group, modules) {
        format!("{NAMESAKE_PREFIX}{group}")
    } else {
        group.to_owned()
    }
}

/// The group of an application. `None` if no group leads to it.
pub fn group<'a>(name: &'a str, modules: &[&str]) -> Option<&'a str> {
    let namesake = name.strip_prefix(NAMESAKE_PREFIX);
    let namesake = namesake.filter(|group| is_built_in(group, modules));
    let group = match name {
        DEFAULT_APP => DEFAULT_GROUP,
        other => namesake.unwrap_or(other),
    };
    (application(group, modules) == name).then_some(group)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_group_leads_to_a_built_in_application() {
        for (name, expected) in [
            (DEFAULT_GROUP, DEFAULT_APP),
            ("order", "nacos.order"),
            ("_shared", "nacos._shared"),
            ("ORDER", "ORDER"),
            ("nacos.shop", "nacos.shop"),
        ] {
            assert_eq!(application(name, &["order"]), expected);
            assert_eq!(group(expected, &["order"]), Some(name));
        }
        for name in ["order", "auth@prod", DEFAULT_GROUP] {
            assert_eq!(group(name, &["order"]), None);
        }
    }
}
