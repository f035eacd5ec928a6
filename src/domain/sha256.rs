//! SHA-256 and HMAC for the hashes that every check computes.
//!
//! The `sha2` crate has the lowest overhead per call, but uses only x86's SHA instructions. On
//! other CPUs, AWS-LC is faster, because it also has code for vector units and for Arm.

use aws_lc_rs::{digest, hmac as aws_hmac};
use hmac::{Hmac, Mac as _};
use sha2::{Digest as _, Sha256};

use crate::token::keyed;

#[derive(Debug, Clone, Copy)]
enum Backend {
    Sha2,
    AwsLc,
}

impl Backend {
    fn fastest() -> Self {
        #[cfg(target_arch = "x86_64")]
        let has_instructions = std::arch::is_x86_feature_detected!("sha");
        #[cfg(not(target_arch = "x86_64"))]
        let has_instructions = false;
        if has_instructions {
            Self::Sha2
        } else {
            Self::AwsLc
        }
    }

    fn hash(self, message: &[u8]) -> [u8; 32] {
        match self {
            Self::Sha2 => Sha256::digest(message).into(),
            Self::AwsLc => to_array(digest::digest(&digest::SHA256, message).as_ref()),
        }
    }

    fn mac(self, key: &[u8; 32]) -> Mac {
        match self {
            Self::Sha2 => Mac::Sha2(keyed(key)),
            Self::AwsLc => {
                let key = aws_hmac::Key::new(aws_hmac::HMAC_SHA256, key);
                Mac::AwsLc(Box::new(aws_hmac::Context::with_key(&key)))
            }
        }
    }
}

pub fn hash(message: &[u8]) -> [u8; 32] {
    Backend::fastest().hash(message)
}

/// An HMAC-SHA-256 state that has processed its key, and possibly a prefix of the message.
#[derive(Clone)]
pub enum Mac {
    Sha2(Hmac<Sha256>),
    AwsLc(Box<aws_hmac::Context>),
}

impl Mac {
    pub fn new(key: &[u8; 32]) -> Self {
        Backend::fastest().mac(key)
    }

    /// Extends the prefix.
    pub fn update(&mut self, part: &[u8]) {
        match self {
            Self::Sha2(mac) => mac.update(part),
            Self::AwsLc(mac) => mac.update(part),
        }
    }

    /// Returns the tag of the prefix followed by the parts that `write` passes to its argument.
    #[inline]
    pub fn tag(&self, write: impl FnOnce(&mut dyn FnMut(&[u8]))) -> [u8; 32] {
        match self {
            Self::Sha2(mac) => {
                let mut mac = mac.clone();
                write(&mut |part| mac.update(part));
                mac.finalize().into_bytes().into()
            }
            Self::AwsLc(mac) => {
                let mut mac = aws_hmac::Context::clone(mac);
                write(&mut |part| mac.update(part));
                to_array(mac.sign().as_ref())
            }
        }
    }
}

fn to_array(digest: &[u8]) -> [u8; 32] {
    let mut array = [0; 32];
    array.copy_from_slice(digest);
    array
}

#[cfg(test)]
mod tests {
    use proptest::{collection::vec, prelude::*};

    use super::*;

    proptest! {
        #[test]
        fn every_backend_matches_the_reference(
            key in any::<[u8; 32]>(),
            prefix in vec(any::<u8>(), 0..140),
            parts in vec(vec(any::<u8>(), 0..70), 0..4),
        ) {
            let message = [&prefix[..], &parts.concat()].concat();
            let reference = Hmac::<Sha256>::new_from_slice(&key).unwrap().chain_update(&message);
            let expected: [u8; 32] = reference.finalize().into_bytes().into();
            for backend in [Backend::Sha2, Backend::AwsLc] {
                prop_assert_eq!(&backend.hash(&message)[..], &Sha256::digest(&message)[..]);
                let mut mac = backend.mac(&key);
                mac.update(&prefix);
                // Computing a tag must not change the state.
                for _ in 0..2 {
                    let tag = mac.tag(|update| parts.iter().map(Vec::as_slice).for_each(update));
                    prop_assert_eq!(tag, expected, "{:?}", backend);
                }
            }
        }
    }
}
