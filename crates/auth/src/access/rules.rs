//! [`AccessRules`]: who may call which path.

use std::fmt;

use catena_middleware::{
    admit::target::normalize,
    path::{
        CheckedRules, HostPatterns, Methods, PathPattern, PathRules, RuleCheck, Scope, Spelling,
        holes::{Inside, ListedRule, Role, RuleKind, RuleList},
        repeated_hosts,
    },
};
use catena_util::de::{invalid, value};
use http::{Method, Request};
use serde::{Deserialize, Deserializer};
use serde_json::{Value, json};

use super::{Operation, RequestHosts, is_broad};

/// Which token a request needs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Access {
    /// No token.
    Public,
    /// No token for a page, but a valid token for a WebSocket. For paths that serve both.
    PublicPage,
    /// A valid token with one of these scopes. If the list is empty, any valid token is sufficient.
    Token {
        /// The scopes.
        scopes: Vec<String>,
    },
}

impl Access {
    /// A valid token with this scope.
    pub fn scope(scope: &str) -> Self {
        Self::Token {
            scopes: vec![scope.to_owned()],
        }
    }
}

/// Rules by path, host and method.
///
/// A path is a pattern such as `/users/{id}`, or `/files/{*rest}` for `/files` and everything below
/// it, or the name of a gRPC method: `/package.Service/Method`. Of the rules for the method of a
/// request, the one with the most specific path applies. `/users/:id`, `/files/*rest`, `/files/*` and
/// `/files/**` are [aliases](catena_middleware::path).
///
/// If a request is passed on to another service, the rules for all spellings that the service may treat
/// as the same request apply too: `%2F` or `\` for `/`, `;parameters`, another letter case, and method
/// overrides.
#[derive(Clone, Debug, Default)]
pub struct AccessRules {
    rules: PathRules<Rule>,
    /// Whether a rule names hosts.
    has_hosts: bool,
    /// The paths at which the program serves Catena's own endpoints.
    own_endpoints: PathRules<()>,
    /// The operations of built-in services that the program serves.
    operations: Vec<Operation>,
    /// The rules that were read from settings.
    configured: CheckedRules<Rule>,
    /// The prefix of the paths whose handlers check tokens themselves.
    checked_by_handlers: Option<&'static str>,
    /// The prefix of the paths whose default only a rule with scopes replaces.
    scoped: Option<&'static str>,
}

impl AccessRules {
    /// No rules.
    pub fn new() -> Self {
        Self::default()
    }

    /// Adds a rule for all methods. It replaces an earlier rule for the same path. Logs a warning if
    /// the path has a wildcard that is not supported, such as `/files/*.js`.
    ///
    /// # Panics
    ///
    /// Panics if the path is invalid.
    #[must_use]
    pub fn with(mut self, path: &str, access: Access) -> Self {
        let Some(pattern) = PathPattern::parse(&normalize(path)) else {
            panic!("{path:?} is not a path such as /items/{{id}}");
        };

        if let Some(warning) = pattern.warning() {
            tracing::warn!(path, warning, "an access rule cannot work");
        }

        let rule = Rule {
            position: None,
            written_path: path.to_owned(),
            path: pattern,
            hosts: HostPatterns::default(),
            methods: Vec::new(),
            access,
            check: RuleCheck::default(),
        };

        let _is_valid = self.rules.set(path, rule);
        self
    }

    /// Marks a path as one of Catena's own endpoints, which no [broad](is_broad) rule opens.
    #[doc(hidden)]
    #[must_use]
    pub fn with_own_endpoint(mut self, path: &str) -> Self {
        let is_valid = self.own_endpoints.set(path, ());
        assert!(is_valid, "{path:?} is not a path such as /items/{{id}}");
        self
    }

    pub(crate) fn is_own_endpoint(&self, method: &Method, path: &str) -> bool {
        self.own_endpoints.find(method, path).is_some()
    }

    /// Adds operations of built-in services.
    #[doc(hidden)]
    #[must_use]
    pub fn with_operations(mut self, operations: Vec<Operation>) -> Self {
        self.operations.extend(operations);
        self
    }

