//! Opens the log of `--gateway-access-log`, and flushes it at shutdown.

use catena_app::{StartError, module::Context};
use catena_middleware::observe::AccessLog;
use catena_telemetry::metrics::write_samples;

use crate::settings::{ACCESS_LOG, ACCESS_LOG_FORMAT};

pub(super) fn open_access_log(context: &Context<'_>) -> Result<Option<AccessLog>, StartError> {
    let Some(output) = context.settings.get(&ACCESS_LOG) else {
        return Ok(None);
    };

    let format = context.settings.get(&ACCESS_LOG_FORMAT);
    let log = AccessLog::open(&output, format).map_err(|error| {
        StartError::Setting(format!(
            "cannot write --gateway-access-log {output}: {error}"
        ))
    })?;

    let (measured, flushed) = (log.clone(), log.clone());
    context.app().metrics().add_writer(move |text| {
        let help = "Lines of the access log that could not be written.";
        write_samples(
            text,
            "catena_access_log_dropped_total",
            help,
            [([], measured.dropped())],
        );
    });

    context.after_shutdown(async move {
        if let Err(error) = flushed.flush().await {
            tracing::error!(%error, "cannot write the last lines of the access log");
        }
    });
    context.spawn(log.clone().run());
    Ok(Some(log))
}
