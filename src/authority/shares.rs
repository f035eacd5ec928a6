//! Keeps one principal from filling a replicated table that others need.

use std::{
    collections::HashMap,
    sync::{Arc, Mutex, Weak},
};

use refrain_auth::{AccessScope, Caller, Permission, Requirement};
use refrain_base::ignore_poison;
use refrain_domain::{Body, Namespace, Principal, SharedTable};
use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore},
    time::{Instant, timeout_at},
};

use super::{AccessError, Authority, Unavailable};

/// A principal's writes in flight on one node may add one entry per this many of a table's
/// capacity. The share check cannot see these entries, so they must be few.
const ENTRIES_PER_WRITE: usize = 64;

/// Limits each principal's concurrent additions to each table.
#[derive(Clone, Default)]
pub(super) struct Additions(Arc<Mutex<Semaphores>>);

type Semaphores = HashMap<(Principal, SharedTable), Weak<Semaphore>>;

impl Additions {
    fn semaphore(&self, principal: &Principal, table: SharedTable) -> Arc<Semaphore> {
        let mut semaphores = ignore_poison(self.0.lock());
        semaphores.retain(|_, semaphore| semaphore.strong_count() > 0);
        let entry = semaphores.entry((principal.clone(), table)).or_default();
        entry.upgrade().unwrap_or_else(|| {
            let created = Arc::new(Semaphore::new(table.capacity().div_ceil(ENTRIES_PER_WRITE)));
            *entry = Arc::downgrade(&created);
            created
        })
    }
}

impl Authority {
    /// Checks that an authorized command stays within the caller's share of `table`. Hold the
    /// permit until the write has ended.
    pub(super) async fn reserve_share(
        &self,
        caller: &Caller,
        table: SharedTable,
        body: &Body,
        deadline: Instant,
    ) -> Result<Option<OwnedSemaphorePermit>, AccessError> {
        let is_granted =
            |requirement: Requirement<'_>| caller.authorize(&requirement.into(), None).is_ok();
        // Without authentication, there is no second principal. The registry's tables are at the
        // disposal of the principals that administer all of it.
        let is_exempt = !caller.is_authenticated()
            || matches!(table, SharedTable::LinkedTypes | SharedTable::NamespaceSlots)
                && is_granted(Requirement {
                    namespace: AccessScope::All,
                    ..Requirement::anywhere(Permission::Registry)
                });
        if is_exempt || self.consensus.with_state(|state| state.has_entry_for(body)) {
            return Ok(None);
        }
        let semaphore = self.additions.semaphore(caller.principal(), table);
        let permit = timeout_at(deadline, semaphore.acquire_owned()).await;
        let permit = permit.ok().and_then(Result::ok).ok_or(Unavailable::Deadline)?;
        let may_configure = |namespace: &Namespace| is_granted(refrain_auth::configure(namespace));
        self.read_without_authorization(deadline, |state, at| {
            state.check_share(body, caller.principal(), may_configure, at)
        })
        .await?;
        Ok(Some(permit))
    }
}
