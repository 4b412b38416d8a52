//! The task of a watch.

use catena_client::{
    Error, WatchResponse,
    pb::WatchCreateRequest,
    watch::{WatchSender, WatcherDropped},
};

use super::FakeStore;

/// Sends events from the start revision on, until the availability of the connection is set.
pub(super) async fn forward_events(
    store: FakeStore,
    mut request: WatchCreateRequest,
    sender: WatchSender,
) -> Result<(), WatcherDropped> {
    let revision = store.shared.content.lock().first_revision;
    if request.start_revision < revision {
        return sender.send(Err(Error::Compacted { revision })).await;
    }

    let mut availability = store.availability.subscribe();
    let mut restored = store.shared.restored.subscribe();
    let mut changed = store.shared.changed.subscribe();
    loop {
        let response = {
            let content = store.shared.content.lock();
            WatchResponse {
                header: content.header(),
                events: content.events(&request),
            }
        };

        // Like a remote watch, this watch keeps its position if a restore lowers the revision.
        request.start_revision = request.start_revision.max(response.header.revision + 1);
        if !response.events.is_empty() {
            sender.send(Ok(response)).await?;
        }

        tokio::select! {
            biased;
            () = sender.closed() => return Err(WatcherDropped),
            _ = availability.changed() => {
                let error = Error::Lost("interrupted by the test".to_owned());
                return sender.send(Err(error)).await;
            }
            _ = restored.changed() => sender.resumed(),
            _ = changed.changed() => {}
        }
    }
}
