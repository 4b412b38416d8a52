//! Finds the rules whose path matches less than their author has meant.
//!
//! A path is no prefix, as a `location` of nginx is. So a restriction of `/admin` has a hole if a route
//! serves `/admin/users`. A rule for a gRPC method is for one endpoint, and so is a rate limit with `methods`.

use super::{Entry, Holes, ListedRule, Requests, Role, RuleKind, RuleList, Served};
use crate::path::{PathPattern, Segment};

/// A parameter with one of these names lacks the star of `{*name}`.
const REST_NAMES: [&str; 6] = ["all", "any", "filepath", "path", "rest", "wildcard"];

/// The folder that a rule may be meant for.
struct Folder {
    /// The path that the rule would need, such as `/admin/{*rest}`.
    whole: PathPattern,
    /// The paths below that of the rule.
    below: PathPattern,
    /// Whether the rule is written like a folder, so that it is a mistake even if no route serves `below`.
    is_written: bool,
}

impl Folder {
    /// `None` if the path of the rule ends with `{*rest}`.
    fn of<R: ListedRule>(entry: &Entry<'_, R>) -> Option<Self> {
        let segments = entry.path.segments();
        let (last, above) = segments.split_last()?;
        let (folder, path, is_written) = match last {
            Segment::Rest(_) => return None,
            Segment::Literal(text) if text.is_empty() => (above, above, false),
            _ if entry.rule.written_path().ends_with('/') => (segments, segments, true),
            Segment::Literal(_) => (segments, segments, false),
            Segment::Parameter(name) => (above, segments, REST_NAMES.contains(&name.as_str())),
        };

        let one = Segment::Parameter(String::new());
        let rest = || Segment::Rest(String::new());
        Some(Self {
            whole: PathPattern::of_segments([folder, &[rest()]].concat()),
            below: PathPattern::of_segments([path, &[one, rest()]].concat()),
            is_written,
        })
    }

    fn describe(&self, rule: &impl ListedRule, requests: &Requests<'_>) -> String {
        format!(
            "{} is not a prefix, so {requests} escapes it: write {}",
            rule.written_path(),
            self.whole.as_str()
        )
    }
}

/// Whether a path has the form of a gRPC method, such as `/shop.Cart/Get`.
fn names_grpc_method(path: &PathPattern) -> bool {
    let [Segment::Literal(service), _] = path.segments() else {
        return false;
    };
    let name = service.rsplit_once('.').map(|(_package, name)| name);
    name.is_some_and(|name| name.starts_with(char::is_uppercase))
}

impl<'a, R: ListedRule> RuleList<'a, R> {
    pub(super) fn find_short_path(
        &self,
        strict: &Entry<'a, R>,
        served: &dyn Served,
        holes: &mut Holes,
    ) {
        let scope = strict.scope();
        if let Some(warning) = scope.path.warning() {
            return holes.add_setting(strict.rule.key(), strict.identity(), warning.to_owned());
        }

        let Some(folder) = Folder::of(strict) else {
            return;
        };
        let is_endpoint = (R::KIND == RuleKind::Policy && !scope.methods.is_empty())
            || names_grpc_method(&strict.path)
            || served.is_own_endpoint(&strict.path);
        if is_endpoint && !folder.is_written {
            return;
        }
        let is_certain = folder.is_written && scope.methods.is_empty();
        let is_exception = |other: &Entry<'a, R>| {
            other.is_within(&folder.whole) && strict.rule.is_answered_by(other.rule)
        };

        for host in self.hosts_within(scope, served) {
            for path in &paths_below(strict, &folder, host, served) {
                for method in scope.shared_methods(scope) {
                    let requests = Requests { path, host, method };
                    let own = Requests {
                        path: &strict.path,
                        ..requests.clone()
                    };
                    if (is_certain || served.serves_below(&own, &requests))
                        && self.escapes(strict, &requests, is_exception)
                    {
                        let message = format!(
                            "{}; if that is intended, {}",
                            folder.describe(strict.rule, &requests),
                            strict.rule.exception_for(&folder.whole)
                        );
                        let cause = format!("{} below {}", path.shape(), strict.identity());
                        holes.add(strict.rule.key(), cause, &requests, message);
                    }
                }
            }
        }
    }

    /// A warning if a rule that restricts nothing is written like a folder.
    pub(super) fn short_path_warning(&self, entry: &Entry<'a, R>) -> Option<String> {
        let is_start_page = entry.rule.written_path() == "/";
        let folder = match entry.rule.role() {
            Role::Serves => {
                Folder::of(entry).filter(|folder| folder.is_written || is_start_page)?
            }
            // A public start page is common.
            Role::Opens => Folder::of(entry).filter(|folder| folder.is_written)?,
            Role::Restricts | Role::Other => return None,
        };

        let scope = entry.scope();
        let requests = Requests {
            path: &folder.below,
            host: scope.hosts.or_any().next()?,
            method: scope.shared_methods(scope).into_iter().next()?,
        };
        let makes_no_difference = self
            .matching(&requests)
            .first()
            .is_some_and(|wider| !entry.rule.differs_from(wider.rule));

        // An author who has written other rules for the folder knows the difference.
        let others = self.intersecting(&folder.whole, requests.host);
        let has_others = others
            .iter()
            .any(|other| !other.is(entry) && other.is_within(&folder.whole));
        (!makes_no_difference && !has_others).then(|| folder.describe(entry.rule, &requests))
    }
}

/// The paths that may escape a restriction. A rate limit for a path that a route serves is usually meant for
/// that route alone, and not for the routes below it.
fn paths_below<R: ListedRule>(
    strict: &Entry<'_, R>,
    folder: &Folder,
    host: &str,
    served: &dyn Served,
) -> Vec<PathPattern> {
    let scope = strict.scope();
    let is_served = scope.shared_methods(scope).into_iter().any(|method| {
        served.serves(&Requests {
            path: &strict.path,
            host,
            method,
        })
    });

    let mut paths = vec![folder.below.clone()];
    if !is_served || R::KIND != RuleKind::Policy {
        paths.extend(served.paths_inside(&folder.below, host));
    }
    paths
}
