//! [`Version`]: how the three HTTP APIs name their parameters, and wrap their results.

use axum::{
    Json,
    response::{IntoResponse, Response},
};
use http::StatusCode;
use serde_json::{Value, json};

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Version {
    V1,
    V2,
    V3,
}

/// A code of Nacos that scripts look for, and its message.
pub(crate) struct Code(u32, &'static str);

pub(crate) const NOT_FOUND: Code = Code(20004, "resource not found");
pub(crate) const NO_INSTANCE: Code = Code(21003, "instance not found");
pub(crate) const SERVICE_EXISTS: Code = Code(21007, "service already exist");
pub(crate) const NO_SERVICE: Code = Code(21008, "service not exist");
pub(crate) const SERVICE_IN_USE: Code = Code(21009, "service delete failure");
pub(crate) const NO_NAMESPACE: Code = Code(22001, "namespace not exist");
pub(crate) const NAMESPACE_EXISTS: Code = Code(22002, "namespace already exist");

impl Code {
    pub(crate) fn response(self, status: StatusCode) -> Response {
        self.explained(status, None)
    }

    pub(crate) fn explained(self, status: StatusCode, details: Option<String>) -> Response {
        (
            status,
            Json(json!({"code": self.0, "message": self.1, "data": details})),
        )
            .into_response()
    }
}

impl Version {
    pub(crate) fn of(path: &str) -> Self {
        match path.split('/').nth(2) {
            Some("v2") => Self::V2,
            Some("v3") => Self::V3,
            Some(_) | None => Self::V1,
        }
    }

    /// The name that version 3 has, or the earlier one.
    pub(crate) fn name(self, earlier: &'static str, in_v3: &'static str) -> &'static str {
        if self == Self::V3 { in_v3 } else { earlier }
    }

    /// A successful response. Version 1 sends the bare result.
    pub(crate) fn reply(self, data: Value) -> Response {
        match (self, data) {
            (Self::V1, Value::String(text)) => text.into_response(),
            (Self::V1, Value::Bool(value)) => value.to_string().into_response(),
            (Self::V1, data) => Json(data).into_response(),
            (_, data) => {
                Json(json!({"code": 0, "message": "success", "data": data})).into_response()
            }
        }
    }

    /// Like [`reply`](Self::reply), for the operations that wrap their result in version 1 too.
    pub(crate) fn report(self, message: &str, data: Value) -> Response {
        self.reply(match self {
            Self::V1 => json!({"code": 200, "message": message, "data": data, "noRight": false}),
            Self::V2 | Self::V3 => data,
        })
    }

    /// The response to a change of an instance or a service.
    pub(crate) fn ok(self) -> Response {
        self.reply("ok".into())
    }
}

/// A JSON object with further fields.
pub(crate) fn with(mut object: Value, fields: Value) -> Value {
    if let (Value::Object(object), Value::Object(fields)) = (&mut object, fields) {
        object.extend(fields);
    }
    object
}
