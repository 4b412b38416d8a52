//! [`NoInstance`]: why no instance could be picked.

use std::fmt;

/// No instance can take the call. Counts the known instances, and for each reason how many it
/// excludes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NoInstance {
    /// All instances that discovery knows.
    pub known: usize,
    /// Disabled by an operator.
    pub disabled: usize,
    /// Reported as starting, draining or down.
    pub not_up: usize,
    /// Without an endpoint that has a supported scheme.
    pub no_endpoint: usize,
    /// Only with endpoints that require TLS, which the caller does not support.
    pub only_tls: usize,
    /// Of another version, or without a required label.
    pub not_selected: usize,
    /// With weight 0 while others have more, or not in the caller's subset.
    pub outside: usize,
    /// Failed health checks.
    pub unhealthy: usize,
    /// Ejected because calls to them failed.
    pub ejected: usize,
    /// Already tried by this call.
    pub tried: usize,
}

impl NoInstance {
    /// The error's stable identifier.
    pub const REASON: &str = "NO_INSTANCE";
}

impl fmt::Display for NoInstance {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.known == 0 {
            return write!(f, "{}: no instances are known", Self::REASON);
        }

        let (reason, known) = (Self::REASON, self.known);
        write!(f, "{reason}: none of {known} known instances is available")?;

        let counts = [
            (self.disabled, "disabled"),
            (self.not_up, "not up"),
            (
                self.no_endpoint,
                "without a usable endpoint (a route can name the `protocol`)",
            ),
            (
                self.only_tls,
                "only reachable over TLS, which this client has turned off",
            ),
            (self.not_selected, "without the required version or labels"),
            (self.outside, "of weight 0 or outside the subset"),
            (self.unhealthy, "unhealthy"),
            (self.ejected, "ejected"),
            (self.tried, "tried"),
        ];

        let mut separator = ':';
        for (count, what) in counts.into_iter().filter(|(count, _)| *count > 0) {
            write!(f, "{separator} {count} {what}")?;
            separator = ',';
        }
        Ok(())
    }
}

impl std::error::Error for NoInstance {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn message_lists_the_reasons() {
        let error = NoInstance {
            known: 5,
            disabled: 1,
            not_up: 3,
            tried: 1,
            ..NoInstance::default()
        };
        assert_eq!(
            error.to_string(),
            "NO_INSTANCE: none of 5 known instances is available: 1 disabled, 3 not up, 1 tried"
        );
        assert_eq!(
            NoInstance::default().to_string(),
            "NO_INSTANCE: no instances are known"
        );
    }
}