    /// Leaves the check of tokens to the program's own handlers below a path.
    #[doc(hidden)]
    #[must_use]
    pub fn checked_by_handlers(mut self, prefix: &'static str) -> Self {
        self.checked_by_handlers = Some(prefix);
        self
    }

    pub(crate) fn is_checked_by_handler(&self, path: &str) -> bool {
        self.checked_by_handlers
            .is_some_and(|prefix| path.starts_with(prefix))
    }

    /// Lets only a rule with scopes replace the default below a path. All ports share the settings, so
    /// a rule that admits everyone can be meant for a route with the same path.
    #[doc(hidden)]
    #[must_use]
    pub fn scoped_below(mut self, prefix: &'static str) -> Self {
        self.scoped = Some(prefix);
        self
    }

    pub(crate) fn is_scoped(&self, path: &str) -> bool {
        self.scoped.is_some_and(|prefix| path.starts_with(prefix))
    }

    /// The rule for a request, among those for all hosts.
    pub(crate) fn find(&self, method: &Method, path: &str) -> Option<&Access> {
        let rule = self.find_all(&Spelling::new(method, path), "").last()?;
        rule.is_understood().then_some(&rule.access)
    }

    /// The hosts of a request, if the rules depend on them.
    pub(crate) fn hosts_of<B>(&self, request: &Request<B>) -> RequestHosts {
        match self.has_hosts {
            true => RequestHosts::of(request),
            false => RequestHosts::default(),
        }
    }

    pub(crate) fn operations(&self) -> &[Operation] {
        &self.operations
    }

    /// The rules for a spelling of a request. A rule that is not understood hides no other rule.
    pub(crate) fn find_all<'a>(
        &'a self,
        spelling: &Spelling<'_>,
        host: &str,
    ) -> impl Iterator<Item = &'a Rule> {
        let rank = move |rule: &Rule| rule.hosts.rank(host);
        let has_warnings = !self.warnings().is_empty();
        let nearest = has_warnings.then(|| self.rules.find_ranked(spelling, host, rank));
        let unclear = nearest
            .into_iter()
            .flatten()
            .filter(|rule| !rule.is_understood());
        let if_understood = move |rule: &Rule| rank(rule).filter(|_| rule.is_understood());
        unclear.chain(self.rules.find_ranked(spelling, host, if_understood))
    }

    /// The rules for a spelling of a request that have no exception for it. Their demands hold.
    pub(crate) fn find_overlapping(&self, spelling: &Spelling<'_>, host: &str) -> Vec<&Rule> {
        let rank = |rule: &Rule| rule.hosts.rank(host).filter(|_| rule.is_understood());
        self.rules.find_overlapping(spelling, host, rank, rank)
    }

    /// The rules from the settings that apply, prepared for the search for holes.
    #[doc(hidden)]
    pub fn list(&self) -> RuleList<'_, impl ListedRule + use<>> {
        RuleList::new(&self.configured.rules)
    }

    /// The requests of each rule from the settings.
    #[doc(hidden)]
    pub fn scopes(&self) -> impl Iterator<Item = Scope<'_>> {
        self.configured.rules.iter().map(Rule::scope)
    }

    /// The key of each rule from the settings, and a text that is the same for equal rules.
    #[doc(hidden)]
    pub fn texts(&self) -> impl Iterator<Item = (String, String)> {
        let rules = self.configured.rules.iter();
        rules.map(|rule| (rule.key(), rule.to_settings().to_string()))
    }

    /// The rules for a request, except catch-alls such as `/{*rest}`.
    pub(crate) fn find_specific(&self, method: &Method, path: &str, host: &str) -> Vec<&Rule> {
        let spelling = Spelling::new(method, path);
        let rules = self.find_all(&spelling, host);
        rules
            .chain(self.find_overlapping(&spelling, host))
            .filter(|rule| rule.path.starts_with_literal())
            .collect()
    }

    /// Whether a public rule names a request.
    pub(crate) fn names_as_public<B>(&self, request: &Request<B>) -> bool {
        let spelling = Spelling::of(request);
        self.hosts_of(request).iter().all(|host| {
            let mut rules = self.find_all(&spelling, host);
            rules.any(|rule| rule.names_endpoint() && rule.access == Access::Public)
        })
    }

    pub(crate) fn has_capitals(&self) -> bool {
        self.rules.has_capitals()
    }

    /// Keys below the list in the settings, and what to write instead.
    pub(crate) fn warnings(&self) -> &[(String, String)] {
        &self.configured.warnings
    }

    /// The rules from the settings that apply, in the format of the settings.
    #[doc(hidden)]
    pub fn to_settings(&self) -> Value {
        self.configured
            .rules
            .iter()
            .map(Rule::to_settings)
            .collect()
    }
}

