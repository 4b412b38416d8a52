//! [`Acknowledgement`]: a response that has only a header.

use catena_client::pb::{PutResponse, ResponseHeader};
use prost::Message;

use super::{Json, Object, Response, Text, Unsupported};

/// The response to a request that returns no data.
#[derive(Clone, Debug)]
pub(crate) struct Acknowledgement {
    /// The line of the format `simple`.
    pub(crate) line: String,
    /// The header of the response.
    pub(crate) header: Option<ResponseHeader>,
}

impl Response for Acknowledgement {
    fn simple(&self, text: &mut Text) {
        text.line(&self.line);
    }

    fn json(&self, _hex: bool) -> String {
        Object::default().optional("header", self.header).json()
    }

    fn fields(&self, text: &mut Text) -> Result<(), Unsupported> {
        text.header(self.header);
        Ok(())
    }

    fn protobuf(&self) -> Result<Vec<u8>, Unsupported> {
        // All messages with only a header have the same encoding.
        let message = PutResponse {
            header: self.header,
            prev_kv: None,
        };
        Ok(message.encode_to_vec())
    }
}
