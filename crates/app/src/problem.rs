//! [`Problem`]: something that a service cannot repair by itself.

use crate::App;

/// A kind of problem that needs a person. While it has any cases, `catena status` fails and the
/// collector raises an alert.
///
/// The cases of all instances count as one problem, so each instance should count those of the
/// whole service.
pub struct Problem {
    /// What is counted, in the plural, such as `unpaid invoices`.
    pub subject: &'static str,
    /// What to do, in lower case and without a full stop.
    pub advice: &'static str,
    /// Returns the current number of cases. Every scrape calls it, so it must not block.
    pub count: Box<dyn Fn() -> u64 + Send>,
}

impl App {
    /// Reports a problem of a service in the metric `catena_service_problems`. `service` is the
    /// name in the registry.
    #[doc(hidden)]
    pub fn report_problem(&self, service: &str, problem: Problem) {
        self.inner.resources.add_problem(service, problem);
    }
}
