//! The serialized forms of openraft's types: postcard between peers, and JSON on disk.
//!
//! Nodes of different versions exchange these bytes, so they must not change when openraft does.
//! postcard depends on the order of fields and variants, and JSON on their names.

mod messages;
mod stored;
#[cfg(test)]
mod tests;

use std::{io, time::Duration};

use serde::{Serialize, de::DeserializeOwned};

pub use self::messages::{AppendResponse, VoteRequest};

/// A value that nodes send or store.
pub trait Wire: Sized {
    /// The type that defines the serialized form.
    type Form: Serialize + DeserializeOwned;

    fn to_form(&self) -> Self::Form;

    fn from_form(form: Self::Form) -> io::Result<Self>;
}

pub fn to_postcard(value: &impl Wire) -> io::Result<Vec<u8>> {
    postcard::to_vec(&value.to_form()).map_err(invalid)
}

pub fn from_postcard<T: Wire>(bytes: &[u8]) -> io::Result<T> {
    T::from_form(postcard::from_bytes(bytes).map_err(invalid)?)
}

pub fn to_json(value: &impl Wire) -> io::Result<String> {
    serde_json::to_string(&value.to_form()).map_err(invalid)
}

pub fn from_json<T: Wire>(bytes: &[u8]) -> io::Result<T> {
    T::from_form(serde_json::from_slice(bytes).map_err(invalid)?)
}

fn invalid(error: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, error)
}

/// Implements [`Wire`] for types that are their own serialized form.
macro_rules! own_form {
    ($($type:ty),+) => {
        $(impl Wire for $type {
            type Form = Self;

            fn to_form(&self) -> Self {
                *self
            }

            fn from_form(form: Self) -> io::Result<Self> {
                Ok(form)
            }
        })+
    };
}

own_form!(bool, u64, Duration, AppendResponse, VoteRequest);

impl<T: Wire> Wire for Option<T> {
    type Form = Option<T::Form>;

    fn to_form(&self) -> Self::Form {
        self.as_ref().map(T::to_form)
    }

    fn from_form(form: Self::Form) -> io::Result<Self> {
        form.map(T::from_form).transpose()
    }
}

impl<A: Wire, B: Wire> Wire for (A, B) {
    type Form = (A::Form, B::Form);

    fn to_form(&self) -> Self::Form {
        (self.0.to_form(), self.1.to_form())
    }

    fn from_form((first, second): Self::Form) -> io::Result<Self> {
        Ok((A::from_form(first)?, B::from_form(second)?))
    }
}
