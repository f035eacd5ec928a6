//! Limits the number of repeated items in a request before it is decoded. A decoded item can take a
//! hundred times more memory than its encoding, so a limit on message size is not enough.

use prost::{
    Name,
    encoding::{DecodeContext, WireType, decode_key, decode_varint, skip_field},
};
use prost_reflect::{Kind, MessageDescriptor};
use refrain_base::limits::{MAX_MESSAGE_ITEMS, MAX_REPEATED_FIELD_ITEMS};

/// The error returned when a message exceeds an item limit.
struct TooManyItems;

/// Returns whether an encoded request has more than `MAX_REPEATED_FIELD_ITEMS` items in one
/// repeated field, or more than `MAX_MESSAGE_ITEMS` in total.
///
/// Counting stops at malformed data, which is left for the decoder to reject.
pub fn exceeds_item_limits<M: Name>(encoded: &[u8]) -> bool {
    // Even an empty item occupies two bytes, so a short message cannot exceed the limits.
    if encoded.len() <= 2 * MAX_REPEATED_FIELD_ITEMS || !M::NAME.ends_with("Request") {
        return false;
    }
    let mut budget = MAX_MESSAGE_ITEMS;
    count(&crate::descriptors::descriptor::<M>(), encoded, &mut budget).is_err()
}

fn count(
    message: &MessageDescriptor,
    mut rest: &[u8],
    budget: &mut usize,
) -> Result<(), TooManyItems> {
    // Item counts by field number. A message has few repeated fields, so a linear search is enough.
    let mut lists: Vec<(u32, usize)> = Vec::new();
    while let Ok((number, wire)) = decode_key(&mut rest) {
        let field = message.get_field(number);
        let Some(field) = field.filter(|_| wire == WireType::LengthDelimited) else {
            if skip_field(wire, number, &mut rest, DecodeContext::default()).is_err() {
                break;
            }
            continue;
        };
        let length = decode_varint(&mut rest).ok();
        let length = length.and_then(|length| usize::try_from(length).ok());
        let Some((content, after)) = length.and_then(|length| rest.split_at_checked(length)) else {
            break;
        };
        rest = after;
        if field.is_list() {
            let index = lists.iter().position(|(field_number, _)| *field_number == number);
            let index = index.unwrap_or_else(|| {
                lists.push((number, 0));
                lists.len() - 1
            });
            lists[index].1 += 1;
            *budget = budget.checked_sub(1).ok_or(TooManyItems)?;
            if lists[index].1 > MAX_REPEATED_FIELD_ITEMS {
                return Err(TooManyItems);
            }
        }
        if let Kind::Message(inner) = field.kind()
            && !content.is_empty()
        {
            count(&inner, content, budget)?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use prost::Message as _;
    use refrain_base::limits;

    use super::*;
    use crate::v1::{
        BatchCheckItem, BatchCheckRequest, BatchCheckResponse, CheckRequest, Identifier,
        ImportOptOutsRequest, ImportRow, ImportRows, import_opt_outs_request::Part,
    };

    fn is_rejected<M: prost::Message + Name>(message: &M) -> bool {
        exceeds_item_limits::<M>(&message.encode_to_vec())
    }

    fn batch(items: usize, identifiers: usize) -> BatchCheckRequest {
        let item = CheckRequest {
            identifiers: vec![Identifier::default(); identifiers],
            ..CheckRequest::default()
        };
        let items = vec![item; items];
        BatchCheckRequest { items }
    }

    #[test]
    fn item_limits_apply_to_nested_lists() {
        assert!(!is_rejected(&batch(MAX_REPEATED_FIELD_ITEMS, 0)));
        assert!(is_rejected(&batch(MAX_REPEATED_FIELD_ITEMS + 1, 0)));
        assert!(is_rejected(&batch(1, MAX_REPEATED_FIELD_ITEMS + 1)));
        assert!(is_rejected(&batch(100, MAX_MESSAGE_ITEMS / 100)));
        // Responses are not limited.
        let response = BatchCheckResponse {
            results: vec![BatchCheckItem::default(); MAX_REPEATED_FIELD_ITEMS + 1],
            revision: 1,
        };
        assert!(!is_rejected(&response));
    }

    #[test]
    fn largest_valid_request_is_accepted() {
        let row = ImportRow {
            identifiers: vec![Identifier::default(); limits::MAX_IDENTIFIERS],
            purposes: vec!["sale".to_owned(); limits::MAX_PURPOSES_PER_REQUEST],
            ..ImportRow::default()
        };
        let rows = ImportRows { first_row: 7, rows: vec![row; limits::MAX_IMPORT_CHUNK_ROWS] };
        let part = Some(Part::Rows(rows));
        assert!(!is_rejected(&ImportOptOutsRequest { part }));
    }

    #[test]
    fn malformed_input_is_left_to_decoder() {
        for bytes in
            [vec![0xff; 3 * MAX_REPEATED_FIELD_ITEMS], vec![0x0a; 3 * MAX_REPEATED_FIELD_ITEMS]]
        {
            assert!(!exceeds_item_limits::<BatchCheckRequest>(&bytes));
        }
        let mut cut = batch(MAX_REPEATED_FIELD_ITEMS, 2).encode_to_vec();
        cut.pop();
        assert!(!exceeds_item_limits::<BatchCheckRequest>(&cut));
    }
}
