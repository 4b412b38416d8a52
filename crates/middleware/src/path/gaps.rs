//! [`find_gaps`]: finds the rules that probably cover less than their author has meant.
//!
//! The same checks run for routes, policies and access rules. Each warning names a request that escapes,
//! and the spelling that works.
//!
//! | rules | the request that escapes |
//! |---|---|
//! | `/admin/`, `/admin` or `/admin/{rest}`, meant like a location of nginx | `/admin/x/y` |
//! | a restriction of `DELETE /api/{*rest}`, and a rule for `/api/users/{id}` | `DELETE /api/users/x` |
//! | a restriction of `GET /admin/{*rest}`, and an open rule for `/{*rest}` | `POST /admin/x` |
//! | a limit for `/{app}/login`, and a policy for `/api/{*rest}` | `/api/login` |
//!
//! These warnings are advice, and refuse nothing. So the work for each rule is limited, and a very long
//! list can have further gaps.

use std::collections::BTreeSet;

use http::Method;

use super::{
    PathPattern, Scope, ScopeIndex, Segment,
    overlap::{covers, example, intersection, spell},
};

/// The most warnings for one list.
const WARNINGS_MAX: usize = 32;

/// The most rules that each check compares with one rule.
const CANDIDATES_MAX: usize = 64;

/// The most hosts of one rule that are tried.
const HOSTS_MAX: usize = 8;

/// Segments that usually have further paths below them.
const FOLDER_NAMES: &str = ".git actuator admin api backend console dashboard debug internal \
    manage management pprof private staff v1 v2 v3 wp-admin";

/// Names of parameters that were probably meant as `{*name}`.
const REST_NAMES: [&str; 6] = ["all", "any", "filepath", "path", "rest", "wildcard"];

/// What a rule does with its requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// It refuses some clients, or limits their requests.
    Restricts,
    /// It passes requests on, or serves their files.
    Serves,
    /// It lets requests in without a token.
    Opens,
    /// Any path makes sense for it, as for a redirect.
    Other,
}

/// What happens to a restriction where another rule lies inside it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Inside {
    /// The other rule is a deliberate exception, or is as strict.
    Intended,
    /// The other rule is deliberate only if it names the restricted method.
    NeedsMethod,
    /// The restriction ends by accident. The text says how to keep it, or to confirm its end.
    Lost(&'static str),
}

/// A route, a policy or an access rule.
pub trait ListedRule {
    /// Whether a restriction holds for the requests that it shares with a rule that lies partly outside
    /// it. Otherwise, only the most specific rule applies.
    const HOLDS_IN_OVERLAPS: bool;

    /// Whether the authors of such rules know paths as prefixes, so that any name can mean a folder.
    const EXPECTS_PREFIXES: bool = false;

    /// Its requests.
    fn scope(&self) -> Scope<'_>;

    /// Its path with the final slash, which [`scope`](Self::scope) may lack.
    fn written_path(&self) -> &str;

    /// Its name in a warning, such as `routes.3`.
    fn name(&self) -> String;

    /// What it does.
    fn role(&self) -> Role;

    /// How many headers and cookies its requests need. Of two rules for one path and host, the one with
    /// more conditions applies.
    fn conditions(&self) -> usize {
        0
    }

    /// Whether it matters if `other` gets a request in place of this rule.
    fn differs_from(&self, other: &Self) -> bool;

    /// What happens to this restriction if `other` lies inside it.
    fn inside(&self, other: &Self) -> Inside;
}

/// The rules with a gap, each with its warning.
pub fn find_gaps<'a, R: ListedRule>(rules: &[&'a R]) -> Vec<(&'a R, String)> {
    let scopes = || rules.iter().map(|rule| rule.scope()).enumerate();
    let list = List {
        rules,
        all: scopes().collect(),
        restrictions: scopes()
            .filter(|(index, _)| rules[*index].role() == Role::Restricts)
            .collect(),
    };

    let gaps = rules.iter().flat_map(|&rule| {
        let mut warnings = BTreeSet::from_iter(list.short_path(rule));
        warnings.extend(list.open_writes(rule));
        warnings.extend(list.ended_restrictions(rule));
        warnings.extend(list.overlaps(rule));
        warnings.into_iter().map(move |warning| (rule, warning))
    });
    gaps.take(WARNINGS_MAX).collect()
}

struct List<'a, R> {
    rules: &'a [&'a R],
    all: ScopeIndex<'a>,
    restrictions: ScopeIndex<'a>,
}

