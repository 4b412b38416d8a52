//! The work for a request and for the check of a list does not grow with the number of hosts and rules.

use std::cell::Cell;

use http::Method;

use super::{Inside, ListedRule, Role, RuleKind, RuleList, UnknownRoutes};
use crate::path::{HostPatterns, PathPattern, PathRules, Scope, Spelling};

thread_local! {
    /// How often a rule was looked at.
    static LOOKS: Cell<usize> = const { Cell::new(0) };
}

fn count_looks(work: impl FnOnce()) -> usize {
    LOOKS.set(0);
    work();
    LOOKS.get()
}

struct Rule {
    path: PathPattern,
    hosts: HostPatterns,
    role: Role,
}

impl ListedRule for Rule {
    const KIND: RuleKind = RuleKind::Route;

    fn scope(&self) -> Scope<'_> {
        LOOKS.set(LOOKS.get() + 1);
        Scope {
            path: &self.path,
            hosts: &self.hosts,
            methods: &[],
        }
    }

    fn written_path(&self) -> &str {
        self.path.as_str()
    }

    fn key(&self) -> String {
        String::new()
    }

    fn name(&self) -> String {
        String::new()
    }

    fn role(&self) -> Role {
        self.role
    }

    fn differs_from(&self, other: &Self) -> bool {
        self.role != other.role
    }

    fn is_stricter_than(&self, other: Option<&Self>) -> bool {
        other.is_none_or(|other| self.differs_from(other))
    }

    fn exception_for(&self, _path: &PathPattern) -> String {
        String::new()
    }

    fn inside(&self, _other: &Self) -> Inside {
        Inside::Intended
    }
}

/// Pairs of an open rule and a restriction, each as a path and a host. `#` stands for the number of the pair.
const LAYOUTS: [[(&str, &str); 2]; 4] = [
    [("/**", "t#.test"), ("/admin/**", "t#.test")],
    [("/**", "*.t#.test"), ("/admin/**", "*.t#.test")],
    [("/api/t#/**", ""), ("/api/t#/admin/**", "")],
    [("/{tenant}/open#", ""), ("/t#/admin/**", "")],
];

fn rules(layout: [(&str, &str); 2], pairs: usize) -> Vec<Rule> {
    let mut rules = Vec::new();
    for number in 0..pairs {
        let fill = |text: &str| text.replace('#', &number.to_string());
        for ((path, host), role) in layout.into_iter().zip([Role::Serves, Role::Restricts]) {
            rules.push(Rule {
                path: PathPattern::parse(&fill(path)).unwrap(),
                hosts: host.split_terminator(',').map(fill).collect(),
                role,
            });
        }
    }
    rules
}

/// G7.
#[test]
fn request_looks_only_at_the_rules_of_its_host() {
    for layout in &LAYOUTS[..2] {
        let looks = [100, 5000].map(|pairs| {
            let mut table = PathRules::default();
            for rule in rules(*layout, pairs) {
                table.push(&rule.path.clone(), &rule.hosts.clone(), Vec::new(), rule);
            }

            let host = HostPatterns::example_of(&layout[0].1.replace('#', "7"));
            let rank = |rule: &Rule| rule.scope().hosts.rank(&host);
            let request = Spelling::new(&Method::GET, "/admin/users");
            count_looks(|| assert_eq!(table.find_overlapping(&request, &host, rank, rank).len(), 1))
        });
        assert_eq!(looks[0], looks[1], "{layout:?}");
    }
}

/// G7.
#[test]
fn check_of_a_list_grows_linearly() {
    for layout in LAYOUTS {
        let [few, many] = [200, 2000].map(|pairs| {
            let rules = rules(layout, pairs);
            count_looks(|| {
                let list = RuleList::new(&rules);
                assert_eq!(list.holes(&UnknownRoutes).describe(), [], "{layout:?}");
                assert_eq!(list.advice(), [], "{layout:?}");
            })
        });
        assert!(
            many <= 11 * few,
            "too much work: {few} and {many} for {layout:?}"
        );
    }
}
