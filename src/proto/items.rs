//! Counts the items of an encoded request, since each may take a hundred times the room when it is decoded.

use prost::{
    Name,
    encoding::{DecodeContext, WireType, decode_key, decode_varint, skip_field},
};
use prost_reflect::{Kind, MessageDescriptor};
use refrain_base::limits::{LIST_ITEMS, MESSAGE_ITEMS};

/// The encoding has more than fits.
struct Overfull;

/// Whether a request has a list that is longer than any call takes, or more items in all. What is no valid encoding has none.
pub fn is_overfull<M: Name>(encoded: &[u8]) -> bool {
    // An empty item takes two bytes.
    if encoded.len() <= 2 * LIST_ITEMS || !M::NAME.ends_with("Request") {
        return false;
    }
    let mut room = MESSAGE_ITEMS;
    count(&crate::descriptors::descriptor::<M>(), encoded, &mut room).is_err()
}

fn count(message: &MessageDescriptor, mut rest: &[u8], room: &mut usize) -> Result<(), Overfull> {
    // How long each list is, by the number of its field: there are few.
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
        let length = length.and_then(|it| usize::try_from(it).ok());
        let Some((content, after)) = length.and_then(|it| rest.split_at_checked(it)) else {
            break;
        };
        rest = after;
        if field.is_list() {
            let at = lists.iter().position(|(of, _)| *of == number);
            let at = at.unwrap_or_else(|| {
                lists.push((number, 0));
                lists.len() - 1
            });
            lists[at].1 += 1;
            *room = room.checked_sub(1).ok_or(Overfull)?;
            if lists[at].1 > LIST_ITEMS {
                return Err(Overfull);
            }
        }
        if let Kind::Message(inner) = field.kind()
            && !content.is_empty()
        {
            count(&inner, content, room)?;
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

    fn is_refused<M: prost::Message + Name>(message: &M) -> bool {
        is_overfull::<M>(&message.encode_to_vec())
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
    fn lists_are_counted_wherever_they_are() {
        assert!(!is_refused(&batch(LIST_ITEMS, 0)));
        assert!(is_refused(&batch(LIST_ITEMS + 1, 0)));
        assert!(is_refused(&batch(1, LIST_ITEMS + 1)));
        assert!(is_refused(&batch(100, MESSAGE_ITEMS / 100)));
        // An answer may be as long as it is.
        let answer = BatchCheckResponse {
            results: vec![BatchCheckItem::default(); LIST_ITEMS + 1],
            revision: 1,
        };
        assert!(!is_refused(&answer));
    }

    #[test]
    fn the_largest_request_that_is_taken_is_not_refused() {
        let row = ImportRow {
            identifiers: vec![Identifier::default(); limits::IDENTIFIERS],
            purposes: vec!["sale".to_owned(); limits::PURPOSES_PER_REQUEST],
            ..ImportRow::default()
        };
        let rows = ImportRows {
            first_row: 7,
            rows: vec![row; limits::IMPORT_CHUNK_ROWS],
        };
        let part = Some(Part::Rows(rows));
        assert!(!is_refused(&ImportOptOutsRequest { part }));
    }

    #[test]
    fn what_cannot_be_read_is_not_judged() {
        for bytes in [vec![0xff; 3 * LIST_ITEMS], vec![0x0a; 3 * LIST_ITEMS]] {
            assert!(!is_overfull::<BatchCheckRequest>(&bytes));
        }
        let mut cut = batch(LIST_ITEMS, 2).encode_to_vec();
        cut.pop();
        assert!(!is_overfull::<BatchCheckRequest>(&cut));
    }
}
