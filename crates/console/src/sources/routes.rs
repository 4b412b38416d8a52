//! The routes and policies in the gateway's documents.

use catena_middleware::{
    Result,
    path::{HostPatterns, Methods},
};
use catena_registry::balance::Selector;
use serde_json::{Value, json};

use super::values::Values;
use crate::{errors::unavailable, language::t, secrets::hide_value, timeouts::part};

/// The gateway's name as a service, as an application, and as a table in documents.
pub(crate) const GATEWAY: &str = "gateway";

/// JSON pointers to the lists.
pub(crate) const ROUTES: &str = "/gateway/routes";
pub(crate) const POLICIES: &str = "/gateway/policies/paths";

/// The documents that gateways follow, merged. As there, the last valid version replaces an invalid one, and
/// the lists have the entries of the groups too.
pub(crate) async fn settings(values: Values<'_>) -> Result<Value> {
    let store = values.store;
    let text = t(
        "the gateway's documents cannot be read",
        "无法读取网关的文档",
    );
    let merged = store.documents.merged(store.namespace(), GATEWAY);
    let mut settings = part(async { merged.await.ok_or_else(|| unavailable(text)) }).await?;

    let [routes, policies] = [ROUTES, POLICIES].map(|pointer| {
        let lists = lists_in(&settings, pointer).into_iter();
        lists
            .flat_map(|own| list(&settings, &own))
            .cloned()
            .collect::<Value>()
    });
    if let Some(table) = settings[GATEWAY].as_object_mut() {
        let load_shedding = table
            .get("policies")
            .and_then(|own| own.get("load-shedding"));
        let policies = json!({"load-shedding": load_shedding, "paths": policies});
        table.extend([
            ("routes".to_owned(), routes),
            ("policies".to_owned(), policies),
        ]);
    }
    Ok(settings)
}

/// The JSON pointers to the lists of one kind that a tree has: [`ROUTES`] or [`POLICIES`], and then the same
/// list of each group.
pub(crate) fn lists_in(tree: &Value, pointer: &str) -> Vec<String> {
    let below = pointer.trim_start_matches("/gateway");
    let groups = tree[GATEWAY]["groups"].as_object().into_iter().flatten();
    let of_groups =
        groups.map(|(name, _)| format!("/gateway/groups/{}{below}", pointer_step(name)));
    let pointers = [pointer.to_owned()].into_iter().chain(of_groups);
    pointers
        .filter(|pointer| tree.pointer(pointer).is_some())
        .collect()
}

/// A key as a part of a JSON pointer.
pub(crate) fn pointer_step(key: &str) -> String {
    key.replace('~', "~0").replace('/', "~1")
}

/// The entries of the list at a JSON pointer.
pub(crate) fn list<'a>(tree: &'a Value, pointer: &str) -> &'a [Value] {
    match tree.pointer(pointer) {
        None | Some(Value::Null) => &[],
        Some(Value::Array(list)) => list,
        Some(single) => std::slice::from_ref(single),
    }
}

/// A single value as text. It is empty if the value is missing.
pub(crate) fn text(value: &Value) -> String {
    match value {
        Value::String(text) => text.clone(),
        Value::Number(_) | Value::Bool(_) => value.to_string(),
        Value::Null | Value::Array(_) | Value::Object(_) => String::new(),
    }
}

/// The texts of a list, or of a single value with commas.
pub(crate) fn texts(value: &Value) -> Vec<String> {
    match value {
        Value::Array(list) => list.iter().map(text).collect(),
        single => catena_text::list(&text(single))
            .map(str::to_owned)
            .collect(),
    }
}

/// A route or a policy.
pub(crate) struct Rule<'a> {
    pub(crate) path: String,
    /// Empty for all methods.
    pub(crate) methods: Vec<String>,
    pub(crate) settings: &'a Value,
}

impl<'a> Rule<'a> {
    pub(crate) fn of(settings: &'a Value) -> Self {
        let methods = Methods::parse(&texts(&settings["methods"])).map(Methods::into_list);
        Self {
            path: text(&settings["path"]),
            methods: methods.iter().flatten().map(ToString::to_string).collect(),
            settings,
        }
    }

    pub(crate) fn all(tree: &'a Value, pointer: &str) -> Vec<Self> {
        list(tree, pointer).iter().map(Self::of).collect()
    }

    /// Such as `GET,POST /users`.
    pub(crate) fn name(&self) -> String {
        let name = format!("{} {}", self.methods.join(","), self.path);
        name.trim_start().to_owned()
    }

    /// A name with the hosts of this rule, as it is in metrics.
    pub(crate) fn with_hosts(&self, name: &str) -> String {
        HostPatterns::from_iter(self.hosts()).qualify(name)
    }

    /// Whether the route has the method and the path of a name such as `GET /users`.
    pub(crate) fn serves(&self, name: &str) -> bool {
        let (method, path) = name.split_once(' ').unwrap_or(("POST", name));
        let is_listed = |it: &String| it == method || (it == "GET" && method == "HEAD");
        path == self.path && (self.methods.is_empty() || self.methods.iter().any(is_listed))
    }

