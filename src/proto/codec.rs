//! gRPC codecs that reject requests with too many repeated items before allocating memory for them.

use bytes::{Buf as _, BufMut as _, Bytes};
use prost::{Message, Name};
use tonic::{
    Status,
    codec::{BufferSettings, DecodeBuf, Decoder, EncodeBuf, Encoder},
};
use tonic_prost::{ProstCodec, ProstDecoder, ProstEncoder};

use crate::exceeds_item_limits;

/// The gRPC codec for the public API.
#[derive(Debug, Clone)]
pub struct Codec<T, U>(ProstCodec<T, U>);

impl<T, U> Default for Codec<T, U> {
    fn default() -> Self {
        Self(ProstCodec::new())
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
        self.0.encoder()
    }

    fn decoder(&mut self) -> Self::Decoder {
        Counting(self.0.decoder())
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

/// A gRPC codec that leaves encoding and decoding to the handler.
#[derive(Debug, Clone, Copy)]
pub struct RawCodec;

impl RawCodec {
    /// Decodes a request with the same limits and errors as [`Codec`].
    pub fn decode_request<U: Name + Default>(encoded: &[u8]) -> Result<U, Status> {
        check_item_limits::<U>(encoded)?;
        U::decode(encoded).map_err(|error| Status::internal(error.to_string()))
    }
}

impl tonic::codec::Codec for RawCodec {
    type Encode = Vec<u8>;
    type Decode = Bytes;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        Self
    }

    fn decoder(&mut self) -> Self {
        Self
    }
}

impl Encoder for RawCodec {
    type Item = Vec<u8>;
    type Error = Status;

    fn encode(&mut self, message: Vec<u8>, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        buffer.put_slice(&message);
        Ok(())
    }
}

impl Decoder for RawCodec {
    type Item = Bytes;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<Bytes>, Status> {
        Ok(Some(buffer.copy_to_bytes(buffer.remaining())))
    }
}
