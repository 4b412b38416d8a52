//! The HTTP statuses of errors: general reasons, and conversions from and to gRPC codes.
//!
//! | the error comes from | its status |
//! |---|---|
//! | this process, with a [`Reason`](super::Reason) | the status of the reason: see [`reasons`]; services define their own reasons beside their code |
//! | one of our gRPC services | the status that the service set: it travels in the metadata if the gRPC code does not imply it |
//! | any other gRPC service | [`http_from_grpc`] |
//!
//! For example, `USER_NOT_FOUND` is 404 in the user service, `NOT_FOUND` over gRPC, and 404 again
//! at the gateway.

use tonic::Code;

/// The reasons that this crate uses: name, HTTP status, and the texts in Chinese and English.
pub mod reasons {
    #![allow(missing_docs, reason = "the texts describe them")]

    use crate::error::Reason;

    macro_rules! catalogue {
        ($($name:ident $code:literal $zh:literal $en:literal)*) => {
            $(pub static $name: Reason = Reason::new($code, stringify!($name), $zh, $en);)*

            /// All reasons.
            pub static ALL: &[&Reason] = &[$(&$name),*];
        };
    }

    catalogue! {
        BAD_REQUEST 400 "请求不正确" "bad request"
        BODY_BROKEN 400 "请求体不完整" "the request body is incomplete"
        BODY_REQUIRED 400 "缺少请求体" "a request body is required"
        DEADLINE_MALFORMED 400 "超时头格式不正确" "the timeout header is malformed"
        DUPLICATE_FIELD 400 "字段重复" "a field is given twice"
        DUPLICATE_PARAM 400 "参数重复" "a parameter is given twice"
        HOST_REQUIRED 400 "缺少 Host 头" "exactly one Host header is required"
        HTTPS_REQUIRED 400 "此端口需要 https" "this port needs https"
        INVALID_PARAM 400 "参数不正确" "a parameter is invalid"
        INVALID_PATH 400 "路径不正确" "the path is invalid"
        MALFORMED_GZIP 400 "请求体不是有效的 gzip 数据" "the body is not valid gzip data"
        MALFORMED_JSON 400 "JSON 格式不正确" "the body is not valid JSON"
        VALIDATION_FAILED 400 "参数校验失败" "validation failed"
        UNAUTHENTICATED 401 "未认证" "not authenticated"
        ORIGIN_NOT_ALLOWED 403 "不允许来自此来源的请求" "requests from this origin are not allowed"
        PERMISSION_DENIED 403 "没有权限" "permission denied"
        NOT_FOUND 404 "不存在" "not found"
        ROUTE_NOT_FOUND 404 "没有这个路径" "no such path"
        METHOD_NOT_ALLOWED 405 "该路径不支持此方法" "the path does not support this method"
        REQUEST_TIMEOUT 408 "请求发送过慢" "the request was sent too slowly"
        CONFLICT 409 "冲突" "conflict"
        PRECONDITION_FAILED 412 "前置条件不满足" "a precondition failed"
        BODY_TOO_LARGE 413 "请求体过大" "the request body is too large"
        URI_TOO_LONG 414 "路径过长" "the request target is too long"
        UNSUPPORTED_MEDIA_TYPE 415 "只接受 application/json" "only application/json is accepted"
        HOST_NOT_ALLOWED 421 "此地址不服务该 Host" "this address does not serve that host"
        RESOURCE_EXHAUSTED 429 "请求过多" "too many requests"
        HEADERS_TOO_LARGE 431 "请求头过大" "the request headers are too large"
        CANCELLED 499 "请求已取消" "the request was cancelled"
        INTERNAL 500 "服务器内部错误" "internal error"
        UNKNOWN 500 "未知错误" "unknown error"
        DATA_LOSS 500 "数据损坏" "data loss"
        UNIMPLEMENTED 501 "未实现" "not implemented"
        BAD_UPSTREAM_RESPONSE 502 "上游响应无效" "invalid response from the upstream service"
        OVERLOADED 503 "服务过载" "overloaded"
        UNAVAILABLE 503 "服务不可用" "unavailable"
        UPSTREAM_UNAVAILABLE 503 "上游不可用" "the upstream is unavailable"
        DEADLINE_EXCEEDED 504 "请求超时" "the deadline has passed"
    }
}