impl<R: ListedRule> List<'_, R> {
    /// The rules that match every path of a pattern, the most specific one first.
    fn covering(&self, path: &[Segment], host: &str) -> impl Iterator<Item = &R> {
        let found = self.all.covering_segments(path, host).take(CANDIDATES_MAX);
        found.map(|index| self.rules[index])
    }

    /// A warning if the rule is for one path or one segment, but looks like a rule for a folder.
    fn short_path(&self, rule: &R) -> Option<String> {
        let (scope, written) = (rule.scope(), rule.written_path());
        let guess = meant_folder(rule)?;
        let meant = PathPattern::parse(&format!("{}/{{*rest}}", guess.folder))?;
        let host = scope.hosts.examples().next()?;

        let wider = self
            .covering(meant.segments(), &host)
            .find(|other| scope.shared_method(other.scope()).is_some());
        let is_harmless = match wider {
            // An author who has also written the wide path knows the difference.
            Some(other)
                if meant.covers(other.scope().path) && guess.is_deliberate_beside_folder =>
            {
                true
            }
            Some(other) => !rule.differs_from(other),
            None => guess.needs_wider_rule,
        };
        if is_harmless || (rule.role() != Role::Restricts && self.has_rule_below(rule, &meant)) {
            return None;
        }

        let method = scope.methods.first().unwrap_or(&Method::GET);
        Some(format!(
            "{written} is not a prefix, so {method} {host}{} escapes it: write {}",
            meant.example("x") + guess.below,
            meant.as_str()
        ))
    }

    /// Whether another rule is for a part of the folder.
    fn has_rule_below(&self, rule: &R, folder: &PathPattern) -> bool {
        let scope = Scope {
            path: folder,
            ..rule.scope()
        };
        let mut others = self.all.intersecting(scope).take(CANDIDATES_MAX);
        others.any(|index| {
            let other = self.rules[index];
            !std::ptr::eq(other, rule) && folder.covers(other.scope().path)
        })
    }

    /// A warning if the rule restricts reading a folder, but a wider rule lets everyone write to it.
    fn open_writes(&self, rule: &R) -> Option<String> {
        let scope = rule.scope();
        let is_folder = matches!(scope.path.segments().last(), Some(Segment::Rest(_)));
        let is_for_reads =
            scope.methods.contains(&Method::GET) && scope.methods.iter().all(Method::is_safe);
        if rule.role() != Role::Restricts || !is_folder || !is_for_reads {
            return None;
        }

        let host = scope.hosts.examples().next()?;
        let wider = self
            .covering(scope.path.segments(), &host)
            .find(|other| other.scope().accepts(&Method::POST))?;
        let is_accident = matches!(wider.role(), Role::Serves | Role::Opens)
            && !scope.path.covers(wider.scope().path)
            && rule.differs_from(wider);
        is_accident.then(|| {
            format!(
                "{} is only for reads, so POST {host}{} escapes it: leave out `methods`",
                rule.name(),
                scope.path.example("x")
            )
        })
    }

    /// A warning for each restriction that `inner` ends, probably by accident.
    fn ended_restrictions(&self, inner: &R) -> Vec<String> {
        let scope = inner.scope();
        let mut warnings = Vec::new();
        let mut reported = BTreeSet::new();
        for host in scope.hosts.examples().take(HOSTS_MAX) {
            let around = self.restrictions.covering(scope.path, &host);
            for index in around.take(CANDIDATES_MAX) {
                if let Some(warning) = self.ends(inner, self.rules[index], &host)
                    && reported.insert(index)
                {
                    warnings.push(warning);
                }
            }
        }
        warnings
    }

    /// `strict` is a restriction that matches all paths of `inner` on `host`.
    fn ends(&self, inner: &R, strict: &R, host: &str) -> Option<String> {
        let (own, outer) = (inner.scope(), strict.scope());
        let precedence = |rule: &R| {
            let methods = usize::from(!rule.scope().methods.is_empty());
            (rule.scope().hosts.rank(host), rule.conditions() + methods)
        };
        let takes_requests = if own.path.covers(outer.path) {
            precedence(inner) > precedence(strict)
        } else {
            own.hosts.rank(host) >= outer.hosts.rank(host)
        };
        if !takes_requests {
            return None;
        }

        let (method, remedy) = match strict.inside(inner) {
            Inside::Intended => return None,
            Inside::Lost(remedy) => (own.shared_method(outer)?, remedy),
            Inside::NeedsMethod if !own.methods.is_empty() => return None,
            Inside::NeedsMethod => {
                let mut methods = outer.methods.iter();
                let method = methods.find(|method| !self.has_rule_for(method, inner, host))?;
                let remedy = "list the `methods` here, or repeat the restriction for this path";
                (method.clone(), remedy)
            }
        };
        Some(format!(
            "{method} {host}{} escapes {} for {}: {remedy}",
            example(own.path.segments(), "x"),
            strict.name(),
            strict.written_path()
        ))
    }

    /// Whether a rule for the same path and host as `rule` names the method.
    fn has_rule_for(&self, method: &Method, rule: &R, host: &str) -> bool {
        let own = rule.scope();
        self.covering(own.path.segments(), host).any(|other| {
            let scope = other.scope();
            scope.methods.contains(method)
                && own.path.covers(scope.path)
                && scope.hosts.rank(host) >= own.hosts.rank(host)
                && other.conditions() >= rule.conditions()
        })
    }

    /// A warning for each restriction that overlaps `rule` in part.
    fn overlaps(&self, rule: &R) -> Vec<String> {
        let candidates = self.restrictions.intersecting(rule.scope());
        let restrictions = candidates
            .take(CANDIDATES_MAX)
            .map(|index| self.rules[index]);
        restrictions
            .filter(|strict| strict.differs_from(rule))
            .filter_map(|strict| self.overlap(rule, strict))
            .collect()
    }

    fn overlap(&self, rule: &R, strict: &R) -> Option<String> {
        let (own, other) = (rule.scope(), strict.scope());
        if own.path.covers(other.path) {
            return None;
        }
        let shared = intersection(other.path.segments(), own.path.segments())?;
        let method = other.shared_method(own)?;

        let is_decided = |host: &str| {
            let accepts = |found: &&R| found.scope().accepts(&method);
            let is_exception = |found: &R| {
                let scope = found.scope();
                covers(&shared, scope.path.segments())
                    && scope.hosts.rank(host) >= other.hosts.rank(host)
            };
            let mut found = self.covering(&shared, host).filter(accepts).peekable();
            let is_first = found.peek().is_some_and(|first| std::ptr::eq(*first, rule));
            found.any(is_exception) || (!R::HOLDS_IN_OVERLAPS && !is_first)
        };
        let hosts = [other, own].map(|scope| scope.hosts.examples().take(HOSTS_MAX));
        let host = hosts
            .into_iter()
            .flatten()
            .filter(|host| own.hosts.rank(host).is_some() && other.hosts.rank(host).is_some())
            .find(|host| !is_decided(host))?;

        let request = format!("{method} {host}{}", example(&shared, "x"));
        let (name, path) = (strict.name(), strict.written_path());
        let place = match host.as_str() {
            "" => spell(&shared),
            host => format!("{} on {host}", spell(&shared)),
        };
        Some(if R::HOLDS_IN_OVERLAPS {
            format!(
                "{name} for {path} also applies to requests such as {request}: to decide \
                 otherwise, add an entry for exactly {place}"
            )
        } else {
            format!("{request} escapes {name} for {path}: add an entry for exactly {place}")
        })
    }
}

