//! How the responses of the KV service are printed.

use catena_client::pb::{
    DeleteRangeResponse, PutResponse, RangeResponse, ResponseOp, TxnResponse, response_op,
};
use prost::Message;

use crate::output::{Json, Object, RawJson, Response, Text, Unsupported};

impl Response for RangeResponse {
    fn simple(&self, text: &mut Text) {
        self.kvs.iter().for_each(|kv| text.pair(kv));
    }

    fn json(&self, _hex: bool) -> String {
        Object::default()
            .optional("header", self.header)
            .optional("kvs", &self.kvs)
            .optional("more", self.more)
            .optional("count", self.count)
            .json()
    }

    fn fields(&self, text: &mut Text) -> Result<(), Unsupported> {
        text.header(self.header);
        self.kvs.iter().for_each(|kv| text.pair_fields("", kv));
        text.field("More", self.more);
        text.field("Count", self.count);
        Ok(())
    }

    fn protobuf(&self) -> Result<Vec<u8>, Unsupported> {
        Ok(self.encode_to_vec())
    }
}

impl Response for PutResponse {
    fn simple(&self, text: &mut Text) {
        text.line("OK");
        self.prev_kv.iter().for_each(|kv| text.pair(kv));
    }

    fn json(&self, _hex: bool) -> String {
        Object::default()
            .optional("header", self.header)
            .optional("prev_kv", &self.prev_kv)
            .json()
    }

    fn fields(&self, text: &mut Text) -> Result<(), Unsupported> {
        text.header(self.header);
        self.prev_kv
            .iter()
            .for_each(|kv| text.pair_fields("Prev", kv));
        Ok(())
    }

    fn protobuf(&self) -> Result<Vec<u8>, Unsupported> {
        Ok(self.encode_to_vec())
    }
}

impl Response for DeleteRangeResponse {
    fn simple(&self, text: &mut Text) {
        text.line(self.deleted.to_string());
        self.prev_kvs.iter().for_each(|kv| text.pair(kv));
    }

    fn json(&self, _hex: bool) -> String {
        Object::default()
            .optional("header", self.header)
            .optional("deleted", self.deleted)
            .optional("prev_kvs", &self.prev_kvs)
            .json()
    }

    fn fields(&self, text: &mut Text) -> Result<(), Unsupported> {
        text.header(self.header);
        text.field("Deleted", self.deleted);
        self.prev_kvs
            .iter()
            .for_each(|kv| text.pair_fields("Prev", kv));
        Ok(())
    }

    fn protobuf(&self) -> Result<Vec<u8>, Unsupported> {
        Ok(self.encode_to_vec())
    }
}

impl Response for TxnResponse {
    fn simple(&self, text: &mut Text) {
        text.line(if self.succeeded { "SUCCESS" } else { "FAILURE" });
        for operation in &self.responses {
            text.line("");
            match &operation.response {
                Some(response_op::Response::ResponseRange(range)) => range.simple(text),
                Some(response_op::Response::ResponsePut(put)) => put.simple(text),
                Some(response_op::Response::ResponseDeleteRange(delete)) => delete.simple(text),
                Some(response_op::Response::ResponseTxn(txn)) => txn.simple(text),
                None => {}
            }
        }
    }

    fn json(&self, hex: bool) -> String {
        let responses: Vec<_> = self
            .responses
            .iter()
            .map(|operation| operation_json(operation, hex))
            .collect();
        Object::default()
            .optional("header", self.header)
            .optional("succeeded", self.succeeded)
            .optional("responses", responses)
            .json()
    }

    fn fields(&self, text: &mut Text) -> Result<(), Unsupported> {
        text.header(self.header);
        text.field("Succeeded", self.succeeded);
        for operation in &self.responses {
            match &operation.response {
                Some(response_op::Response::ResponseRange(range)) => range.fields(text)?,
                Some(response_op::Response::ResponsePut(put)) => put.fields(text)?,
                Some(response_op::Response::ResponseDeleteRange(delete)) => delete.fields(text)?,
                Some(response_op::Response::ResponseTxn(txn)) => txn.fields(text)?,
                None => {}
            }
        }
        Ok(())
    }

    fn protobuf(&self) -> Result<Vec<u8>, Unsupported> {
        Ok(self.encode_to_vec())
    }
}

fn operation_json(operation: &ResponseOp, hex: bool) -> Object {
    let (name, json) = match &operation.response {
        Some(response_op::Response::ResponseRange(range)) => {
            ("response_range", Response::json(range, hex))
        }
        Some(response_op::Response::ResponsePut(put)) => ("response_put", Response::json(put, hex)),
        Some(response_op::Response::ResponseDeleteRange(delete)) => {
            ("response_delete_range", Response::json(delete, hex))
        }
        Some(response_op::Response::ResponseTxn(txn)) => ("response_txn", Response::json(txn, hex)),
        None => return Object::default().field("Response", Object::default()),
    };
    Object::default().field("Response", Object::default().field(name, RawJson(json)))
}
