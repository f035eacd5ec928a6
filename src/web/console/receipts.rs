//! Receipt downloads.

use axum::{extract::Path, response::Response};
use refrain_api::status::Failure;
use refrain_formats::receipt;
use refrain_proto::v1::GetReceiptRequest;

use super::{
    audit,
    components::{Notice, attachment},
    visitor::Visitor,
};
use crate::fields::Fields;

pub async fn download(visitor: Visitor, Path(revision): Path<u64>, fields: Fields) -> Response {
    let result = async {
        let request = GetReceiptRequest { revision, namespace: fields.get("namespace").to_owned() };
        let receipt = visitor.send(request).await?.receipt.ok_or(Failure::Panicked)?;
        receipt::to_json(&receipt).map_err(|_| Failure::Panicked)
    };
    match result.await {
        Ok(receipt) => {
            let name = format!("receipt-{revision}.json");
            attachment(&name, "application/json", format!("{receipt:#}\n"))
        }
        Err(failure) => visitor.page(&audit::NAV_ITEM, &Notice::None, Err(failure)),
    }
}
