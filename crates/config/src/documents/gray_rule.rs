//! Gray rules: documents for some instances of an application.

use std::collections::BTreeMap;

use ring::digest::{Context, SHA256};
use serde::{Deserialize, Serialize};

use super::{Format, check_name};
use crate::{Error, Result, Violation};

/// Instances are distributed over this many buckets, so a percentage is precise to a hundredth.
const BUCKETS: u64 = 10_000;

/// Replaces a document for the instances that match. Promoting the rule publishes its document to
/// all instances.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub struct GrayRule {
    /// If several rules of a document match an instance, the one with the highest priority applies;
    /// among equal ones, the first by name.
    #[serde(default)]
    pub priority: i32,
    /// The instances.
    #[serde(rename = "match")]
    pub matches: GrayMatch,
    /// The format of the content. By default that of the document.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub format: Option<Format>,
    /// The complete document for these instances.
    pub content: String,
}

/// Omits the content, which may contain secrets.
impl std::fmt::Debug for GrayRule {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("GrayRule")
            .field("priority", &self.priority)
            .field("matches", &self.matches)
            .finish_non_exhaustive()
    }
}

/// Which instances a rule applies to.
///
/// An instance matches if its id is listed, or if it has all labels and is within the percentage.
/// Without labels and percentage, only listed instances match.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct GrayMatch {
    /// Labels that an instance must have, with their values.
    pub labels: BTreeMap<String, String>,
    /// The percentage of instances, 0 to 100, with a precision of 0.01. Increasing the percentage
    /// of a rule adds instances and removes none.
    pub percent: Option<f64>,
    /// Ids of instances that always match.
    pub ids: Vec<String>,
}

/// An instance, as gray rules see it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Identity {
    /// The instance's id.
    pub instance: String,
    /// The instance's labels.
    pub labels: BTreeMap<String, String>,
}

impl GrayRule {
    /// Checks the rule and its name.
    pub(crate) fn check(&self, name: &str) -> Result<()> {
        check_name("rule", name)?;
        let percent = self.matches.percent.unwrap_or(0.0);
        if !(0.0..=100.0).contains(&percent) {
            return Err(Error::Refused(vec![Violation {
                path: "match.percent".to_owned(),
                rule: "maximum",
                message: "must be from 0 to 100".to_owned(),
            }]));
        }
        Ok(())
    }

    /// Whether the rule applies to an instance. `name` is the name of the rule: each rule selects
    /// different instances for its percentage.
    pub fn is_for(&self, name: &str, identity: &Identity) -> bool {
        let GrayMatch {
            labels,
            percent,
            ids,
        } = &self.matches;
        if ids.contains(&identity.instance) {
            return true;
        }

        let has_labels = labels
            .iter()
            .all(|(label, value)| identity.labels.get(label) == Some(value));
        match percent {
            Some(percent) => {
                has_labels && bucket(&identity.instance, name) < bucket_count(*percent)
            }
            None => has_labels && !labels.is_empty(),
        }
    }
}

/// The number of buckets in a percentage.
fn bucket_count(percent: f64) -> u64 {
    #[allow(
        clippy::cast_possible_truncation,
        clippy::cast_sign_loss,
        reason = "the cast saturates, and the value is between 0 and 10,000"
    )]
    let count = (percent * 100.0).round() as u64;
    count
}

/// The bucket of an instance. It must be the same in every release, hence SHA-256.
fn bucket(instance: &str, rule: &str) -> u64 {
    let mut hash = Context::new(&SHA256);
    for piece in [instance.as_bytes(), &[0], rule.as_bytes()] {
        hash.update(piece);
    }
    let mut first = [0; 8];
    first.copy_from_slice(&hash.finish().as_ref()[..8]);
    u64::from_be_bytes(first) % BUCKETS
}

#[cfg(test)]
mod tests {
    use super::*;

    fn identity(instance: &str, labels: &[(&str, &str)]) -> Identity {
        let labels = labels
            .iter()
            .map(|(k, v)| ((*k).to_owned(), (*v).to_owned()));
        Identity {
            instance: instance.to_owned(),
            labels: labels.collect(),
        }
    }

    fn rule(text: &str) -> GrayRule {
        serde_json::from_str(text).unwrap()
    }

    #[test]
    fn a_percentage_selects_about_as_many_instances() {
        for name in ["tenth", "canary", "r1", "r2", "r3"] {
            let tenth = rule(r#"{"match":{"percent":10},"content":""}"#);
            let fifth = rule(r#"{"match":{"percent":20},"content":""}"#);
            let identities = (0..1000).map(|n| identity(&format!("user-{n}"), &[]));
            let selected: Vec<_> = identities.filter(|id| tenth.is_for(name, id)).collect();
            assert!(
                (80..=120).contains(&selected.len()),
                "{name}: {}",
                selected.len()
            );
            assert!(
                selected.iter().all(|id| fifth.is_for(name, id)),
                "a higher percentage keeps all instances of a lower one"
            );
        }
    }

    #[test]
    fn the_bucket_of_an_instance_never_changes() {
        assert_eq!(bucket("user-1", "tenth"), 1615);
        assert_eq!(bucket("user-2", "tenth"), 331);
    }

    #[test]
    fn labels_ids_and_percentage_are_combined() {
        let has_labels = rule(r#"{"match":{"labels":{"zone":"a"}},"content":""}"#);
        assert!(has_labels.is_for("r", &identity("x", &[("zone", "a"), ("b", "c")])));
        assert!(!has_labels.is_for("r", &identity("x", &[("zone", "b")])));

        let named = rule(r#"{"match":{"ids":["x"]},"content":""}"#);
        assert!(named.is_for("r", &identity("x", &[])));
        assert!(!named.is_for("r", &identity("y", &[])));

        let all =
            rule(r#"{"match":{"percent":100,"labels":{"zone":"a"},"ids":["y"]},"content":""}"#);
        assert!(all.is_for("r", &identity("x", &[("zone", "a")])));
        assert!(!all.is_for("r", &identity("x", &[])));
        assert!(all.is_for("r", &identity("y", &[])));

        let none = rule(r#"{"match":{"percent":0},"content":""}"#);
        assert!(!(0..1000).any(|n| none.is_for("r", &identity(&n.to_string(), &[]))));

        let empty_match = rule(r#"{"match":{},"content":""}"#);
        assert!(!empty_match.is_for("r", &identity("x", &[])));
    }

    #[test]
    fn a_percentage_above_100_is_refused() {
        for percent in ["-1", "101"] {
            let rule = rule(&format!(
                r#"{{"match":{{"percent":{percent}}},"content":""}}"#
            ));
            assert_eq!(rule.check("r").unwrap_err().reason(), "CONFIG_INVALID");
        }
    }
}
