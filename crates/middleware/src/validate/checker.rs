//! [`Checker`]: checks the fields of a request.

use super::{Field, Rule, Violation};
use crate::{error::Error, language::Language};

/// The most violations in one error.
pub const VIOLATIONS_MAX: usize = 50;

/// Collects the violations of a request.
#[derive(Debug)]
pub struct Checker {
    language: Language,
    violations: Vec<Violation>,
}

impl Checker {
    /// Creates a checker whose messages are in the language of the current request.
    pub fn new() -> Self {
        Self {
            language: Language::current(),
            violations: Vec::new(),
        }
    }

    /// Checks a string.
    pub fn text(&mut self, field: &Field, value: Option<&str>) {
        let broken = field.rules.iter().find(|rule| !rule.admits_text(value));
        self.add_broken_rule(field, broken);
    }

    /// Checks an integer.
    pub fn integer(&mut self, field: &Field, value: Option<i64>) {
        let broken = field.rules.iter().find(|rule| !rule.admits_integer(value));
        self.add_broken_rule(field, broken);
    }

    fn add_broken_rule(&mut self, field: &Field, broken: Option<&Rule>) {
        if let Some(rule) = broken {
            let label = self.language.pick(field.zh, field.name);
            let message = rule.message(label, self.language);
            self.add(Violation::new(field.name, rule.name(), message));
        }
    }

    /// Adds a violation that is not covered by a rule.
    pub fn add(&mut self, violation: Violation) {
        if self.violations.len() < VIOLATIONS_MAX {
            self.violations.push(violation);
        }
    }

    /// Adds the violation that a field has the wrong type.
    pub fn wrong_type(&mut self, field: &Field, rule: &'static str, zh: &str, en: &str) {
        let message = match self.language {
            Language::Chinese => format!("{}必须是{zh}", field.zh),
            Language::English => format!("{} must be {en}", field.name),
        };
        self.add(Violation::new(field.name, rule, message));
    }

    /// Fails with all violations, if there are any.
    pub fn finish(self) -> Result<(), Error> {
        if self.violations.is_empty() {
            Ok(())
        } else {
            Err(Error::invalid(self.violations))
        }
    }
}

impl Default for Checker {
    fn default() -> Self {
        Self::new()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::validate::fields;

    #[test]
    fn every_invalid_field_is_reported_once() {
        let mut checker = Checker::new();
        checker.language = Language::Chinese;
        checker.text(&fields::NAME, Some("  "));
        checker.text(&fields::EMAIL, None);
        checker.integer(&fields::age(18), Some(17));

        let error = checker.finish().unwrap_err();
        let violations: Vec<String> = error
            .violations()
            .iter()
            .map(Violation::to_string)
            .collect();

        assert_eq!(
            violations,
            [
                "name (not_blank): 用户名不能为空",
                "email (required): 邮箱不能缺少",
                "age (gte): 年龄不能小于18"
            ]
        );
    }

    #[test]
    fn the_number_of_violations_is_limited() {
        let mut checker = Checker::new();
        for _ in 0..1000 {
            checker.text(&fields::NAME, None);
        }
        assert_eq!(
            checker.finish().unwrap_err().violations().len(),
            VIOLATIONS_MAX
        );
    }
}
