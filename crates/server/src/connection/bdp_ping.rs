//! Holds back the reply to grpc-go's bandwidth probe while the client receives little data.
//!
//! grpc-go estimates the bandwidth-delay product (BDP) to size its flow control windows. When it
//! receives data and no probe is open, it sends a PING, and counts the bytes that arrive before the
//! reply. If the reply comes at once, nearly every small response causes a probe. That doubles the
//! reads, writes and wake-ups of a call, on both sides.
//!
//! A probe has no timeout, and enlarges the windows only if it counts at least 43 KiB. So the reply
//! waits until the client has been sent [`BYTES_PER_PROBE`] since the previous reply. Large
//! transfers reach this amount before the next probe arrives. Keepalive pings and the probes of
//! other libraries have other payloads, and are answered at once.

/// The reply: a PING frame with the flag ACK and grpc-go's payload.
const REPLY: &[u8] = &[0, 0, 8, 6, 1, 0, 0, 0, 0, 2, 4, 16, 16, 9, 14, 7, 7];

/// Far enough below 43 KiB that a late reply does not enlarge the windows of a quiet client.
const BYTES_PER_PROBE: usize = 16 << 10;

/// Follows what h2 writes to one connection.
///
/// h2 flushes only between frames, and writes a reply before any waiting responses. So only the
/// first bytes after a flush are compared; elsewhere, the same bytes could be part of a value.
#[derive(Default)]
pub(super) struct BdpPing {
    is_after_flush: bool,
    is_reply_held: bool,
    /// Bytes written since the last reply.
    written: usize,
}

impl BdpPing {
    /// If `data` begins with a reply that should wait, holds the reply and returns its length.
    pub(super) fn hold_reply(&mut self, data: &[u8]) -> Option<usize> {
        let is_reply = std::mem::take(&mut self.is_after_flush) && data.starts_with(REPLY);
        if !is_reply || self.is_reply_held {
            return None;
        }
        if self.written >= BYTES_PER_PROBE {
            self.written = 0;
            return None;
        }
        self.is_reply_held = true;
        Some(REPLY.len())
    }

    pub(super) fn record_written(&mut self, bytes: usize) {
        self.written = self.written.saturating_add(bytes);
    }

    /// Records a flush. Returns the held reply, if it must be sent now.
    pub(super) fn flush(&mut self) -> Option<&'static [u8]> {
        self.is_after_flush = true;
        (self.is_reply_held && self.written >= BYTES_PER_PROBE).then(|| {
            (self.is_reply_held, self.written) = (false, 0);
            REPLY
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn after_flush() -> BdpPing {
        let mut ping = BdpPing::default();
        assert_eq!(ping.flush(), None);
        ping
    }

    #[test]
    fn reply_waits_for_enough_data_and_is_sent_once() {
        let mut ping = after_flush();
        for _ in 0..2 {
            let with_response = [REPLY, b"response"].concat();
            assert_eq!(ping.hold_reply(&with_response), Some(REPLY.len()));
            ping.record_written(BYTES_PER_PROBE - 1);
            assert_eq!(ping.flush(), None);
            assert_eq!(ping.hold_reply(REPLY), None, "only one reply is held");
            ping.record_written(1);
            assert_eq!((ping.flush(), ping.flush()), (Some(REPLY), None));
        }
    }

    #[test]
    fn reply_does_not_wait_during_a_large_transfer() {
        let mut ping = after_flush();
        ping.record_written(BYTES_PER_PROBE);
        assert_eq!((ping.hold_reply(REPLY), ping.flush()), (None, None));
    }

    #[test]
    fn keepalive_replies_and_values_pass() {
        let mut ping = after_flush();
        assert_eq!(ping.hold_reply(&[&REPLY[..9], &[0; 8]].concat()), None);
        assert_eq!(ping.hold_reply(REPLY), None, "may be within a frame");
    }
}
