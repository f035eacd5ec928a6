//! A gRPC codec that rejects requests with too many repeated items before it allocates them.

use std::marker::PhantomData;

use prost::{Message, Name, bytes::Buf as _};
use tonic::{
    Status,
    codec::{BufferSettings, DecodeBuf, Decoder},
};
use tonic_prost::{ProstDecoder, ProstEncoder};

use crate::{RawCodec, Rpc, exceeds_item_limits, raw_codec::buffer_settings};

/// The gRPC codec for the public API.
#[derive(Debug, Clone)]
pub struct Codec<T, U>(PhantomData<(T, U)>);

impl<T, U> Default for Codec<T, U> {
    fn default() -> Self {
        Self(PhantomData)
    }
}

impl<T, U> tonic::codec::Codec for Codec<T, U>
where
    T: Message + Send + 'static,
    U: Message + Name + Default + Send + 'static,
{
    type Encode = T;
    type Decode = U;
    type Encoder = ProstEncoder<T>;
    type Decoder = Counting<U>;

    fn encoder(&mut self) -> Self::Encoder {
        ProstEncoder::new(buffer_settings())
    }

    fn decoder(&mut self) -> Self::Decoder {
        Counting(ProstDecoder::new(buffer_settings()))
    }
}

/// A decoder that checks the number of repeated items in a message before decoding it.
#[derive(Debug, Clone)]
pub struct Counting<U>(ProstDecoder<U>);

impl<U: Message + Name + Default> Decoder for Counting<U> {
    type Item = U;
    type Error = Status;

    fn decode(&mut self, bytes: &mut DecodeBuf<'_>) -> Result<Option<U>, Status> {
        // The buffer is contiguous, so `chunk` returns the whole message.
        check_item_limits::<U>(bytes.chunk())?;
        self.0.decode(bytes)
    }

    fn buffer_settings(&self) -> BufferSettings {
        self.0.buffer_settings()
    }
}

fn check_item_limits<U: Name>(encoded: &[u8]) -> Result<(), Status> {
    if exceeds_item_limits::<U>(encoded) {
        return Err(Status::out_of_range("too many items in a message"));
    }
    Ok(())
}

impl RawCodec {
    /// Decodes a request with the same limits and errors as [`Codec`].
    pub fn decode_request<U: Name + Rpc>(encoded: &[u8]) -> Result<U, Status> {
        check_item_limits::<U>(encoded)?;
        U::from_bytes(encoded)
    }
}
