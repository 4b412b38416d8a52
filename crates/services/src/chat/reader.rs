//! [`Reader`]: a client's position in its room.

use std::{collections::VecDeque, future::pending, sync::Arc, time::Duration};

use catena_api::example::{Join, Message, message::Frame};
use catena_client::{Error, Result};
use tokio::{
    sync::watch,
    time::{Instant, sleep_until},
};

use super::{room::Room, room_log::RoomLog};

/// A client is behind if its outbox is full and more than this many messages are waiting.
const UNREAD_MAX: u64 = 64;

/// A client that has been behind for this time is slow. Many messages can arrive at once, and a
/// fast client needs a moment to read them.
const SLOW_AFTER: Duration = Duration::from_secs(1);

/// Reads the messages of a room in order, from the log if it has them, and otherwise from the
/// store.
pub(super) struct Reader {
    room: Arc<Room>,
    log: watch::Receiver<RoomLog>,
    /// All messages up to this `seq` have been read or skipped.
    seq: u64,
    /// Messages that were read from the store.
    page: VecDeque<Message>,
    /// The index in the log of the next message after `page`. `None` while the store has more.
    index: Option<u64>,
    /// The number of restores that this reader knows of.
    restores: u64,
    /// Set when messages were skipped, until the client is told.
    skipped_to: Option<u64>,
    /// Whether the reader has reached the latest message once.
    has_caught_up: bool,
    behind_since: Option<Instant>,
}

impl Reader {
    /// Reads the messages after a `seq`, or only new ones.
    pub(super) fn new(room: Arc<Room>, after: Option<u64>) -> Self {
        let log = room.log();
        let (last_seq, end, restores) = {
            let log = log.borrow();
            (log.last_seq(), log.end(), log.restores().count)
        };
        Self {
            room,
            log,
            seq: after.unwrap_or(last_seq),
            page: VecDeque::new(),
            index: after.is_none().then_some(end),
            restores,
            skipped_to: None,
            has_caught_up: after.is_none(),
            behind_since: None,
        }
    }

    /// All messages up to this `seq` have been read or skipped.
    pub(super) fn seq(&self) -> u64 {
        self.seq
    }

    /// Waits for the next message, or for a notice that messages were skipped. `None` if all
    /// messages up to `until` have been read. Cancel-safe.
    pub(super) async fn next(&mut self, until: u64) -> Result<Option<Arc<Message>>> {
        loop {
            self.follow_restore();
            if let Some(seq) = self.skipped_to.take() {
                return Ok(Some(Arc::new(join_notice(self.room.name(), seq))));
            }

            // A client can join after a number that is too high. Only `read_page` detects that, so it
            // must be called before this reports the end.
            if self.seq >= until && (self.index.is_some() || !self.page.is_empty()) {
                return Ok(None);
            }
            if let Some(message) = self.page.pop_front() {
                self.seq = message.seq;
                return Ok(Some(Arc::new(message)));
            }

            if self.index.is_none() {
                self.read_page().await?;
            } else if let Some(message) = self.read_log() {
                return Ok(Some(message));
            } else if self.index.is_some() {
                if self.seq >= until {
                    continue;
                }
                self.log.changed().await.map_err(|_ended| Error::Closed)?;
            }
        }
    }

    /// After a restore, continues from the last message in the backup.
    fn follow_restore(&mut self) {
        let restores = self.log.borrow().restores();
        if restores.count == self.restores {
            return;
        }
        self.restores = restores.count;
        // The restored store may have other messages after the common ones.
        self.page.clear();
        self.index = None;
        if self.seq > restores.last_seq {
            self.skip_to(restores.last_seq);
        }
    }

    fn skip_to(&mut self, seq: u64) {
        self.seq = seq;
        self.skipped_to = Some(seq);
    }

    /// Reads the next messages from the store.
    async fn read_page(&mut self) -> Result<()> {
        let page = self.room.read_after(self.seq).await?;
        if page.end < self.seq {
            // The store was restored from a backup, or the client has sent a wrong number.
            self.skip_to(0);
            return Ok(());
        }

        if page.trimmed > self.seq {
            self.skip_to(page.trimmed);
        }
        if page.messages.is_empty() {
            self.seq = page.end;
        }

        self.page = page.messages;
        if page.is_last {
            self.index = self.log.borrow().index_after(page.end);
            self.has_caught_up |= self.index.is_some();
        }
        Ok(())
    }

    /// The next message of the log. If the log no longer has it, the next read is from the store.
    fn read_log(&mut self) -> Option<Arc<Message>> {
        let log = self.log.borrow_and_update();
        let index = self.index?;
        if index < log.first() {
            self.index = None;
            return None;
        }
        if log.end() - index <= UNREAD_MAX {
            self.behind_since = None;
        }

        // A message that was read from the store may arrive in the log later.
        let seq = self.seq;
        let mut unread = (index..log.end()).filter_map(|index| Some((index, log.get(index)?)));
        let Some((index, message)) = unread.find(|(_, message)| message.seq > seq) else {
            self.index = Some(log.end());
            self.seq = seq.max(log.last_seq());
            return None;
        };

        self.index = Some(index + 1);
        self.seq = message.seq;
        Some(Arc::clone(message))
    }

    /// Waits until the client is slow. Cancel-safe.
    pub(super) async fn wait_until_slow(&mut self) {
        if !self.has_caught_up {
            return pending().await;
        }
        // Messages in `page` are not waiting in the log.
        let seq = self.page.back().map_or(self.seq, |last| last.seq);
        let is_behind = |log: &RoomLog| log.seq_before(first_after_skip(log)) > seq;
        // Without the room's task there are no new messages.
        if self.log.wait_for(is_behind).await.is_err() {
            return pending().await;
        }
        let since = *self.behind_since.get_or_insert_with(Instant::now);
        sleep_until(since + SLOW_AFTER).await;
    }

    /// Skips all but the latest messages. Returns how many were skipped, as far as the log knows.
    pub(super) fn skip_to_latest(&mut self) -> u64 {
        let log = self.log.borrow();
        let target = first_after_skip(&log);
        let next = self.index.unwrap_or(log.first());
        let skipped = self.page.len() as u64 + target.saturating_sub(next);
        let seq = log.seq_before(target);
        drop(log);
        if seq <= self.seq {
            return 0;
        }
        self.page.clear();
        self.index = Some(target);
        self.behind_since = None;
        self.skip_to(seq);
        skipped
    }
}

/// The index of the first message that a client gets if it skips the others.
fn first_after_skip(log: &RoomLog) -> u64 {
    log.end().saturating_sub(UNREAD_MAX).max(log.first())
}

/// The message that tells a client after which `seq` its messages continue.
pub(super) fn join_notice(room: &str, seq: u64) -> Message {
    Message {
        frame: Some(Frame::Join(Join {
            room: room.to_owned(),
            after_seq: Some(seq),
        })),
        ..Message::default()
    }
}
