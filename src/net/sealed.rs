//! Encrypts a secret for one recipient with HPKE (RFC 9180), to protect it from passive
//! eavesdropping by a TLS-terminating proxy.

use rustls::crypto::{
    aws_lc_rs::hpke::DH_KEM_X25519_HKDF_SHA256_AES_256 as SUITE,
    hpke::{EncapsulatedSecret, Hpke as _, HpkePrivateKey},
};
use zeroize::Zeroizing;

const HPKE_INFO: &[u8] = b"refrain token key for a gate";

pub struct Recipient {
    pub public_key: Vec<u8>,
    secret: HpkePrivateKey,
}

impl Recipient {
    pub fn new() -> Result<Self, rustls::Error> {
        SUITE.generate_key_pair().map(|(public, secret)| Self { public_key: public.0, secret })
    }

    pub fn open(&self, encapsulated: Vec<u8>, sealed: &[u8]) -> Option<Zeroizing<[u8; 32]>> {
        let opened = Zeroizing::new(
            SUITE
                .open(&EncapsulatedSecret(encapsulated), HPKE_INFO, &[], sealed, &self.secret)
                .ok()?,
        );
        opened[..].try_into().ok().map(Zeroizing::new)
    }
}

/// Encrypts `secret`, and returns the encapsulated key and ciphertext for [`Recipient::open`].
/// Returns `None` if `public_key` is invalid.
#[cfg(feature = "server")]
pub fn seal(secret: &[u8; 32], public_key: &[u8]) -> Option<(Vec<u8>, Vec<u8>)> {
    let recipient = rustls::crypto::hpke::HpkePublicKey(public_key.to_vec());
    SUITE
        .seal(HPKE_INFO, &[], secret, &recipient)
        .ok()
        .map(|(encapsulated, sealed)| (encapsulated.0, sealed))
}
