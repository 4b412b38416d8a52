//! Jobs.

use catena_app::module::rest::{
    DocumentedResponse, DocumentedRoute, Parameter,
    schema::{any, integer, map_of, object, text},
};
use catena_middleware::error::Reason;
use serde_json::{Value, json};

/// The job does not exist, has expired, or belongs to another user.
pub(crate) static JOB_NOT_FOUND: Reason = Reason::new(
    404,
    "JOB_NOT_FOUND",
    "任务不存在或已过期",
    "the job does not exist or has expired",
);

pub(crate) static READ_JOB: DocumentedRoute = DocumentedRoute {
    parameters: &[Parameter::path("id", "the id of the job", text)],
    responses: &[DocumentedResponse::data(
        "the state of the job, and its response when it is done",
        job,
    )],
    errors: &[&JOB_NOT_FOUND],
    ..DocumentedRoute::new(
        "GET",
        "/jobs/{id}",
        "read the result of a request with `Prefer: respond-async`",
    )
};

fn job() -> Value {
    let mut response = object(json!({
        "status": integer(),
        "content_type": {"type": ["string", "null"]},
        "headers": map_of(text()),
        "body": any()
    }));
    response["type"] = json!(["object", "null"]);
    object(json!({
        "id": text(),
        "state": {"enum": ["queued", "running", "done"]},
        "response": response
    }))
}
