//! Authorization of settings that name a parent namespace.

use refrain_auth::Caller;
use refrain_domain::{NamespaceSettings, Parent};
use tokio::time::Instant;

use super::{AccessError, Authority};

impl Authority {
    /// Authorizes new settings against the namespace's current parent, which a command does not
    /// name. Returns the settings to submit.
    ///
    /// Forms and clients send all settings back, including the unchanged parent. If the caller has
    /// no permission in that parent, it is removed from the result, so that the command cannot
    /// restore a parent that is detached in the meantime.
    pub async fn authorize_settings(
        &self,
        caller: &Caller,
        mut settings: NamespaceSettings,
        deadline: Instant,
    ) -> Result<NamespaceSettings, AccessError> {
        let Some(Parent(named)) = &settings.parent else {
            return Ok(settings);
        };
        let requirement = refrain_auth::configure(&settings.namespace);
        let current = self.read(caller, requirement, deadline, |state, _| {
            Ok(state.parent(&settings.namespace).map(|(_, name)| name))
        });
        let current = current.await?;
        self.authorize(caller, &refrain_auth::settings(&settings, current.as_ref()))?;
        if let Some(parent) = named
            && let Err(denied) = self.authorize(caller, &refrain_auth::configure(parent).into())
        {
            settings.parent = None;
            if settings.is_empty() {
                return Err(denied.into());
            }
        }
        Ok(settings)
    }
}
