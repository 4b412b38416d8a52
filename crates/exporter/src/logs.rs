//! Encodes log lines in OTLP. The generated messages would also compile OpenTelemetry's SDK for logs.

use std::sync::Arc;

use catena_telemetry::trace::{LogLine, attribute};
use prost::encoding::{bytes, fixed32, fixed64, int32, message, string};
use tracing::Level;

/// The flag of a sampled trace.
const SAMPLED: u32 = 1;

/// An `ExportLogsServiceRequest`.
pub(crate) fn request(lines: &[Arc<LogLine>]) -> Vec<u8> {
    let mut request = Vec::new();
    for lines in lines.chunk_by(|a, b| Arc::ptr_eq(&a.origin, &b.origin)) {
        let (mut resource, mut scope_logs, mut resource_logs) =
            (Vec::new(), Vec::new(), Vec::new());
        let service = attribute("service.name", lines[0].origin.service().into());
        message::encode(1, &service, &mut resource);
        for line in lines {
            bytes::encode(2, &record(line), &mut scope_logs);
        }
        bytes::encode(1, &resource, &mut resource_logs);
        bytes::encode(2, &scope_logs, &mut resource_logs);
        bytes::encode(1, &resource_logs, &mut request);
    }
    request
}

/// A `LogRecord`.
fn record(line: &LogLine) -> Vec<u8> {
    let severity = match line.level {
        Level::TRACE => 1,
        Level::DEBUG => 5,
        Level::INFO => 9,
        Level::WARN => 13,
        Level::ERROR => 17,
    };

    let (mut record, mut body) = (Vec::new(), Vec::new());
    string::encode(1, &line.message, &mut body);
    fixed64::encode(1, &(line.time.as_nanos() as u64), &mut record);
    int32::encode(2, &severity, &mut record);
    bytes::encode(5, &body, &mut record);
    message::encode_repeated(6, &line.fields, &mut record);
    fixed32::encode(8, &SAMPLED, &mut record);
    bytes::encode(9, &line.trace.to_be_bytes().to_vec(), &mut record);
    bytes::encode(10, &line.span.to_be_bytes().to_vec(), &mut record);
    record
}