/// A rule in the settings, or a default of the program.
#[derive(Clone, Debug)]
pub(crate) struct Rule {
    /// The index in the settings; `None` for a default.
    position: Option<usize>,
    written_path: String,
    /// Without empty segments.
    pub(crate) path: PathPattern,
    hosts: HostPatterns,
    methods: Vec<Method>,
    pub(crate) access: Access,
    check: RuleCheck,
}

impl ListedRule for Rule {
    const KIND: RuleKind = RuleKind::Access;

    fn scope(&self) -> Scope<'_> {
        Scope {
            path: &self.path,
            hosts: &self.hosts,
            methods: &self.methods,
        }
    }

    fn written_path(&self) -> &str {
        &self.written_path
    }

    fn key(&self) -> String {
        format!("auth.access.{}", self.position.unwrap_or_default())
    }

    fn name(&self) -> String {
        format!("the rule {}", self.key())
    }

    fn role(&self) -> Role {
        match self.access {
            Access::Token { .. } => Role::Restricts,
            Access::Public | Access::PublicPage => Role::Opens,
        }
    }

    fn differs_from(&self, other: &Self) -> bool {
        self.access != other.access
    }

    fn is_stricter_than(&self, other: Option<&Self>) -> bool {
        let Access::Token { scopes: own } = &self.access else {
            return false;
        };
        match other.map(|other| &other.access) {
            Some(Access::Public | Access::PublicPage) => true,
            Some(Access::Token { scopes }) if !scopes.is_empty() => {
                !own.is_empty() && scopes.iter().any(|scope| !own.contains(scope))
            }
            // Without a rule, any valid token is sufficient too.
            Some(Access::Token { .. }) | None => !own.is_empty(),
        }
    }

    fn inside(&self, other: &Self) -> Inside {
        if self.is_stricter_than(Some(other)) {
            Inside::NeedsMethod
        } else {
            Inside::Intended
        }
    }

    fn exception_for(&self, path: &PathPattern) -> String {
        format!("add an access rule for exactly {}", path.as_str())
    }
}

impl Rule {
    fn to_settings(&self) -> Value {
        let mut table = json!({ "path": self.path.as_str() });
        if !self.hosts.is_empty() {
            table["hosts"] = self.hosts.iter().collect();
        }
        if !self.methods.is_empty() {
            table["methods"] = self.methods.iter().map(Method::as_str).collect();
        }
        match &self.access {
            Access::Token { scopes } => table["scopes"] = json!(scopes),
            Access::Public | Access::PublicPage => table["public"] = json!(true),
        }
        table
    }

    pub(crate) fn is_understood(&self) -> bool {
        !self.check.has_warnings()
    }

    pub(crate) fn has_scopes(&self) -> bool {
        matches!(&self.access, Access::Token { scopes } if !scopes.is_empty())
    }

    /// Whether the rule can replace the protection of one of Catena's own endpoints.
    pub(crate) fn names_endpoint(&self) -> bool {
        self.is_understood() && !is_broad(&self.path)
    }
}

impl fmt::Display for Rule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.position {
            Some(position) => write!(f, "the rule auth.access.{position}")?,
            None => f.write_str("the default")?,
        }
        write!(f, " for {}", self.hosts.qualify(self.path.as_str()))
    }
}

#[derive(Deserialize)]
#[serde(
    deny_unknown_fields,
    expecting = "a table with a `path`, and `scopes` or `public`"
)]
struct Fields {
    path: String,
    /// Routes call it `host`.
    #[serde(default, alias = "host")]
    hosts: HostPatterns,
    #[serde(default, deserialize_with = "method_names")]
    methods: Vec<String>,
    #[serde(default)]
    public: bool,
    #[serde(default, deserialize_with = "scopes")]
    scopes: Vec<String>,
}