/// The HTTP status for a gRPC code.
pub fn http_from_grpc(code: Code) -> u16 {
    match code {
        Code::Ok => 200,
        Code::InvalidArgument | Code::OutOfRange => 400,
        Code::Unauthenticated => 401,
        Code::PermissionDenied => 403,
        Code::NotFound => 404,
        Code::AlreadyExists | Code::Aborted => 409,
        // As in kratos. grpc-gateway uses 400.
        Code::FailedPrecondition => 412,
        Code::ResourceExhausted => 429,
        Code::Cancelled => 499,
        Code::Unknown | Code::Internal | Code::DataLoss => 500,
        Code::Unimplemented => 501,
        Code::Unavailable => 503,
        Code::DeadlineExceeded => 504,
    }
}

/// The gRPC code for an error with this HTTP status and reason.
pub fn grpc_from_error(http: u16, reason: &str) -> Code {
    match http {
        200..=299 => Code::Ok,
        400 | 415 | 422 => Code::InvalidArgument,
        401 => Code::Unauthenticated,
        403 => Code::PermissionDenied,
        404 => Code::NotFound,
        405 | 501 => Code::Unimplemented,
        408 | 504 => Code::DeadlineExceeded,
        409 if reason.ends_with("_ALREADY_EXISTS") => Code::AlreadyExists,
        409 => Code::Aborted,
        412 | 428 => Code::FailedPrecondition,
        413 | 429 | 431 => Code::ResourceExhausted,
        416 => Code::OutOfRange,
        499 => Code::Cancelled,
        500 => Code::Internal,
        502 | 503 => Code::Unavailable,
        _ => Code::Unknown,
    }
}

/// The gRPC code for an HTTP response that is not from a gRPC server, for example from a proxy. The
/// mapping is the one that gRPC specifies.
pub fn grpc_from_proxy(http: u16) -> Code {
    match http {
        400 => Code::Internal,
        401 => Code::Unauthenticated,
        403 => Code::PermissionDenied,
        404 => Code::Unimplemented,
        429 | 502..=504 => Code::Unavailable,
        _ => Code::Unknown,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn grpc_codes_have_their_http_status() {
        let expected = [
            200, 499, 500, 400, 504, 404, 409, 403, 429, 412, 409, 400, 501, 500, 503, 500, 401,
        ];
        for (code, http) in expected.into_iter().enumerate() {
            assert_eq!(http_from_grpc(Code::from(code as i32)), http, "{code}");
        }
    }

    #[test]
    fn http_statuses_have_their_grpc_code() {
        for (http, code) in [
            (204, 0),
            (400, 3),
            (415, 3),
            (422, 3),
            (401, 16),
            (403, 7),
            (404, 5),
            (405, 12),
            (501, 12),
            (408, 4),
            (504, 4),
            (409, 10),
            (412, 9),
            (428, 9),
            (413, 8),
            (429, 8),
            (431, 8),
            (416, 11),
            (499, 1),
            (500, 13),
            (502, 14),
            (503, 14),
            (418, 2),
            (421, 2),
        ] {
            assert_eq!(grpc_from_error(http, "X") as i32, code, "{http}");
        }

        assert_eq!(
            grpc_from_error(409, "USER_ALREADY_EXISTS"),
            Code::AlreadyExists
        );
    }

    #[test]
    fn responses_of_proxies_are_mapped_as_grpc_specifies() {
        for (http, code) in [
            (400, 13),
            (401, 16),
            (403, 7),
            (404, 12),
            (429, 14),
            (502, 14),
            (503, 14),
            (504, 14),
            (500, 2),
            (302, 2),
        ] {
            assert_eq!(grpc_from_proxy(http) as i32, code, "{http}");
        }
    }
}
