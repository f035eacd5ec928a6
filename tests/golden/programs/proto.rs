//! Typed uses of the items of `refrain::proto` that are not generated from the schema.

use refrain::proto::{
    Codec,
    v1::{self, CheckRequest, CheckResponse},
};

const DESCRIPTORS: &[u8] = v1::DESCRIPTORS;

fn codec() -> impl tonic::codec::Codec<Encode = CheckRequest, Decode = CheckResponse> {
    Codec::<CheckRequest, CheckResponse>::default()
}