    pub(crate) fn hosts(&self) -> Vec<String> {
        ["host", "hosts"]
            .map(|key| texts(&self.settings[key]))
            .concat()
    }

    /// What a request needs besides path and method.
    pub(crate) fn conditions(&self) -> Vec<String> {
        let lists = [
            ("host", t("host", "主机")),
            ("hosts", t("host", "主机")),
            ("allow", t("allow", "允许")),
            ("deny", t("deny", "拒绝")),
        ];
        let lists = lists.into_iter().filter_map(|(key, title)| {
            Some(format!(
                "{title} {}",
                texts(self.settings.get(key)?).join(" ")
            ))
        });

        let asked = ["service", "url"]
            .map(|key| texts(&self.settings["auth-request"][key]))
            .concat();
        let asked = asked.iter().map(|it| format!("auth-request {it}"));
        lists.chain(self.required_headers()).chain(asked).collect()
    }

    /// The headers and cookies that a request needs. Their values can be secrets.
    pub(crate) fn required_headers(&self) -> Vec<String> {
        let kinds = [("headers", t("header", "请求头")), ("cookies", "cookie")];
        let required = kinds.into_iter().flat_map(|(key, title)| {
            let names = self.settings[key].as_object().into_iter().flatten();
            names.map(move |(name, _)| format!("{title} {name}"))
        });
        required.collect()
    }

    /// Whether a route sends requests to a service, also as copies or as questions.
    pub(crate) fn leads_to(&self, service: &str) -> bool {
        let mut others = ["/name", "/mirror", "/auth-request/service"].into_iter();
        self.services().iter().any(|entry| entry.service == service)
            || others.any(|key| {
                self.settings
                    .pointer(key)
                    .is_some_and(|name| name == service)
            })
    }

    /// The services that get the requests of a route.
    pub(crate) fn services(&self) -> Vec<Entry> {
        let single = self.settings.get("service").into_iter();
        let all = single.chain(list(self.settings, "/services"));
        all.map(|entry| Entry::of(entry, "")).collect()
    }
}

/// A service with its share of the calls.
pub(crate) struct Entry {
    pub(crate) service: String,
    pub(crate) selector: Selector,
    /// `None` for a placeholder, or a percentage with a fraction.
    pub(crate) weight: Option<u64>,
}

impl Entry {
    /// `service` is that of an entry without a name.
    pub(crate) fn of(settings: &Value, service: &str) -> Self {
        let name = settings.as_str().or(settings["name"].as_str());
        let labels = settings["labels"].as_object().into_iter().flatten();
        let weight = settings.get("weight").filter(|it| !it.is_null());
        Self {
            service: name.unwrap_or(service).to_owned(),
            selector: Selector {
                version: settings.get("version").filter(|it| !it.is_null()).map(text),
                labels: labels.map(|(name, it)| (name.clone(), text(it))).collect(),
                ..Selector::default()
            },
            weight: weight.map_or(Some(1), |it| {
                catena_text::weight(&text(it))
                    .ok()
                    .filter(|weight| *weight <= u64::from(u32::MAX))
            }),
        }
    }

    /// Whether it has a version or labels. Otherwise, it stands for all other instances.
    pub(crate) fn selects(&self) -> bool {
        self.selector.version.is_some() || !self.selector.labels.is_empty()
    }

    /// Such as `shop version 2`.
    pub(crate) fn title(&self) -> String {
        let Selector {
            version, labels, ..
        } = &self.selector;
        let version = version
            .iter()
            .map(|it| format!(" {} {it}", t("version", "版本")));
        let labels = labels.iter();
        let labels = labels
            .map(|(name, it)| format!(" {name}={}", hide_value(name.as_bytes(), it.as_bytes())));
        self.service.clone() + &String::from_iter(version.chain(labels))
    }
}

/// A rate limit of a policy.
pub(crate) struct Limit {
    pub(crate) rate: String,
    /// `address`, `user`, `route`, or the name of a header.
    pub(crate) by: String,
    pub(crate) is_shared: bool,
    /// Such as `gold or partner`; empty for all clients.
    pub(crate) scopes: String,
}

impl Limit {
    pub(crate) fn of(settings: &Value) -> Self {
        let by = settings.pointer("/by/header").or(settings.get("by"));
        let mut scopes = texts(&settings["scopes"]);
        scopes.sort();

        Self {
            scopes: scopes.join(" or "),
            rate: text(settings.get("rate").unwrap_or(settings)),
            by: by.map_or("address".to_owned(), |by| text(by).trim().to_lowercase()),
            is_shared: catena_text::boolean(&text(&settings["shared"])).unwrap_or(false),
        }
    }

    /// Whether it has this name in metrics, such as `100/s by address`.
    pub(crate) fn has_name(&self, name: &str) -> bool {
        let (rate, by) = name.split_once(" by ").unwrap_or_default();
        let (by, scopes) = by.split_once(" for ").unwrap_or((by, ""));
        by == self.by
            && scopes == self.scopes
            && catena_text::rate(rate).ok() == catena_text::rate(&self.rate).ok()
    }
}
