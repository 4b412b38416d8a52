//! Ranges, and transactions that only read.

use catena_api::etcd::etcdserverpb as pb;
use catena_store::{Operation, ReadMeter, Reader};

use super::{
    CLIENT_THREAD_LIMIT,
    respond::{Read, ReadResult},
};
use crate::server::Server;

impl Read for pb::RangeRequest {
    type Response = pb::RangeResponse;

    fn operation(&self) -> Operation<'_> {
        Operation::Range(self)
    }

    fn read_at_once(&self, reader: &Reader) -> Option<ReadResult<Self::Response>> {
        if self.range_end.is_empty() {
            return Some(reader.range(self));
        }
        reader.range_within(self, &ReadMeter::new(CLIENT_THREAD_LIMIT))
    }

    fn read_within(
        &self,
        server: &Server,
        meter: &ReadMeter,
    ) -> Option<ReadResult<Self::Response>> {
        server.reader.range_within(self, meter)
    }

    fn complete(server: &Server, response: &mut Self::Response, revision: i64) {
        response.header = Some(server.header(revision));
        server.metrics.mvcc.ranges.inc();
    }
}

impl Read for pb::TxnRequest {
    type Response = pb::TxnResponse;

    fn operation(&self) -> Operation<'_> {
        Operation::Txn(self)
    }

    fn read_at_once(&self, reader: &Reader) -> Option<ReadResult<Self::Response>> {
        reader.txn_within(self, &ReadMeter::new(CLIENT_THREAD_LIMIT))
    }

    fn read_within(
        &self,
        server: &Server,
        meter: &ReadMeter,
    ) -> Option<ReadResult<Self::Response>> {
        server.reader.txn_within(self, meter)
    }

    fn complete(server: &Server, response: &mut Self::Response, revision: i64) {
        response.header = Some(server.header(revision));
        server.metrics.mvcc.count_txn(response);
    }
}
