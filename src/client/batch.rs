//! Batches of checks in encoded form, so that neither building nor retrying one copies each field.

use prost::{
    Message as _,
    bytes::Bytes,
    encoding::{
        DecodeContext, WireType, decode_key, encode_key, encode_varint, message, skip_field,
    },
};
use refrain_proto::{
    Payload, Rpc as _,
    v1::{
        BatchCheckItem, BatchCheckRequest, CheckRequest, CheckResponse, Identifier,
        batch_check_item,
    },
};

use super::{
    Client,
    decision::{is_allowed, item_error, miscounted, protocol_error},
    encoded::{CallKind, EncodedCall},
    error::{Error, SideEffect},
};

/// The number of the field `BatchCheckRequest.items`.
const ITEMS: u32 = 1;
/// The number of the field `CheckRequest.identifiers`.
const IDENTIFIERS: u32 = 2;
/// The number of the field `BatchCheckResponse.results`.
const RESULTS: u32 = 1;

/// An encoded `BatchCheckRequest`.
#[derive(Clone, Default)]
pub struct EncodedBatch {
    template: Vec<u8>,
    template_revision: u64,
    message: Vec<u8>,
    min_revisions: Vec<u64>,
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

    /// Like [`Self::batch_check`], but calls `visit` with each result instead of allocating it. A
    /// result is a response and whether it allows processing, or the error of that check.
    ///
    /// # Errors
    ///
    /// Fails if the call or `visit` fails, or if the response is invalid. The results so far must
    /// then be discarded.
    #[doc(hidden)]
    pub async fn check_each(
        &self,
        batch: EncodedBatch,
        mut visit: impl FnMut(Result<(bool, &CheckResponse), Error>) -> Result<(), Error>,
    ) -> Result<(), Error> {
        let mut response = Bytes::new();
        self.send_batch(batch.message, &mut response).await?;
        visit_results(&response, &batch.min_revisions, |result| {
            if let Ok((_, decided)) = &result {
                self.warn_once(&decided.warnings);
            }
            visit(result)
        })
    }

    pub(super) async fn send_batch(
        &self,
        message: Vec<u8>,
        response: &mut dyn Payload,
    ) -> Result<(), Error> {
        let call = batch_call(message);
        let timeouts = self.0.settings.timeouts;
        self.send(timeouts, SideEffect::Read, &call, response).await
    }
}

fn batch_call(message: Vec<u8>) -> EncodedCall {
    EncodedCall { path: BatchCheckRequest::PATH, message: message.into(), kind: CallKind::Unary }
}

/// Joins encoded `CheckRequest` messages into one call.
pub(super) fn join<'a>(checks: impl Iterator<Item = &'a Bytes>) -> EncodedCall {
    let mut message = Vec::new();
    for check in checks {
        prost::encoding::bytes::encode(ITEMS, check, &mut message);
    }
    batch_call(message)
}

/// Decodes the results of a `BatchCheckResponse` into one reused message.
fn visit_results(
    mut response: &[u8],
    min_revisions: &[u64],
    mut visit: impl FnMut(Result<(bool, &CheckResponse), Error>) -> Result<(), Error>,
) -> Result<(), Error> {
    let (mut item, mut min_revisions) = (BatchCheckItem::default(), min_revisions.iter());
    let malformed = |error: prost::DecodeError| protocol_error(&error.to_string());
    while !response.is_empty() {
        let (field, wire_type) = decode_key(&mut response).map_err(malformed)?;
        let context = DecodeContext::default();
        if field != RESULTS {
            skip_field(wire_type, field, &mut response, context).map_err(malformed)?;
            continue;
        }
        let min_revision = *min_revisions.next().ok_or_else(miscounted)?;
        message::merge(wire_type, &mut item, &mut response, context).map_err(malformed)?;
        match &mut item.result {
            Some(batch_check_item::Result::Ok(decided)) => {
                visit(is_allowed(decided, min_revision).map(|allowed| (allowed, &*decided)))?;
                // Otherwise, the next result would inherit the fields that it omits.
                decided.clear();
            }
            failed => visit(Err(item_error(failed.take())))?,
        }
    }
    min_revisions.next().map_or(Ok(()), |_| Err(miscounted()))
}

#[cfg(test)]
mod tests {
    use proptest::{collection::vec, prelude::*};
    use refrain_proto::v1::{BatchCheckResponse, identifier::Form};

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

    #[test]
    fn result_inherits_nothing_from_the_previous_one() {
        use batch_check_item::Result::{Error, Ok as Decided};
        use refrain_proto::v1::{Decision, ItemError};
        let decided = |decision: Decision, event_id: &str, revision| CheckResponse {
            decision: decision.into(),
            event_id: event_id.to_owned(),
            revision,
            ..CheckResponse::default()
        };
        let (allow, deny) = (decided(Decision::Allow, "a", 7), decided(Decision::Deny, "", 7));
        for (second, expected) in [
            (Some(Decided(deny.clone())), Some((false, deny))),
            (Some(Decided(decided(Decision::Unspecified, "", 7))), None),
            (Some(Decided(decided(Decision::Allow, "", 0))), None),
            (Some(Error(ItemError::default())), None),
            (None, None),
        ] {
            let results = [Some(Decided(allow.clone())), second, Some(Decided(allow.clone()))];
            let results = results.map(|result| BatchCheckItem { result }).to_vec();
            let encoded = BatchCheckResponse { results, revision: 7 }.encode_to_vec();
            let mut seen = Vec::new();
            let visited = visit_results(&encoded, &[7; 3], |result| {
                seen.push(result.ok().map(|(allowed, one)| (allowed, one.clone())));
                Ok(())
            });
            visited.unwrap();
            let allowed = Some((true, allow.clone()));
            assert_eq!(seen, [allowed.clone(), expected, allowed]);
            for (encoded, checks) in [(&encoded[..], 2), (&encoded, 4), (&encoded[..5], 1)] {
                assert!(visit_results(encoded, &vec![7; checks], |_| Ok(())).is_err());
            }
        }
    }
}
