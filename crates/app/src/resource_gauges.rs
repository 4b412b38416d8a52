//! [`ResourceGauges`]: the metrics of certificates and disks, which run out over time, of failing
//! settings, and of problems.

use std::{
    path::{Path, PathBuf},
    sync::Arc,
};

use catena_middleware::serve::{ServerTls, ServerTlsFiles};
use catena_telemetry::metrics::write_samples;
use parking_lot::Mutex;

use crate::{App, Problem};

/// Returns the name of each setting that cannot be carried out now, and the cause.
type FindFailures = Box<dyn Fn() -> Vec<(String, String)> + Send>;

impl App {
    /// Lets `catena status` fail, and an alert fire, while `find` returns anything.
    #[doc(hidden)]
    pub fn report_failing_settings(&self, service: &str, find: FindFailures) {
        let mut resources = self.inner.resources.0.lock();
        resources.settings.push((service.to_owned(), find));
    }
}

/// The certificates and data directories of a process's services. Clones share them.
#[derive(Clone, Default)]
pub(crate) struct ResourceGauges(Arc<Mutex<Resources>>);

#[derive(Default)]
struct Resources {
    certificates: Vec<(String, Vec<ServerTlsFiles>, ServerTls)>,
    directories: Vec<(String, PathBuf)>,
    settings: Vec<(String, FindFailures)>,
    problems: Vec<(String, Problem)>,
}

impl Resources {
    fn write_problems(&self, text: &mut String) {
        let samples = self.problems.iter().map(|(service, problem)| {
            let labels = [
                ("service", service.as_str()),
                ("subject", problem.subject),
                ("advice", problem.advice),
            ];
            (labels, (problem.count)())
        });
        let help = "Cases that a service cannot repair without a person.";
        write_samples(text, "catena_service_problems", help, samples);
    }

    fn write_failing_settings(&self, text: &mut String) {
        let mut failures = Vec::new();
        for (service, find) in &self.settings {
            failures.extend(
                find()
                    .into_iter()
                    .map(|failure| (service.as_str(), failure)),
            );
        }

        let samples = failures.iter().map(|(service, (setting, error))| {
            (
                [
                    ("service", *service),
                    ("setting", setting),
                    ("error", error),
                ],
                1,
            )
        });
        let help = "1 while a service cannot carry out a setting.";
        write_samples(text, "catena_setting_failing", help, samples);
    }
}

impl ResourceGauges {
    pub(crate) fn add_certificates(
        &self,
        service: &str,
        files: Vec<ServerTlsFiles>,
        tls: ServerTls,
    ) {
        self.0
            .lock()
            .certificates
            .push((service.to_owned(), files, tls));
    }

    pub(crate) fn add_directory(&self, service: &str, directory: &Path) {
        // The directory of a file without a path is empty.
        let directory = Path::new(".").join(directory);
        let directory = directory.canonicalize().unwrap_or(directory);
        self.0
            .lock()
            .directories
            .push((service.to_owned(), directory));
    }

    pub(crate) fn add_problem(&self, service: &str, problem: Problem) {
        self.0.lock().problems.push((service.to_owned(), problem));
    }

    /// Reads the current values. A file that cannot be read has none.
    pub(crate) fn write(&self, text: &mut String) {
        let resources = self.0.lock();
        resources.write_failing_settings(text);
        resources.write_problems(text);

        let (mut expiries, mut free, mut sizes) = (Vec::new(), Vec::new(), Vec::new());
        let mut errors = Vec::new();
        for (service, files, tls) in &resources.certificates {
            errors.extend(tls.reload_error().map(|error| (service, error)));
            let earliest = files.iter().filter_map(ServerTlsFiles::expiry).min();
            expiries.extend(earliest.map(|time| ([("service", &**service)], time)));
        }

        for (service, directory) in &resources.directories {
            if let Ok(disk) = rustix::fs::statvfs(directory) {
                let path = directory.to_str().unwrap_or_default();
                let labels = [("service", &**service), ("directory", path)];
                free.push((labels, disk.f_bavail.saturating_mul(disk.f_frsize)));
                sizes.push((labels, disk.f_blocks.saturating_mul(disk.f_frsize)));
            }
        }

        write_samples(
            text,
            "catena_tls_reload_failing",
            "1 while a changed TLS file of a service cannot be used.",
            errors
                .iter()
                .map(|(service, error)| ([("service", service.as_str()), ("error", error)], 1)),
        );

        let help =
            "When the first certificate in a service's chain expires, in seconds since 1970.";
        write_samples(
            text,
            "catena_certificate_expiry_timestamp_seconds",
            help,
            expiries,
        );

        #[rustfmt::skip]
        let gauges = [
            ("catena_disk_free_bytes", "Free space on the disk with a service's data.", free),
            ("catena_disk_size_bytes", "Size of the disk with a service's data.", sizes),
        ];
        for (name, help, samples) in gauges {
            write_samples(text, name, help, samples);
        }
    }
}