fn method_names<'de, D: Deserializer<'de>>(from: D) -> Result<Vec<String>, D::Error> {
    value(from, "a list of HTTP methods, such as [GET, POST]")
}

fn scopes<'de, D: Deserializer<'de>>(from: D) -> Result<Vec<String>, D::Error> {
    value(from, "a list of scopes, such as [admin, users]")
}

/// Reads the setting `manage-users`.
pub(crate) fn user_managers<'de, D: Deserializer<'de>>(from: D) -> Result<Vec<String>, D::Error> {
    let scopes = scopes(from)?;
    match scopes.iter().all(|scope| is_one_word(scope)) {
        true => Ok(scopes),
        false => Err(invalid("a list of single words, such as [admin, users]")),
    }
}

fn is_one_word(scope: &str) -> bool {
    !scope.is_empty() && !scope.contains(|c: char| c.is_whitespace() || c == ',')
}

impl<'de> Deserialize<'de> for Rule {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        Fields::deserialize(from)?.into_rule().map_err(invalid)
    }
}

impl Fields {
    /// The error says what is expected.
    fn into_rule(self) -> Result<Rule, &'static str> {
        if self.public && !self.scopes.is_empty() {
            return Err("either `public: true` or `scopes`");
        }

        let mut path = normalize(&self.path).into_owned();
        // Its author may mean one segment. Opening everything below the path would then be unsafe.
        let is_ambiguous = self.public && path.ends_with("/*");
        if is_ambiguous {
            path = format!("{}%2A", path.trim_end_matches('*'));
        }

        let path =
            PathPattern::parse(&path).ok_or("a path such as /items/{id} or /files/{*rest}")?;
        let methods = Methods::parse(&self.methods).ok_or("HTTP methods such as GET")?;
        let mut check = RuleCheck::new(&path, &methods);
        if is_ambiguous {
            let message = "`*` at the end makes no path public: write {name} for one segment, or ** for everything below";
            check.warn("path", message);
        }
        if !self.scopes.iter().all(|scope| is_one_word(scope)) {
            let message =
                "a scope is one word: write several scopes as a list, such as [admin, users]";
            check.warn("scopes", message);
        }

        Ok(Rule {
            position: None,
            written_path: self.path,
            path,
            hosts: self.hosts,
            methods: methods.into_list(),
            access: match self.public {
                true => Access::Public,
                false => Access::Token {
                    scopes: self.scopes,
                },
            },
            check,
        })
    }
}

impl<'de> Deserialize<'de> for AccessRules {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let repetition = |(first, second): (usize, usize)| {
            invalid::<D::Error>(&format!(
                "one rule for each path and method (access.{second} repeats access.{first})"
            ))
        };

        let mut list = Vec::<Rule>::deserialize(from)?;
        for (position, rule) in list.iter_mut().enumerate() {
            rule.position = Some(position);
        }
        if let Some(positions) = repeated_hosts(list.iter().map(Rule::scope)).first() {
            return Err(repetition(*positions));
        }

        let configured = CheckedRules::new(list, |rule| {
            let key = (rule.path.shape(), rule.hosts.clone());
            (key, &mut rule.methods, &rule.check)
        });
        let configured = configured.map_err(repetition)?;

