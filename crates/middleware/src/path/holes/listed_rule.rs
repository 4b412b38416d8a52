//! [`ListedRule`]: what the checks know about a route, a policy or an access rule.

use crate::path::{PathPattern, Scope};

/// The list that a rule is in.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RuleKind {
    /// A route. Its restriction holds where another route overlaps it in part.
    Route,
    /// An access rule. Its demand holds where another rule overlaps it in part.
    Access,
    /// A policy. Only the most specific one applies to a request.
    Policy,
}

/// What a rule does with its requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// It refuses some clients, or limits their requests.
    Restricts,
    /// It passes requests on, or serves their files.
    Serves,
    /// It lets requests in without a token, or without a limit.
    Opens,
    /// Any path makes sense for it, as for a redirect.
    Other,
}

/// What happens to a restriction where another rule lies inside it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Inside {
    /// The other rule is a written exception, or is as strict.
    Intended,
    /// If the restriction is for some methods, the other rule is an exception only if it names methods too.
    NeedsMethod,
    /// The restriction ends without a word. The text says how to keep it, or to confirm its end.
    Lost(&'static str),
}

/// A route, a policy or an access rule.
pub trait ListedRule {
    /// Its list.
    const KIND: RuleKind;

    /// Its requests.
    fn scope(&self) -> Scope<'_>;

    /// Its path with the final slash, which [`scope`](Self::scope) may lack.
    fn written_path(&self) -> &str;

    /// Its key in the settings, such as `gateway.routes.3`.
    fn key(&self) -> String;

    /// Its name in a message, such as `the policy paths.3`.
    fn name(&self) -> String;

    /// What it does.
    fn role(&self) -> Role;

    /// A text for each header and cookie that its requests need. The texts can be confidential.
    fn conditions(&self) -> Vec<String> {
        Vec::new()
    }

    /// Whether it matters if `other` gets a request in place of this rule, which restricts nothing.
    fn differs_from(&self, other: &Self) -> bool;

    /// Whether it can refuse a request that `other` lets pass. `None` stands for a request without a rule.
    fn is_stricter_than(&self, other: Option<&Self>) -> bool;

    /// What happens to this restriction if `other` lies inside it.
    fn inside(&self, other: &Self) -> Inside;

    /// How to write an exception to this restriction for a path.
    fn exception_for(&self, path: &PathPattern) -> String;

    /// Whether `other` says in writing what becomes of this restriction.
    fn is_answered_by(&self, other: &Self) -> bool {
        !matches!(self.inside(other), Inside::Lost(_))
    }
}
