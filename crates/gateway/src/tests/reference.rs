//! Generates `docs/reference/gateway-keys.md` from the comments of the settings, and checks the examples
//! there and in the rest of the manual.
//!
//! ```text
//! UPDATE=1 cargo test --lib reference
//! ```

use std::{
    fmt::Write,
    fs,
    path::{Path, PathBuf},
};

use serde_json::{Value, json};

use super::holes::remarks;
use crate::LiveFeatureSettings;

/// A table of the gateway's document.
struct Section {
    title: &'static str,
    /// The file below `src/` with the struct for the table, and the name of that struct.
    source: (&'static str, &'static str),
    /// The lines below `gateway:` in which an example takes the place of `…`.
    frame: &'static str,
}

const SECTIONS: [Section; 12] = [
    Section {
        title: "A route",
        source: ("routing/settings/keys.rs", "Fields"),
        frame: "routes:\n  - …",
    },
    Section {
        title: "An entry of `services`",
        source: ("routing/settings/target.rs", "Fields"),
        frame: "routes:\n  - path: /shop/**\n    services:\n      - …",
    },
    Section {
        title: "`auth-request` of a route",
        source: ("routing/settings/auth_request.rs", "Fields"),
        frame: "routes:\n  - path: /shop/**\n    service: shop\n    auth-request: …",
    },
    Section {
        title: "`request-headers` and `response-headers`",
        source: ("routing/settings/header_changes.rs", "HeaderFields"),
        frame: "routes:\n  - path: /shop/**\n    service: shop\n    response-headers: …",
    },
    Section {
        title: "The table `web`",
        source: ("web/settings.rs", "Fields"),
        frame: "web: …",
    },
    Section {
        title: "A site",
        source: ("web/site.rs", "SiteSettings"),
        frame: "web:\n  sites:\n    - …",
    },
    Section {
        title: "The table `cors`",
        source: ("web/cors.rs", "Fields"),
        frame: "web:\n  cors: …",
    },
    Section {
        title: "The table `policies`",
        source: ("policies/settings/mod.rs", "Fields"),
        frame: "policies: …",
    },
    Section {
        title: "A policy",
        source: ("policies/settings/path.rs", "Fields"),
        frame: "policies:\n  paths:\n    - …",
    },
    Section {
        title: "A rate limit",
        source: ("policies/settings/limit.rs", "Fields"),
        frame: "policies:\n  paths:\n    - path: /**\n      limits:\n        - …",
    },
    Section {
        title: "An entry of `open-responses`",
        source: ("policies/settings/open_limit.rs", "OpenLimitSettings"),
        frame: "policies:\n  paths:\n    - path: /**\n      open-responses:\n        - …",
    },
    Section {
        title: "An entry of `groups`",
        source: ("routing/document/groups.rs", "Fields"),
        frame: "groups:\n  shop: …",
    },
];

const INTRODUCTION: &str = "\
# Keys of routes, sites and policies

<!-- Generated from the code: UPDATE=1 cargo test --lib reference -->

These are the keys below `gateway` in the gateway's [documents](../gateway/overview.md#settings). The guides explain
[routes](../gateway/routes.md), [restrictions](../gateway/restrictions.md), [sites](../gateway/browsers.md) and
[policies](../gateway/overload.md). The keys of `upstreams` have [a page of their own](../services/upstreams.md).
";

/// A field of a struct, with the parts of its comment.
#[derive(Debug, Default)]
struct Key {
    name: String,
    about: Vec<String>,
    default: String,
    example: String,
}

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")
}

impl Section {
    fn keys(&self) -> Vec<Key> {
        let (file, name) = self.source;
        let source = fs::read_to_string(root().join("crates/gateway/src").join(file)).unwrap();
        let (_, fields) = source.split_once(&format!("struct {name} {{\n")).unwrap();
        let (fields, _) = fields.split_once("\n}\n").unwrap();

        let mut keys = vec![Key::default()];
        for line in fields.lines().map(str::trim) {
            let key = keys.last_mut().unwrap();
            if let Some(default) = line.strip_prefix("/// Default: ") {
                key.default = default.to_owned();
            } else if let Some(example) = line.strip_prefix("/// Example: ") {
                key.example = example.trim_matches('`').to_owned();
            } else if let Some(text) = line.strip_prefix("/// ") {
                key.about.push(text.to_owned());
            } else if !line.starts_with(['#', '/']) {
                let (field, _) = line.split_once(':').unwrap();
                key.name = field.rsplit(' ').next().unwrap().replace('_', "-");
                keys.push(Key::default());
            }
        }
        keys.pop();
        keys
    }

    /// A whole document with this table in it.
    fn document(&self, table: &str) -> String {
        let lines = self.frame.replace('…', table).replace('\n', "\n  ");
        format!("gateway:\n  {lines}")
    }
}

