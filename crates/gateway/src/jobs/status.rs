//! `GET /jobs/{id}`: the state of a job, and its response.

use std::collections::BTreeMap;

use axum::extract::State;
use catena_middleware::{
    Success,
    error::{Error, Result},
    extract::Param,
};
use http::request::Parts;
use serde::Serialize;
use serde_json::Value;

use super::{
    Jobs,
    response::JobResponse,
    store::{JobState, job_name},
};
use crate::{endpoints::JOB_NOT_FOUND, idempotency};

/// A job, as clients see it.
#[derive(Serialize)]
pub(super) struct JobStatus {
    id: String,
    /// `queued`, `running` or `done`.
    state: &'static str,
    /// Present when the job is done.
    response: Option<ResponseBody>,
}

#[derive(Serialize)]
struct ResponseBody {
    status: u16,
    content_type: Option<String>,
    /// Other headers of the response, such as `location` and `etag`.
    headers: BTreeMap<String, String>,
    /// JSON as it is, and all other texts as a string.
    body: Value,
}

impl JobStatus {
    pub(super) fn queued(id: String) -> Self {
        Self::new(id, JobState::Queued)
    }

    fn new(id: String, state: JobState) -> Self {
        let (state, response) = match state {
            JobState::Queued => ("queued", None),
            JobState::Running => ("running", None),
            JobState::Done(response) => ("done", Some(response.into())),
        };
        Self {
            id,
            state,
            response,
        }
    }
}

impl From<JobResponse> for ResponseBody {
    fn from(response: JobResponse) -> Self {
        let content_type = response.head.content_type;
        let is_json = content_type
            .as_ref()
            .is_some_and(|kind| kind.starts_with("application/json"));
        let json = match is_json {
            true => serde_json::from_slice(&response.body).ok(),
            false => None,
        };

        let text = || Value::String(String::from_utf8_lossy(&response.body).into_owned());
        Self {
            status: response.head.status,
            body: json.unwrap_or_else(text),
            content_type,
            headers: response.head.headers,
        }
    }
}

pub(super) async fn read_job(
    State(jobs): State<Jobs>,
    Param(id): Param,
    head: Parts,
) -> Result<Success<JobStatus>> {
    let name = job_name(&idempotency::user(&head), &id);
    let state = jobs.store().state(&name).await?;
    let state = state.ok_or_else(|| Error::of(&JOB_NOT_FOUND))?;
    Ok(Success::new(JobStatus::new(id, state)))
}

#[cfg(test)]
mod tests {
    use axum::response::{IntoResponse, Response};
    use serde_json::json;

    use super::*;

    #[tokio::test]
    async fn responses_have_json_bodies_and_headers() {
        let created = Success::created("/users/7".to_owned(), "Alice").into_response();
        let envelope = json!({"code": 201, "message": "success", "data": "Alice"});
        for (response, expected, headers) in [
            (created, envelope, json!({"location": "/users/7"})),
            (Response::new("Alice".into()), json!("Alice"), json!({})),
        ] {
            let response = JobResponse::read(response).await;
            let status = JobStatus::new("4f".to_owned(), JobState::Done(response));
            let status = serde_json::to_value(status).unwrap();
            assert_eq!(status["state"], "done");
            assert_eq!(status["response"]["body"], expected);
            assert_eq!(status["response"]["headers"], headers);
        }
    }
}
