//! Finds the holes in a list of routes, policies or access rules.
//!
//! A *hole* is a request that escapes a restriction, although the list has no written exception for it.
//! A publication that adds a hole is refused, so the search for holes is complete, whatever the length of
//! the list.
//!
//! | rules | the request that escapes | module |
//! |---|---|---|
//! | a restriction of `/api/{*rest}`, and a rule for `/api/users/{id}` that says nothing about it | `/api/users/x` | `inner_rules` |
//! | `/admin/`, `/admin` or `/admin/{page}`, meant like a location of nginx | `/admin/x/x` | `short_paths` |
//! | a restriction of `GET /admin/{*rest}`, and an open rule for `/{*rest}` | `POST /admin/x` | `open_writes` |
//! | a limit for `/{app}/login`, and a policy for `/api/{*rest}` | `/api/login` | `overlaps` |
//!
//! The gateway adds the checks that depend on where its routes lead.
//!
//! [`RuleList::advice`] finds rules that let nobody in, but may still surprise their author.

mod hole;
mod inner_rules;
mod listed_rule;
mod open_writes;
mod overlaps;
mod rule_list;
mod scope_index;
mod served;
mod short_paths;
#[cfg(test)]
mod tests;

pub use hole::{Holes, Requests};
pub use listed_rule::{Inside, ListedRule, Role, RuleKind};
pub use rule_list::{Entry, RuleList};
pub use served::{OpenedBy, Served, UnknownRoutes};
