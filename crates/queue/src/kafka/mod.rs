//! Replaces `kafka/` in builds without the feature `kafka`.

use std::sync::Arc;

use crate::{Options, Queue};

const NOT_INCLUDED: &str = "this program was built without Kafka; build it with `--features kafka`";

pub(crate) fn check_url(_url: &str) -> Result<(), String> {
    Err(NOT_INCLUDED.to_owned())
}

pub(crate) async fn connect(_url: &str, _options: &Options) -> Result<Arc<dyn Queue>, String> {
    Err(NOT_INCLUDED.to_owned())
}
