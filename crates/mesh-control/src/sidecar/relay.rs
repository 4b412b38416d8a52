//! Connects Envoy and gRPC with any instance of the control plane.
//!
//! Their bootstrap files name a port on 127.0.0.1. So the files need no addresses of control planes,
//! which change, and no settings for TLS. A Unix socket does not work: gRPC's C library sends its
//! encoded path as `:authority`, which h2 refuses. No key passes through the port.

use std::{sync::Arc, time::Duration};

use catena_mesh::Member;
use tokio::{io::copy_bidirectional, net::TcpListener, task::JoinSet, time::sleep};

const PAUSE_AFTER_ERROR: Duration = Duration::from_millis(100);

pub(super) async fn run(listener: TcpListener, member: Arc<Member>) {
    let (mut connections, mut logged) = (JoinSet::new(), String::new());
    loop {
        let connect = async {
            let (local, _address) = listener.accept().await?;
            local.set_nodelay(true)?;
            anyhow::Ok((local, member.connect().await?))
        };

        match connect.await {
            Ok((mut local, mut remote)) => {
                logged.clear();
                connections.spawn(async move { copy_bidirectional(&mut local, &mut remote).await });
            }
            Err(error) => {
                let error = format!("{error:#}");
                if std::mem::replace(&mut logged, error.clone()) != error {
                    tracing::warn!(
                        error,
                        "no control plane; the last configuration stays in use"
                    );
                }
                sleep(PAUSE_AFTER_ERROR).await;
            }
        }

        while connections.try_join_next().is_some() {}
    }
}
