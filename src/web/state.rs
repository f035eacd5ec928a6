//! The state that all page handlers share.

use std::{ops::Deref, sync::Arc};

use refrain_api::Api;
use refrain_base::limits;
use tokio::sync::Semaphore;

use crate::{
    console::{UploadSlots, session::SessionKey, sso_session::UserInfoCache},
    preference_center::{PublicLimits, ScriptCache},
};

/// The API plus the state that only pages need. Cheap to clone.
#[derive(Clone)]
pub struct WebState {
    api: Api,
    pub shared: Arc<Shared>,
}

pub struct Shared {
    pub session: SessionKey,
    /// Limits concurrent SSO logins.
    pub sso_logins: Arc<Semaphore>,
    pub user_info: UserInfoCache,
    /// Limits the number of uploaded lists held in memory at once.
    pub uploads: UploadSlots,
    /// Limits the load that unauthenticated visitors can generate.
    pub public: PublicLimits,
    /// `refrain.js`, which is assembled on its first request after each reload.
    pub script: ScriptCache,
}

impl WebState {
    pub fn new(api: Api, peer_key: &[u8; 32]) -> Self {
        let shared = Arc::new(Shared {
            session: SessionKey::derive(peer_key),
            sso_logins: Arc::new(Semaphore::new(limits::MAX_CONCURRENT_SSO_LOGINS)),
            user_info: UserInfoCache::default(),
            uploads: UploadSlots::default(),
            public: PublicLimits::new(),
            script: ScriptCache::default(),
        });
        Self { api, shared }
    }
}

impl Deref for WebState {
    type Target = Api;

    fn deref(&self) -> &Api {
        &self.api
    }
}
