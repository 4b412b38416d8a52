//! [`Rules`]: the table `mesh.rules`.
//!
//! It is a map by the called service, because a list of one document would replace those of all others.

use std::collections::BTreeMap;

use catena_config::{Reader, Result};
use catena_registry::ServiceName;
use serde::{Deserialize, Deserializer, de::IgnoredAny};

use super::{Condition, PathRegex, header_spellings, path::PROBES};

/// Stands for all services.
const ALL: &str = "*";

/// The most paths in the rules for one service. Each request may be compared with all of them.
const PATHS_MAX: usize = 200;

const METHODS: [&str; 8] = [
    "GET", "HEAD", "POST", "PUT", "PATCH", "DELETE", "OPTIONS", "QUERY",
];

/// With these headers, many frameworks read a request as one with another method.
const METHOD_OVERRIDES: [&str; 3] = [
    "x-http-method-override",
    "x-http-method",
    "x-method-override",
];

/// The rules for all services.
#[derive(Debug, Default)]
pub struct Rules(BTreeMap<String, Entry>);

/// Unknown keys are refused, because a misspelt `rules` would admit all callers.
#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Table {
    rules: BTreeMap<String, Entry>,
    #[serde(rename = "ttl")]
    _ttl: IgnoredAny,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
struct Entry {
    #[serde(deserialize_with = "list")]
    allow: Option<Vec<Rule>>,
    deny: Vec<Rule>,
    dry_run: Option<Lists>,
}

#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Lists {
    /// `None` allows all calls.
    #[serde(deserialize_with = "list")]
    allow: Option<Vec<Rule>>,
    deny: Vec<Rule>,
}

#[derive(Clone, Debug, PartialEq, Deserialize)]
#[serde(deny_unknown_fields)]
struct Rule {
    from: Vec<String>,
    #[serde(default, deserialize_with = "list")]
    methods: Option<Vec<String>>,
    #[serde(default, deserialize_with = "list")]
    paths: Option<Vec<String>>,
}

/// A key without a value does not count as absent, which would allow more than was meant.
fn list<'de, D: Deserializer<'de>, T: Deserialize<'de>>(
    from: D,
) -> Result<Option<Vec<T>>, D::Error> {
    Ok(Some(Option::deserialize(from)?.unwrap_or_default()))
}

/// The rules for calls to one service, including those for all services.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ServiceRules {
    enforced: Lists,
    dry_run: Option<Lists>,
}

impl Rules {
    /// Reads and checks the rules.
    pub fn read(documents: &Reader<'_>) -> Result<Self> {
        let table: Option<Table> = documents.get("mesh")?;
        let rules = Self(table.unwrap_or_default().rules);
        match rules.check() {
            Ok(()) => {
                rules.warn_about_probes(documents);
                rules.warn_about_patterns(documents);
                Ok(rules)
            }
            Err((path, problem)) => Err(documents.invalid(&format!("mesh.rules.{path}"), problem)),
        }
    }

    fn warn_about_probes(&self, documents: &Reader<'_>) {
        for (service, entry) in &self.0 {
            let mut paths = entry
                .deny
                .iter()
                .flat_map(|rule| rule.paths.iter().flatten());
            if paths.any(|path| PROBES.contains(&path.as_str())) {
                let message = "rules do not apply to the paths of health checks: remove that path";
                documents.warn(&format!("mesh.rules.{service}.deny"), message);
            }
        }
    }

    /// A warning refuses a publication, but lets a stored document load with its other rules.
    fn warn_about_patterns(&self, documents: &Reader<'_>) {
        for (service, entry) in &self.0 {
            for (key, _) in entry.rules().filter(|(_, rule)| !rule.is_understood()) {
                let message = "a path has a pattern that is not supported, so the rule allows nothing: write {id} \
                               for a whole segment and {*rest} at the end, without a regular expression";
                documents.warn(&format!("mesh.rules.{service}.{key}.paths"), message);
            }
        }
    }

    /// Returns the path of the first invalid value, and what is expected.
    fn check(&self) -> Result<(), (String, &'static str)> {
        for (service, entry) in &self.0 {
            check_service(service).map_err(|problem| (service.clone(), problem))?;
            let mut paths = 0;
            for (place, rule) in entry.rules() {
                let at = |(key, problem)| (format!("{service}.{place}.{key}"), problem);
                rule.check().map_err(at)?;
                paths += rule.paths.as_ref().map_or(0, Vec::len);
            }
            if paths > PATHS_MAX {
                return Err((service.clone(), "expected at most 200 paths"));
            }
        }
        Ok(())
    }

    /// The rules for calls to a service.
    pub fn of(&self, service: &str) -> ServiceRules {
        let mut rules = ServiceRules::default();
        for entry in [ALL, service].iter().filter_map(|name| self.0.get(*name)) {
            rules.enforced.add(entry.allow.as_deref(), &entry.deny);
            if let Some(Lists { allow, deny }) = &entry.dry_run {
                let dry_run = rules.dry_run.get_or_insert_default();
                dry_run.add(allow.as_deref(), deny);
            }
        }
        rules
    }

    /// The services that the rules name, as callers or as called services.
    pub fn services(&self) -> impl Iterator<Item = &str> {
        let rules = self.0.values().flat_map(Entry::rules);
        let names = self.0.keys().chain(rules.flat_map(|(_, rule)| &rule.from));
        names.map(String::as_str).filter(|name| *name != ALL)
    }
}

