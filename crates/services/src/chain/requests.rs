//! The parts of requests that several services have.

use catena_data::Transaction;
use catena_middleware::{
    Error, Language, Reason, Result, reasons,
    validate::{Checker, Field, Rule, Violation},
};
use futures_util::stream::BoxStream;
use prost_types::Timestamp;
use tokio::sync::{Semaphore, SemaphorePermit};
use tonic::{Request, Response, Status};

pub(crate) type RpcResult<T> = Result<Response<T>, Status>;

pub(crate) type Stream<T> = BoxStream<'static, Result<T, Status>>;

pub(crate) static IDEMPOTENCY_KEY_REUSED: Reason = Reason::new(
    422,
    "IDEMPOTENCY_KEY_REUSED",
    "该幂等键已用于其他请求",
    "the idempotency key was used for a different request",
);

pub(crate) static PRODUCT_NOT_FOUND: Reason =
    Reason::new(404, "PRODUCT_NOT_FOUND", "商品不存在", "no such product");

const SKU_CHARS_MAX: usize = 64;

/// The open streams of a process. Each of them reads its database every few seconds.
static FOLLOWERS: Semaphore = Semaphore::const_new(10_000);

/// Separates the message of a request from its metadata and extensions.
pub(crate) fn split<T>(request: Request<T>) -> (Request<()>, T) {
    let (metadata, extensions, message) = request.into_parts();
    (Request::from_parts(metadata, extensions, ()), message)
}

/// The right to keep a stream open.
pub(crate) fn follower_permit() -> Result<SemaphorePermit<'static>> {
    FOLLOWERS
        .try_acquire()
        .map_err(|_| Error::of(&reasons::OVERLOADED))
}

/// The header `Idempotency-Key`, if the request has a valid one.
pub(crate) fn idempotency_key(
    checker: &mut Checker,
    call: &Request<()>,
    is_required: bool,
) -> Option<String> {
    const KEY: Field = Field::new(
        "Idempotency-Key",
        "Idempotency-Key",
        &[
            Rule::Required,
            Rule::NotBlank,
            Rule::Printable,
            Rule::MaxChars(255),
        ],
    );

    let value = call.metadata().get("idempotency-key");
    let key = value.and_then(|value| value.to_str().ok());
    if value.is_some() && key.is_none() {
        checker.wrong_type(&KEY, "ascii", "ASCII 文本", "ASCII text");
    } else if is_required || key.is_some() {
        checker.text(&KEY, key);
    }
    key.map(str::to_owned)
}

/// The number of items on a page.
pub(crate) fn page_size(checker: &mut Checker, limit: Option<i32>) -> usize {
    const LIMIT: Field = Field::new("limit", "数量", &[Rule::Gte(1), Rule::Lte(100)]);
    checker.integer(&LIMIT, limit.map(i64::from));
    limit.unwrap_or(20).clamp(1, 100) as usize
}

/// An id in a field, such as a cursor. `None` if the field is empty or invalid.
pub(crate) fn parse_id(checker: &mut Checker, field: &'static str, text: &str) -> Option<i64> {
    let id = text
        .parse()
        .ok()
        .filter(|_| text.bytes().all(|byte| byte.is_ascii_digit()));
    if id.is_none() && !text.is_empty() {
        checker.wrong_type(
            &Field::new(field, field, &[]),
            "id",
            "数字",
            "a number that this service has returned",
        );
    }
    id
}

/// Returns whether a SKU is valid.
pub(crate) fn check_sku(checker: &mut Checker, field: &str, sku: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
    let is_valid = (1..=SKU_CHARS_MAX).contains(&sku.len()) && sku.bytes().all(is_allowed);
    if !is_valid {
        let text = Language::current().pick(
            "SKU 必须是1到64个字母、数字、-、_ 或 .",
            "a SKU must have 1 to 64 letters, digits, -, _ and .",
        );
        checker.add(Violation::new(field, "sku", text));
    }
    is_valid
}

pub(crate) fn timestamp(ms: i64) -> Option<Timestamp> {
    Some(Timestamp {
        seconds: ms.div_euclid(1000),
        nanos: ms.rem_euclid(1000) as i32 * 1_000_000,
    })
}

/// Whether to execute a request that adds an amount to `target`. Returns `false` if its idempotency key was
/// used before with the same amount. Fails if the key was used with a different amount.
pub(crate) async fn is_new_request(
    tx: &mut Transaction,
    key: Option<String>,
    target: &str,
    amount: Option<i64>,
) -> Result<bool> {
    let Some(key) = key else {
        return Ok(true);
    };
    let is_new_key = tx.first_time(&format!("{target}\t{key}")).await?;
    match (
        is_new_key,
        tx.first_time(&format!("{target}\t{key}\t{}", amount.unwrap_or(0)))
            .await?,
    ) {
        (false, true) => Err(Error::of(&IDEMPOTENCY_KEY_REUSED)),
        (is_new, _) => Ok(is_new),
    }
}
