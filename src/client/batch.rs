//! Batches of checks in encoded form, so that neither building nor retrying one copies each field.

use http::uri::PathAndQuery;
use prost::{
    Message as _,
    bytes::{Buf as _, BufMut as _, Bytes},
    encoding::{WireType, encode_key, encode_varint, message},
};
use refrain_proto::v1::{BatchCheckResponse, CheckRequest, Identifier};
use tonic::{
    Request, Response, Status,
    client::Grpc,
    codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder},
};

use super::{
    Client,
    endpoints::Channel,
    error::{Effect, Error},
    limits::MAX_BATCH_ITEMS,
};

const PATH: &str = "/refrain.v1.DecisionService/BatchCheck";
/// The number of the field `BatchCheckRequest.items`.
const ITEMS: u32 = 1;
/// The number of the field `CheckRequest.identifiers`.
const IDENTIFIERS: u32 = 2;

/// Estimated size of an encoded result in bytes, used to preallocate.
const RESULT_BYTES: usize = 72;

/// An encoded `BatchCheckRequest`.
#[derive(Clone, Default)]
pub struct EncodedBatch {
    template: Vec<u8>,
    template_revision: u64,
    pub(super) message: Vec<u8>,
    pub(super) min_revisions: Vec<u64>,
}

impl EncodedBatch {
    /// Appends a check that consists of the template and `identifiers`.
    pub fn push(&mut self, identifiers: &[Identifier]) {
        let length = self.template.len() + message::encoded_len_repeated(IDENTIFIERS, identifiers);
        encode_key(ITEMS, WireType::LengthDelimited, &mut self.message);
        encode_varint(length as u64, &mut self.message);
        self.message.extend_from_slice(&self.template);
        message::encode_repeated(IDENTIFIERS, identifiers, &mut self.message);
        self.min_revisions.push(self.template_revision);
    }

    /// Returns whether the batch has no checks.
    pub fn is_empty(&self) -> bool {
        self.min_revisions.is_empty()
    }
}

impl Client {
    /// Returns an empty batch whose checks will differ only in their identifiers.
    #[doc(hidden)]
    pub fn batch_from_template(&self, mut template: CheckRequest) -> EncodedBatch {
        self.fill_defaults(&mut template);
        EncodedBatch {
            template: template.encode_to_vec(),
            template_revision: template.min_revision,
            ..EncodedBatch::default()
        }
    }

    pub(super) fn encode_batch(&self, requests: Vec<CheckRequest>) -> EncodedBatch {
        let mut batch = EncodedBatch::default();
        for mut request in requests {
            self.fill_defaults(&mut request);
            message::encode(ITEMS, &request, &mut batch.message);
            batch.min_revisions.push(request.min_revision);
        }
        batch
    }

    pub(super) async fn send_batch(&self, message: Vec<u8>) -> Result<BatchCheckResponse, Error> {
        self.call(Effect::Read, Bytes::from(message), batch_check)
            .await
    }
}

async fn batch_check(
    grpc: &mut Grpc<Channel>,
    request: Request<Bytes>,
) -> Result<Response<BatchCheckResponse>, Status> {
    let not_ready = |error| Status::unknown(format!("Service was not ready: {error}"));
    grpc.ready().await.map_err(not_ready)?;
    let path = PathAndQuery::from_static(PATH);
    grpc.unary(request, path, BatchCodec).await
}

struct BatchCodec;

impl Codec for BatchCodec {
    type Encode = Bytes;
    type Decode = BatchCheckResponse;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        Self
    }

    fn decoder(&mut self) -> Self {
        Self
    }
}

impl Encoder for BatchCodec {
    type Item = Bytes;
    type Error = Status;

    fn encode(&mut self, message: Bytes, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        buffer.put_slice(&message);
        Ok(())
    }
}

impl Decoder for BatchCodec {
    type Item = BatchCheckResponse;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<Self::Item>, Status> {
        // Decoding from a slice is faster than decoding from tonic's buffer.
        let message = buffer.copy_to_bytes(buffer.remaining());
        let mut response = BatchCheckResponse::default();
        (response.results).reserve((message.len() / RESULT_BYTES).min(MAX_BATCH_ITEMS));
        (response.merge(&message[..])).map_err(|error| Status::internal(error.to_string()))?;
        Ok(Some(response))
    }
}

#[cfg(test)]
mod tests {
    use proptest::{collection::vec, prelude::*};
    use refrain_proto::v1::{BatchCheckRequest, identifier::Form};

    use super::*;

    proptest! {
        #[test]
        fn pushed_checks_decode_to_the_template_with_their_identifiers(
            rows in vec(vec(".{0,80}", 0..4), 0..4),
            min_revision in 0..300_u64,
        ) {
            let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
            let _entered = runtime.enter();
            let client = Client::builder().endpoint("127.0.0.1:1").namespace("shop");
            let template = CheckRequest { min_revision, ..CheckRequest::default() };
            let mut batch = client.build().unwrap().batch_from_template(template.clone());
            let mut items = Vec::new();
            for values in rows {
                let identifier =
                    |value| Identifier { r#type: "email".into(), form: Some(Form::Value(value)) };
                let identifiers: Vec<_> = values.into_iter().map(identifier).collect();
                batch.push(&identifiers);
                items.push(CheckRequest { identifiers, namespace: "shop".into(), ..template.clone() });
            }
            prop_assert_eq!(batch.min_revisions, vec![min_revision; items.len()]);
            let decoded = BatchCheckRequest::decode(&batch.message[..]).unwrap();
            prop_assert_eq!(decoded.items, items);
        }
    }
}
