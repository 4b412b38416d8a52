//! The wall clock, in the units that tokens and revocations use.

/// Seconds since 1970.
pub(crate) fn now() -> i64 {
    i64::try_from(catena_util::since_1970().as_secs()).unwrap_or(i64::MAX)
}

/// Milliseconds since 1970.
pub(crate) fn now_ms() -> u64 {
    catena_util::now_ms().unsigned_abs()
}