impl Entry {
    /// All rules with their keys, such as `allow.0`.
    fn rules(&self) -> impl Iterator<Item = (String, &Rule)> {
        let dry_run = self.dry_run.as_ref();
        let lists = [
            ("allow", self.allow.as_ref()),
            ("deny", Some(&self.deny)),
            ("dry-run.allow", dry_run.and_then(|it| it.allow.as_ref())),
            ("dry-run.deny", dry_run.map(|it| &it.deny)),
        ];
        lists.into_iter().flat_map(|(name, list)| {
            let rules = list.into_iter().flatten().enumerate();
            rules.map(move |(index, rule)| (format!("{name}.{index}"), rule))
        })
    }
}

impl ServiceRules {
    /// The condition for a call to be admitted.
    pub fn enforced(&self) -> Condition {
        self.enforced.condition()
    }

    /// The condition whose failures are only counted.
    pub fn dry_run(&self) -> Option<Condition> {
        self.dry_run.as_ref().map(Lists::condition)
    }

    /// One line for each rule.
    pub fn lines(&self) -> Vec<String> {
        let dry_run = self.dry_run.iter().flat_map(Lists::lines);
        let dry_run = dry_run.map(|line| format!("dry run: {line}"));
        self.enforced.lines().into_iter().chain(dry_run).collect()
    }
}

impl Lists {
    fn add(&mut self, allow: Option<&[Rule]>, deny: &[Rule]) {
        if let Some(allow) = allow {
            self.allow.get_or_insert_default().extend_from_slice(allow);
        }
        self.deny.extend_from_slice(deny);
    }

    fn rules(&self) -> impl Iterator<Item = &Rule> {
        self.allow.iter().flatten().chain(&self.deny)
    }

    fn condition(&self) -> Condition {
        let denied = |rule: &Rule| rule.condition(PathRegex::all_spellings);
        let mut denied = Vec::from_iter(self.deny.iter().map(denied));
        if self.rules().any(|rule| rule.paths.is_some()) {
            denied.push(Condition::Path(PathRegex::dot_segments()));
            denied.push(Condition::Not(Box::new(Condition::Path(PathRegex::text()))));
        }

        if self.rules().any(|rule| rule.methods.is_some()) {
            let overrides = METHOD_OVERRIDES.into_iter().flat_map(header_spellings);
            denied.extend(overrides.map(Condition::Header));
        }
        if denied.is_empty() && self.allow.is_none() {
            return Condition::All(Vec::new());
        }

        let mut admitted = vec![Condition::Not(Box::new(Condition::Any(denied)))];
        if let Some(allow) = &self.allow {
            let understood = allow.iter().filter(|rule| rule.is_understood());
            let allowed = understood.map(|rule| rule.condition(PathRegex::plain));
            admitted.push(Condition::Any(allowed.collect()));
        }

        let probes = Condition::Path(PathRegex::probes());
        Condition::Any(vec![Condition::All(admitted), probes])
    }

    fn lines(&self) -> Vec<String> {
        let denied = self.deny.iter().map(|rule| rule.line("deny"));
        let allowed = self
            .allow
            .iter()
            .flatten()
            .map(|rule| match rule.is_understood() {
                true => rule.line("allow"),
                false => rule.line("not understood, and without effect: allow"),
            });
        let rest = match self.allow {
            Some(_) => "deny all other calls",
            None => "allow all other calls from the mesh",
        };
        denied.chain(allowed).chain([rest.to_owned()]).collect()
    }
}

impl Rule {
    fn is_understood(&self) -> bool {
        self.paths
            .iter()
            .flatten()
            .all(|path| PathRegex::is_understood(path))
    }

    fn check(&self) -> Result<(), (&'static str, &'static str)> {
        type Check = fn(&str) -> Result<(), &'static str>;
        let lists: [(_, _, Check); 3] = [
            ("from", Some(&self.from), check_service),
            ("methods", self.methods.as_ref(), check_method),
            ("paths", self.paths.as_ref(), PathRegex::check),
        ];
        for (key, values, check) in lists {
            if values.is_some_and(Vec::is_empty) {
                return Err((key, "an empty list matches no call"));
            }
            let checked = values.into_iter().flatten().try_for_each(|it| check(it));
            checked.map_err(|problem| (key, problem))?;
        }
        Ok(())
    }

    fn condition(&self, regex: fn(&str) -> PathRegex) -> Condition {
        let mut all = Vec::new();
        if !self.from.iter().any(|service| service == ALL) {
            let callers = self.from.iter().cloned().map(Condition::Caller);
            all.push(Condition::Any(callers.collect()));
        }

        if let Some(methods) = &self.methods {
            let mut methods = Vec::from_iter(methods.iter().map(|it| it.to_ascii_uppercase()));
            // Routers answer HEAD with the handler of GET.
            if methods.iter().any(|method| method == "GET") {
                methods.push("HEAD".to_owned());
            }
            let methods = methods.into_iter().map(Condition::Method);
            all.push(Condition::Any(methods.collect()));
        }

        if let Some(paths) = &self.paths {
            let paths = paths.iter().map(|path| Condition::Path(regex(path)));
            all.push(Condition::Any(paths.collect()));
        }
        Condition::All(all)
    }

    fn line(&self, action: &str) -> String {
        let lists = [self.methods.as_ref(), self.paths.as_ref()];
        let lists = lists.into_iter().flatten();
        let calls = String::from_iter(lists.map(|list| format!(" {}", list.join(","))));
        format!("{action}{calls} from {}", self.from.join(","))
    }
}

fn check_service(name: &str) -> Result<(), &'static str> {
    match name == ALL || ServiceName::new(name).is_ok() {
        true => Ok(()),
        false => Err("expected the name of a service in lower case, or \"*\""),
    }
}

fn check_method(name: &str) -> Result<(), &'static str> {
    match METHODS.iter().any(|it| it.eq_ignore_ascii_case(name)) {
        true => Ok(()),
        false => Err(
            "expected an HTTP method such as GET; a gRPC method goes into `paths`, such as \
             /shop.Orders/Get",
        ),
    }
}