/// The folder that a rule was probably meant for.
struct FolderGuess<'a> {
    /// Its path, without a final slash.
    folder: &'a str,
    /// Whether the path makes sense beside a rule for the whole folder, as `/files/` does for a listing.
    is_deliberate_beside_folder: bool,
    /// What a path needs after one entry of the folder to escape the rule.
    below: &'static str,
    /// Whether the guess is so weak that it counts only if a wider rule takes the other requests.
    needs_wider_rule: bool,
}

fn meant_folder<R: ListedRule>(rule: &R) -> Option<FolderGuess<'_>> {
    let (scope, written, role) = (rule.scope(), rule.written_path(), rule.role());
    let whole = |folder, needs_wider_rule| FolderGuess {
        folder,
        is_deliberate_beside_folder: true,
        below: "",
        needs_wider_rule,
    };
    let is_folder_name = |segment: &Segment| match segment {
        Segment::Literal(text) => FOLDER_NAMES
            .split(' ')
            .any(|name| name.eq_ignore_ascii_case(text)),
        Segment::Parameter(_) | Segment::Rest(_) => false,
    };

    // A public start page is common.
    if role == Role::Other || (role == Role::Opens && written == "/") {
        return None;
    }
    let (last, above) = scope.path.segments().split_last()?;
    if written.ends_with('/') && !matches!(last, Segment::Rest(_)) {
        return Some(FolderGuess {
            // Few sites restrict only their start page, but `location /` of nginx is the whole site.
            is_deliberate_beside_folder: !(written == "/"
                && role == Role::Restricts
                && R::EXPECTS_PREFIXES),
            ..whole(written.trim_end_matches('/'), false)
        });
    }

    // A rule for some methods is usually meant for one endpoint.
    let is_broad_restriction = role == Role::Restricts && scope.methods.is_empty();
    match last {
        Segment::Parameter(name) => {
            let is_likely = REST_NAMES.contains(&name.as_str())
                || (is_broad_restriction && above.last().is_some_and(is_folder_name));
            is_likely.then_some(FolderGuess {
                folder: written.rsplit_once('/')?.0,
                is_deliberate_beside_folder: !REST_NAMES.contains(&name.as_str()),
                below: "/y",
                needs_wider_rule: false,
            })
        }
        Segment::Literal(_) if is_broad_restriction && is_folder_name(last) => {
            Some(whole(written, false))
        }
        // A dot is a sign of a file, or of a gRPC method.
        Segment::Literal(_)
            if is_broad_restriction && R::EXPECTS_PREFIXES && !written.contains('.') =>
        {
            Some(whole(written, true))
        }
        Segment::Literal(_) | Segment::Rest(_) => None,
    }
}