fn table(document: &str) -> Value {
    let document: Value = serde_yaml_ng::from_str(document).unwrap();
    document["gateway"].clone()
}

#[test]
fn reference_of_keys_is_current() {
    let mut page = INTRODUCTION.to_owned();
    for section in &SECTIONS {
        writeln!(page, "\n## {}", section.title).unwrap();
        for key in section.keys() {
            let is_complete = !key.about.is_empty() && !key.default.is_empty();
            let shows_key = key.example.contains(&format!(" {}: ", key.name));
            assert!(
                is_complete && shows_key,
                "a key needs a text, a default and an example: {key:?}"
            );

            let (name, about, default) = (&key.name, key.about.join("\n"), &key.default);
            let default = if default == "required" {
                "Required.".to_owned()
            } else {
                format!("Default: {default}.")
            };
            let example = section.document(&key.example);
            writeln!(
                page,
                "\n### `{name}`\n\n{about}\n\n{default}\n\n```yaml\n{example}\n```"
            )
            .unwrap();
        }
    }

    let path = root().join("docs/reference/gateway-keys.md");
    if std::env::var_os("UPDATE").is_some() {
        fs::write(&path, &page).unwrap();
    }
    let is_current = fs::read_to_string(&path).is_ok_and(|committed| committed == page);
    assert!(
        is_current,
        "gateway-keys.md is out of date: run UPDATE=1 cargo test --lib reference"
    );
}

#[test]
fn reference_has_every_key_that_the_parser_knows() {
    for section in &SECTIONS {
        let unknown = table(&section.document("{ nonsense: 1 }"));
        let error = serde_json::from_value::<LiveFeatureSettings>(unknown)
            .unwrap_err()
            .to_string();

        // The error lists the known keys in backticks. `host` can be another name of `hosts`.
        let known = error
            .split('`')
            .skip(3)
            .step_by(2)
            .filter(|name| *name != "host");
        let documented = section
            .keys()
            .into_iter()
            .map(|key| key.name)
            .filter(|name| name != "host");
        assert_eq!(Vec::from_iter(known), Vec::from_iter(documented), "{error}");
    }
}

/// The blocks of YAML in the manual, each with its page.
fn examples() -> Vec<(PathBuf, String)> {
    let mut pending = vec![root().join("docs"), root().join("README.md")];
    let mut examples = Vec::new();
    while let Some(path) = pending.pop() {
        if path.is_dir() {
            pending.extend(
                fs::read_dir(path)
                    .unwrap()
                    .map(|entry| entry.unwrap().path()),
            );
        } else if path.extension().is_some_and(|ending| ending == "md") {
            for rest in fs::read_to_string(&path)
                .unwrap()
                .split("```yaml\n")
                .skip(1)
            {
                examples.push((path.clone(), rest.split("```").next().unwrap().to_owned()));
            }
        }
    }
    examples
}

/// G4.
#[tokio::test]
async fn examples_of_the_manual_cause_no_warning() {
    let mut checked = 0;
    for (page, text) in examples() {
        // The value of a placeholder is only known to the gateway.
        let document = serde_yaml_ng::from_str::<serde_yaml_ng::Value>(&text).ok();
        let Some(document) = document
            .filter(|_| !text.contains("${"))
            .map(|it| json!(it))
        else {
            continue;
        };
        let access = [&document["access"], &document["auth"]["access"]]
            .into_iter()
            .find(|it| it.is_array());
        let mut table = document["gateway"].clone();
        if access.is_none() && !table.is_object() {
            continue;
        }

        // Descriptor sets are shortened in the manual.
        table["descriptor-sets"] = json!({});
        let tables = read_tables(table)
            .await
            .unwrap_or_else(|error| panic!("{}: {error}\n{text}", page.display()));
        let mut found = remarks(&tables, access.unwrap_or(&json!([])));
        let refusals = [
            tables.routes.warnings(),
            tables.policies.warnings(),
            tables.web.warnings(),
        ];
        found.extend(refusals.concat().into_iter().map(|(_, text)| text));
        assert_eq!(found, [""; 0], "{}:\n{text}", page.display());
        checked += 1;
    }
    assert!(checked > 20, "{checked}");
}

/// Reads the table as a gateway does, which accepts more forms of values than JSON has.
async fn read_tables(table: Value) -> catena_config::Result<LiveFeatureSettings> {
    let options = catena_config::ConfigOptions {
        defaults: json!({ "gateway": table }),
        ..Default::default()
    };
    let config = catena_config::Config::open(options).await?;
    let mut tables: LiveFeatureSettings = config.get("gateway")?;
    assert_eq!(tables.join_groups(), Ok(Vec::new()));
    Ok(tables)
}
