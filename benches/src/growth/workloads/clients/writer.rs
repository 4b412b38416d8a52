//! The client that updates the objects.

use anyhow::Result;
use framework::message::{self, Op};

use crate::growth::workloads::{
    client::Client,
    data::{self, END, SEQUENCE_KEY},
};

/// A prime, which spreads the updates over all objects.
const STRIDE: usize = 7919;

/// Updates objects at a fixed rate, and then sends every watch its last event.
pub(crate) async fn run(client: Client) -> Result<()> {
    let client = &client;
    let plan = client.state.plan;
    let value = &data::random_value(plan.data.value_bytes);

    let update = |index| async move {
        let key = data::object_key(index * STRIDE % plan.data.objects);
        let object = message::put(key, value.clone());
        let sequence = message::put(SEQUENCE_KEY, "");
        client.check(client.commit(vec![object.op(), sequence.op()]).await);
    };
    client
        .state
        .at_rate(plan.clients.writes_per_sec, update)
        .await;

    data::put_watched_keys(client, END).await
}
