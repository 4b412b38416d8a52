//! The final states of the members.

use std::sync::Arc;

use checker::history::{FinalState, Pair};

use super::client::all_pairs;
use crate::cluster::{Cluster, Process, name};

/// Records the state of every member.
pub(crate) async fn record_final_states(cluster: &Cluster) {
    for process in cluster.running() {
        let state = final_state(&process).await;
        cluster.recorder().final_state(state);
    }
}

async fn final_state(process: &Arc<Process>) -> FinalState {
    let pairs = all_pairs(process).await.expect("an idle member responds");
    let reader = process.node.reader();
    let hash = reader.hash_kv(0).expect("the store can be hashed");
    FinalState {
        endpoint: name(process.id),
        member: process.id,
        revision: reader.revision(),
        compact_revision: hash.compact_revision,
        hash: hash.hash,
        hash_revision: hash.hash_revision,
        kvs: pairs.kvs.iter().map(Pair::from).collect(),
    }
}
