//! [`Finding`]: the result of a check of `catena doctor`.

/// How severe a finding is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Severity {
    /// There is nothing to do.
    Ok,
    /// It works, but not as well as it should.
    Warning,
    /// The services could not run.
    Failure,
}

/// The result of one check.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    /// How severe it is.
    pub severity: Severity,
    /// The name of the check.
    pub check: &'static str,
    /// What the check has found.
    pub detail: String,
    /// What to do.
    pub remedy: Option<String>,
}

impl Finding {
    /// A check that has passed.
    pub fn ok(check: &'static str, detail: impl Into<String>) -> Self {
        Self {
            severity: Severity::Ok,
            check,
            detail: detail.into(),
            remedy: None,
        }
    }

    /// A problem that does not stop the services.
    pub fn warning(
        check: &'static str,
        detail: impl Into<String>,
        remedy: impl Into<String>,
    ) -> Self {
        Self {
            severity: Severity::Warning,
            remedy: Some(remedy.into()),
            ..Self::ok(check, detail)
        }
    }

    /// A problem that stops the services.
    pub fn failure(
        check: &'static str,
        detail: impl Into<String>,
        remedy: impl Into<String>,
    ) -> Self {
        Self {
            severity: Severity::Failure,
            ..Self::warning(check, detail, remedy)
        }
    }

    /// One line, and a second one if there is something to do.
    pub fn render(&self) -> String {
        let word = match self.severity {
            Severity::Ok => "ok",
            Severity::Warning => "warn",
            Severity::Failure => "FAIL",
        };
        let line = format!("{word:<5} {:<14} {}", self.check, self.detail);
        match &self.remedy {
            Some(remedy) => format!("{line}\n{:20} -> {remedy}", ""),
            None => line,
        }
    }
}
