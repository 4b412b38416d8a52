//! [`RuleCheck`] and [`CheckedRules`]: find the rules in settings that cannot work.

use std::{collections::HashMap, hash::Hash};

use http::Method;

use super::{Methods, PathPattern, Scope};

/// The result of checking one route, policy or access rule.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RuleCheck {
    /// Whether the rule has an alias in its path, or a wildcard as its method.
    uses_alias: bool,
    /// Keys of the rule, and what to write instead.
    warnings: Vec<(&'static str, &'static str)>,
}

impl RuleCheck {
    /// Checks the keys `path` and `methods` of a rule.
    pub fn new(path: &PathPattern, methods: &Methods) -> Self {
        let warnings = [("path", path.warning()), ("methods", methods.warning())].into_iter();
        let warnings = warnings.filter_map(|(key, message)| Some((key, message?)));
        Self {
            uses_alias: path.uses_alias() || methods.is_wildcard(),
            warnings: warnings.collect(),
        }
    }

    /// Whether a key of the rule cannot work as it is written.
    #[doc(hidden)]
    pub fn has_warnings(&self) -> bool {
        !self.warnings.is_empty()
    }

    /// The keys of the rule that have a warning, each with its message.
    #[doc(hidden)]
    pub fn warnings(&self) -> impl Iterator<Item = (&'static str, &'static str)> {
        self.warnings.iter().copied()
    }

    /// Adds a warning for a key of the rule.
    pub fn warn(&mut self, key: &'static str, message: &'static str) {
        self.warnings.push((key, message));
    }
}

/// A list of rules, of which no two are for the same requests.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct CheckedRules<T> {
    /// The rules that apply, in their original order.
    pub rules: Vec<T>,
    /// Keys below the original list, such as `2.methods`, and what to write instead.
    pub warnings: Vec<(String, String)>,
}

impl<T> Default for CheckedRules<T> {
    fn default() -> Self {
        Self {
            rules: Vec::new(),
            warnings: Vec::new(),
        }
    }
}

impl<T> CheckedRules<T> {
    /// Checks a list. `parts` returns what identifies a rule apart from its methods, such as the shape
    /// of its path, then its methods, and its check.
    ///
    /// Two rules for the same requests are an error, which has the positions of the first and of the
    /// second rule. But releases without aliases have stored `/users/:id` beside `/users/{id}`. So a rule
    /// with an alias only loses the contested methods, and gets a warning.
    pub fn new<K: Clone + Eq + Hash>(
        mut rules: Vec<T>,
        parts: impl Fn(&mut T) -> (K, &mut Vec<Method>, &RuleCheck),
    ) -> Result<Self, (usize, usize)> {
        let mut applies = vec![true; rules.len()];
        let mut warnings = Vec::new();
        let mut owners = HashMap::new();
        let mut order = Vec::new();
        for (index, rule) in rules.iter_mut().enumerate() {
            let (_, _, check) = parts(rule);
            order.push((check.uses_alias, index));
        }
        order.sort_unstable();

        for (_, index) in order {
            let (key, methods, check) = parts(&mut rules[index]);
            let own = check.warnings.iter();
            warnings.extend(own.map(|(key, text)| (format!("{index}.{key}"), (*text).to_owned())));

            let mut rival = None;
            let mut claim = |method: Option<&Method>| {
                let owner = *owners
                    .entry((key.clone(), method.cloned()))
                    .or_insert(index);
                rival = rival.or((owner != index).then_some(owner));
                owner == index
            };

            applies[index] = if methods.is_empty() {
                claim(None)
            } else {
                methods.retain(|method| claim(Some(method)));
                !methods.is_empty()
            };

            match rival {
                None => {}
                Some(rival) if check.uses_alias => warnings.push((
                    index.to_string(),
                    format!(
                        "item {rival} of this list has the same path and method, and applies instead: remove one of them"
                    ),
                )),
                Some(rival) => return Err((rival, index)),
            }
        }

        let rules = rules.into_iter().zip(applies);
        let rules = rules.filter_map(|(rule, applies)| applies.then_some(rule));
        Ok(Self {
            rules: rules.collect(),
            warnings,
        })
    }
}

/// Finds the rules that name a host of an earlier rule, for the same path and method. Returns the
/// positions of the earlier and of the later rule.
#[doc(hidden)]
pub fn repeated_hosts<'a>(rules: impl Iterator<Item = Scope<'a>>) -> Vec<(usize, usize)> {
    let mut owners = HashMap::new();
    let mut repeated = Vec::new();
    for (index, rule) in rules.enumerate() {
        let shape = rule.path.shape();
        let mut methods = Vec::from_iter(rule.methods.iter().map(Some));
        methods.extend(methods.is_empty().then_some(None));

        let mut first = index;
        for host in rule.hosts.iter() {
            for method in &methods {
                let owner = owners
                    .entry((shape.clone(), host, *method))
                    .or_insert(index);
                first = first.min(*owner);
            }
        }
        repeated.extend((first != index).then_some((first, index)));
    }
    repeated
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Checks rules such as `GET,PUT /a`. Returns those that apply, and the keys with warnings.
    fn check(rules: &[&str]) -> Result<(String, String), (usize, usize)> {
        let rules = rules.iter().map(|rule| {
            let (names, path) = rule.split_once(' ').unwrap();
            let names: Vec<_> = names.split_terminator(',').map(str::to_owned).collect();
            let path = PathPattern::parse(path).unwrap();
            let methods = Methods::parse(&names).unwrap();
            (RuleCheck::new(&path, &methods), methods.into_list(), path)
        });

        let checked = CheckedRules::new(rules.collect(), |(check, methods, path)| {
            (path.shape(), methods, check)
        })?;
        let rules = checked.rules.iter();
        let rules = rules.map(|(_, methods, path)| format!("{methods:?}{}", path.as_str()));
        let keys = checked.warnings.into_iter().map(|(key, _)| key);
        Ok((
            rules.collect::<Vec<_>>().join(" "),
            keys.collect::<Vec<_>>().join(" "),
        ))
    }

    #[test]
    fn a_rule_with_an_alias_yields_to_other_rules() {
        for (rules, applying, keys) in [
            ([" /:id", " /{id}"], "[]/{id}", "0"),
            ([" /a/*", " /a/**"], "[]/a/*", "1"),
            (["* /a", " /a"], "[]/a", "0"),
            (["GET,PUT /:a", "GET /{a}"], "[PUT]/:a [GET]/{a}", "0"),
            (["GET /:a", "GET /{a}"], "[GET]/{a}", "0"),
            ([" /:a", "GET /{a}"], "[]/:a [GET]/{a}", ""),
            ([" /<a>", "GTE /a"], "[]/<a> [GTE]/a", "0.path 1.methods"),
        ] {
            assert_eq!(check(&rules), Ok((applying.to_owned(), keys.to_owned())));
        }
    }

    #[test]
    fn repeated_rules_without_aliases_are_an_error() {
        assert_eq!(check(&[" /:a", " /{a}", " /{b}"]), Err((1, 2)));
        assert_eq!(check(&["GET /a", "PUT,GET /a"]), Err((0, 1)));
    }
}