        let mut rules = PathRules::default();
        for rule in &configured.rules {
            rules.push(&rule.path, &rule.hosts, rule.methods.clone(), rule.clone());
        }
        Ok(Self {
            rules,
            has_hosts: configured.rules.iter().any(|rule| !rule.hosts.is_empty()),
            configured,
            ..Self::default()
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rules() -> AccessRules {
        serde_json::from_str(
            r#"[
                {"path": "/news/{*rest}", "public": true},
                {"path": "/users/{id}"},
                {"path": "/users/{id}", "methods": ["delete"], "scopes": ["admin"]},
                {"path": "/users/me", "methods": ["GET"], "scopes": ["me"]}
            ]"#,
        )
        .unwrap()
    }

    #[test]
    fn the_most_specific_path_applies() {
        let rules = rules();
        let any = Access::Token { scopes: Vec::new() };
        for (method, path, access) in [
            (Method::GET, "/news/2026/12", Some(Access::Public)),
            (Method::GET, "/users/7", Some(any)),
            (Method::DELETE, "/users/7", Some(Access::scope("admin"))),
            (Method::GET, "/users/me", Some(Access::scope("me"))),
            // The rule for `/users/me` is for another method.
            (Method::DELETE, "/users/me", Some(Access::scope("admin"))),
            (Method::GET, "/other", None),
        ] {
            assert_eq!(
                rules.find(&method, path),
                access.as_ref(),
                "{method} {path}"
            );
        }
    }

    #[test]
    fn a_program_can_replace_a_rule() {
        let rules = AccessRules::new()
            .with("/users/{id}", Access::Public)
            .with("/users/{name}", Access::scope("admin"));
        let access = rules.find(&Method::GET, "/users/7");
        assert_eq!(access, Some(&Access::scope("admin")));
    }

    #[test]
    fn another_spelling_of_a_path_has_the_same_rule() {
        let rules = rules();
        for path in ["/users/%6de", "//users//me", "/%75sers/me", "/users/me/"] {
            let access = rules.find(&Method::GET, path);
            assert_eq!(access, Some(&Access::scope("me")), "{path}");
        }
    }

    #[test]
    fn contradictory_rules_are_refused() {
        for rules in [
            r#"[{"path": "/a", "public": true, "scopes": ["x"]}]"#,
            r#"[{"path": "/a/{b}"}, {"path": "/a/{c}"}]"#,
            r#"[{"path": "/a", "public": true}, {"path": "/a", "scopes": ["x"]}]"#,
            r#"[{"path": "a"}]"#,
            r#"[{"path": "/a", "hosts": []}]"#,
            r#"[{"path": "/a", "hosts": null}]"#,
            r#"[{"path": "/a", "hosts": "a.test:80"}]"#,
            r#"[{"path": "/a", "hosts": "a.test;b.test"}]"#,
            r#"[{"path": "/a", "hosts": "shop.*"}]"#,
            r#"[{"path": "/a", "hosts": ["a", "b"]}, {"path": "/a", "host": "B"}]"#,
            r#"[{"path": "/a", "methods": ["G T"]}]"#,
            r#"[{"path": "/a", "scope": "x"}]"#,
        ] {
            let parsed: Result<AccessRules, _> = serde_json::from_str(rules);
            assert!(parsed.is_err(), "{rules}");
        }
    }

    #[test]
    fn aliases_and_wildcard_methods_protect_their_paths() {
        for path in ["/users/:id", "/users/*", "/users/*rest", "/users/**", "/**"] {
            let rule = json!([{"path": path, "methods": ["*"], "scopes": ["admin"]}]);
            let configured: AccessRules = serde_json::from_value(rule).unwrap();
            assert_eq!(configured.warnings(), []);
            for rules in [
                configured,
                AccessRules::new().with(path, Access::scope("admin")),
            ] {
                let access = rules.find(&Method::DELETE, "/users/7");
                assert_eq!(access, Some(&Access::scope("admin")), "{path}");
            }
        }
    }

    #[test]
    fn rules_that_cannot_work_open_nothing_and_have_a_warning() {
        let rules: AccessRules = serde_json::from_value(json!([
            {"path": "/users/:id", "public": true},
            {"path": "/users/{id}", "scopes": ["admin"]},
            {"path": "/news/*", "public": true},
            {"path": "/a/<id>", "methods": ["DELTE"], "scopes": ["admin users"]},
        ]))
        .unwrap();
        let keys: Vec<_> = rules.warnings().iter().map(|(key, _)| key).collect();
        assert_eq!(keys, ["2.path", "3.path", "3.methods", "3.scopes", "0"]);
        let access = rules.find(&Method::GET, "/users/7");
        assert_eq!(access, Some(&Access::scope("admin")));
        assert_eq!(rules.find(&Method::GET, "/news/7/drafts"), None);
    }
}
