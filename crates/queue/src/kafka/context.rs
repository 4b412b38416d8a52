//! [`Context`]: the callbacks of librdkafka.

use std::{
    fmt::Display,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::{Duration, Instant},
};

use catena_middleware::Error;
use rdkafka::{
    ClientContext,
    config::RDKafkaLogLevel,
    consumer::{BaseConsumer, ConsumerContext, Rebalance},
    error::{KafkaError, RDKafkaErrorCode},
};

use crate::QUEUE_UNAVAILABLE;

/// How long a failed connection is added to errors. librdkafka repeats its report every 30 seconds.
const CAUSE_TIME: Duration = Duration::from_secs(40);

#[derive(Clone, Default)]
pub(super) struct Context {
    /// The last failed connection of any client. A call itself reports only that it timed out, also
    /// for a wrong password or certificate.
    cause: Arc<Mutex<Option<(Instant, String)>>>,
    /// What a member of a group has received since its last commit.
    pub(super) received: Arc<Mutex<Received>>,
}

#[derive(Default)]
pub(super) struct Received {
    pub(super) from_own_partitions: bool,
    pub(super) from_lost_partitions: bool,
}

impl Context {
    pub(super) fn for_member(&self) -> Self {
        Self {
            cause: self.cause.clone(),
            received: Arc::default(),
        }
    }

    pub(super) fn unavailable(&self, error: impl Display) -> Error {
        let text = match &*lock(&self.cause) {
            Some((time, cause)) if time.elapsed() < CAUSE_TIME => {
                format!("Kafka: {error}; last failed connection: {cause}")
            }
            _ => format!("Kafka: {error}"),
        };
        Error::of(&QUEUE_UNAVAILABLE).with_message(text)
    }
}

impl ClientContext for Context {
    fn log(&self, _level: RDKafkaLogLevel, facility: &str, text: &str) {
        match facility {
            // For example, Kafka has deleted messages that the group had not committed.
            "OFFSET" => tracing::warn!("Kafka: {text}"),
            _ => tracing::debug!(facility, "Kafka: {text}"),
        }
    }

    fn error(&self, error: KafkaError, reason: &str) {
        use RDKafkaErrorCode::{Authentication, BrokerTransportFailure, Resolve, SSL};
        if let Some(Authentication | BrokerTransportFailure | Resolve | SSL) =
            error.rdkafka_error_code()
        {
            *lock(&self.cause) = Some((Instant::now(), reason.to_owned()));
        }
    }
}

impl ConsumerContext for Context {
    /// With the eager protocol, a member gives up all its partitions in each rebalance.
    fn pre_rebalance(&self, _consumer: &BaseConsumer<Self>, rebalance: &Rebalance<'_>) {
        if !matches!(rebalance, Rebalance::Assign(_)) {
            let mut received = lock(&self.received);
            received.from_lost_partitions |= std::mem::take(&mut received.from_own_partitions);
        }
    }
}

pub(super) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
