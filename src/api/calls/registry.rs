//! `RegistryService`: purposes, namespaces, schema floors and service usage.

use std::collections::{BTreeMap, BTreeSet};

use prost::Message as _;
use refrain_auth::{AccessScope, Permission, Requirement};
use refrain_domain::{
    AddNamespace, Body, CommandOutcome, ConfigureNamespace, EventId, Feature, Namespace,
    NamespaceSettings, Purpose, PurposeName, PutPurpose, Registry, Rejection, RemoveNamespace,
    RemovePurpose, RenamePurpose, RequestId, Revision, SchemaFloor, SetSchemaFloor,
};
use refrain_proto::v1::{
    self, AddNamespaceRequest, AddNamespaceResponse, ConfigureNamespaceRequest,
    ConfigureNamespaceResponse, ListNamespacesRequest, ListNamespacesResponse, ListPurposesRequest,
    ListPurposesResponse, ListServicesRequest, ListServicesResponse, PutPurposeRequest,
    PutPurposeResponse, RemoveNamespaceRequest, RemoveNamespaceResponse, RemovePurposeRequest,
    RemovePurposeResponse, RenamePurposeRequest, RenamePurposeResponse, SetSchemaFloorRequest,
    SetSchemaFloorResponse, Sibling,
};
use sha2::{Digest as _, Sha256};

use crate::{
    Api, Call,
    convert::{self, responses},
    limits,
    long_reads::run_blocking,
    status::{Failure, Input},
};

/// Outcome of an acknowledged write to the registry or to related settings.
pub struct RegistryOutcome {
    pub request_id: RequestId,
    /// ID of the resulting event, or `None` if nothing changed.
    pub event_id: Option<EventId>,
    pub revision: Revision,
    pub changed: bool,
    /// The updated purpose, if the write was a change to a purpose.
    pub purpose: Option<Purpose>,
}

impl RegistryOutcome {
    pub fn of(request_id: RequestId, outcome: CommandOutcome) -> Result<Self, Failure> {
        let CommandOutcome::Registry { event_id, revision, changed, purpose } = outcome else {
            return Err(Failure::Panicked);
        };
        Ok(Self { request_id, event_id, revision, changed, purpose })
    }
}

/// Implements `From<RegistryOutcome>` for response types that have the same fields. The `changed`
/// field is present in only some of these types.
macro_rules! registered {
    ($($answer:ident { $($changed:ident)? }),+ $(,)?) => {
        $(impl From<RegistryOutcome> for v1::$answer {
            fn from(done: RegistryOutcome) -> Self {
                Self {
                    event_id: responses::event_id(done.event_id),
                    revision: done.revision,
                    $($changed: done.$changed,)?
                    request_id: done.request_id.to_string(),
                }
            }
        })+
    };
}

registered! {
    ApproveChangeResponse {},
    WithdrawChangeResponse {},
    ApproveOverrideResponse {},
    RevokeOverrideResponse {},
    AddNamespaceResponse { changed },
    RenamePurposeResponse { changed },
    RemovePurposeResponse {},
    RemoveNamespaceResponse {},
    ConfigureNamespaceResponse { changed },
    ConfigureAnomaliesResponse { changed },
}

impl Api {
    /// Writes a registry change. `request_id` must match the request ID in `body`.
    pub async fn write_registry(
        &self,
        call: &Call,
        request_id: RequestId,
        body: Body,
    ) -> Result<RegistryOutcome, Failure> {
        RegistryOutcome::of(request_id, self.write(call, body).await?)
    }

    pub async fn list_purposes(
        &self,
        call: Call,
        _: ListPurposesRequest,
    ) -> Result<ListPurposesResponse, Failure> {
        let requirement = Requirement::anywhere(Permission::Check);
        self.read(&call, requirement, |state, _| {
            let purposes = state.registry().purposes().map(|purpose| {
                let floor = state.schema_floor(Some(&purpose.name));
                with_all_names(responses::purpose(purpose, floor), purpose, state.registry())
            });
            Ok(ListPurposesResponse {
                purposes: purposes.collect(),
                schema_version: state.registry().schema_version(),
                revision: state.revision(),
                schema_floor: state.schema_floor(None),
            })
        })
        .await
    }

    /// Restores the full description if `purpose` contains a truncated one. `ListPurposes` can
    /// truncate descriptions, so a client that reads a purpose and writes it back would otherwise
    /// lose text.
    async fn restore_description(
        &self,
        call: &Call,
        mut purpose: Purpose,
    ) -> Result<Purpose, Failure> {
        if let Some(prefix) = purpose.description.strip_suffix(TRUNCATION_MARKER) {
            self.authority().catch_up(call.deadline.step()).await?;
            let registry = self.authority().registry();
            let stored = registry.get(&purpose.name);
            if let Some(stored) = stored.filter(|stored| stored.description.starts_with(prefix)) {
                purpose.description.clone_from(&stored.description);
            }
        }
        Ok(purpose)
    }

    /// Converts a requested definition, and adds the defaults that it takes from its parent, which
    /// an approver must see.
    pub(super) async fn requested_purpose(
        &self,
        call: &Call,
        message: v1::Purpose,
    ) -> Result<Purpose, Failure> {
        let mut purpose = self.restore_description(call, convert::purpose(message)?).await?;
        if purpose.origin.follows_parent {
            let completed = self.read(call, refrain_auth::purpose(&purpose.name), |state, _| {
                let mut purpose = purpose.clone();
                state.registry().complete_defaults(&mut purpose)?;
                Ok(state.supports(Feature::ParentDefaults).then_some(purpose))
            });
            purpose = completed.await?.ok_or(Input::DefaultRequired)?;
        }
        Ok(purpose)
    }

    /// Adds or updates a purpose. In a dry run, makes no changes and instead returns the number of
    /// opt-outs for each sibling purpose.
    pub async fn put_purpose(
        &self,
        call: Call,
        request: PutPurposeRequest,
    ) -> Result<PutPurposeResponse, Failure> {
        let purpose = request.purpose.ok_or(Input::PurposeRequired)?;
        let purpose = self.requested_purpose(&call, purpose).await?;
        let request_id = self.request_id(&request.request_id)?;
        if request.dry_run {
            let requirement = refrain_auth::purpose(&purpose.name);
            let preview = self.read(&call, requirement, |state, _| {
                // A dry run only validates the change. It does not report whether two-person
                // approval is required; only the actual write does.
                state.plan_purpose(&purpose)?;
                let counts = state.sibling_opt_outs(&purpose.name)?.into_iter();
                let counts = counts.filter(|(name, _)| {
                    let requirement = refrain_auth::purpose(name).into();
                    call.caller.authorize(&requirement, Some(state.registry())).is_ok()
                });
                let siblings = counts.map(|(name, [opted_out, signalled])| Sibling {
                    purpose: name.to_string(),
                    opted_out,
                    signalled,
                });
                Ok(PutPurposeResponse {
                    revision: state.revision(),
                    request_id: request_id.to_string(),
                    siblings: siblings.collect(),
                    ..PutPurposeResponse::default()
                })
            });
            return preview.await;
        }
        let put = Body::PutPurpose(PutPurpose { request_id, purpose });
        let done = self.write_registry(&call, request_id, put).await?;
        Ok(PutPurposeResponse {
            event_id: responses::event_id(done.event_id),
            revision: done.revision,
            changed: done.changed,
            purpose: done.purpose.map(|purpose| {
                let floor = self.authority().schema_floor(&purpose.name);
                let registry = self.authority().registry();
                with_all_names(responses::purpose(&purpose, floor), &purpose, &registry)
            }),
            request_id: request_id.to_string(),
            siblings: Vec::new(),
        })
    }

    pub async fn rename_purpose(
        &self,
        call: Call,
        request: RenamePurposeRequest,
    ) -> Result<RenamePurposeResponse, Failure> {
        let request_id = self.request_id(&request.request_id)?;
        let rename = Body::RenamePurpose(RenamePurpose {
            request_id,
            purpose: PurposeName::parse(&request.purpose)?,
            name: PurposeName::parse(&request.new_name)?,
        });
        Ok(self.write_registry(&call, request_id, rename).await?.into())
    }

    /// Removes a purpose that is no longer referenced.
    pub async fn remove_purpose(
        &self,
        call: Call,
        request: RemovePurposeRequest,
    ) -> Result<RemovePurposeResponse, Failure> {
        let request_id = self.request_id(&request.request_id)?;
        let remove = Body::RemovePurpose(RemovePurpose {
            request_id,
            purpose: PurposeName::parse(&request.purpose)?,
        });
        Ok(self.write_registry(&call, request_id, remove).await?.into())
    }

    pub async fn list_namespaces(
        &self,
        call: Call,
        _: ListNamespacesRequest,
    ) -> Result<ListNamespacesResponse, Failure> {
        // Require permission for all namespaces, because the response covers all of them.
        let requirement =
            Requirement { namespace: AccessScope::All, ..Requirement::anywhere(Permission::Check) };
        self.read(&call, requirement, |state, _| {
            let settings = state
                .namespaces()
                .map(|name| Ok(responses::settings(&state.namespace_settings(name)?)));
            Ok(ListNamespacesResponse {
                spreading: !state.family_backfill().is_done(),
                shares_links: true,
                namespaces: state.namespaces().map(Namespace::to_string).collect(),
                settings: settings.collect::<Result<_, Rejection>>()?,
                revision: state.revision(),
            })
        })
        .await
    }

    pub async fn count_unshared_links(
        &self,
        call: Call,
        _: v1::CountUnsharedLinksRequest,
    ) -> Result<v1::CountUnsharedLinksResponse, Failure> {
        let permissions = [Permission::Registry, Permission::Audit];
        let may =
            |requirement: Requirement<'_>| call.caller.authorize(&requirement.into(), None).is_ok();
        let requirement = Requirement::anywhere(if may(Requirement::anywhere(Permission::Audit)) {
            Permission::Audit
        } else {
            Permission::Registry
        });
        let read = self.read(&call, requirement, |state, _| {
            let is_visible = |name: &&Namespace| {
                let within = |one| Requirement::within(one, name, AccessScope::Any);
                permissions.into_iter().map(within).any(may)
            };
            let names: Vec<_> = state.namespaces().filter(is_visible).cloned().collect();
            let is_needed = names.iter().any(|name| {
                state.parent(name).is_some()
                    || state.read_settings(name).types.aliases().next().is_some()
            });
            Ok(is_needed.then(|| (Box::new(state.clone()), names)))
        });
        let Some((state, names)) = read.await? else {
            return Ok(v1::CountUnsharedLinksResponse::default());
        };
        let api = self.clone();
        let response = run_blocking(move || {
            let has_children = names.iter().any(|name| state.parent(name).is_some());
            let (counts, opted_out) = if has_children {
                (state.count_unshared_links(), state.children_with_unshared_opt_outs())
            } else {
                (BTreeMap::new(), BTreeSet::new())
            };
            let opted_out = names.iter().filter(|name| opted_out.contains(name));
            let count = |name: &Namespace| {
                Some(v1::UnsharedLinks {
                    namespace: name.to_string(),
                    identifiers: *counts.get(name)?,
                })
            };
            v1::CountUnsharedLinksResponse {
                children: names.iter().filter_map(count).collect(),
                children_with_unshared_opt_outs: opted_out.map(ToString::to_string).collect(),
                ..api.0.alias_scan.run(&state, &api.parts().feed, &names)
            }
        });
        response.await
    }

    pub async fn get_phone_country(
        &self,
        call: Call,
        request: v1::GetPhoneCountryRequest,
    ) -> Result<v1::GetPhoneCountryResponse, Failure> {
        let namespace = convert::namespace(&request.namespace)?;
        let requirement =
            |permission| Requirement::within(permission, &namespace, AccessScope::Any);
        let is_granted = |permission: &Permission| {
            call.caller.authorize(&requirement(*permission).into(), None).is_ok()
        };
        let mut others = [Permission::Import, Permission::Audit].into_iter();
        let permission = others.find(is_granted).unwrap_or(Permission::Check);
        self.read(&call, requirement(permission), |state, _| {
            let country = state.namespace_settings(&namespace)?.phone_country;
            Ok(v1::GetPhoneCountryResponse {
                phone_country: country.map_or_default(|code| code.to_string()),
            })
        })
        .await
    }

    pub async fn add_namespace(
        &self,
        call: Call,
        request: AddNamespaceRequest,
    ) -> Result<AddNamespaceResponse, Failure> {
        let request_id = self.request_id(&request.request_id)?;
        let add = Body::AddNamespace(AddNamespace {
            request_id,
            namespace: Namespace::parse(&request.namespace)?,
        });
        Ok(self.write_registry(&call, request_id, add).await?.into())
    }

    /// Removes a namespace that is no longer referenced.
    pub async fn remove_namespace(
        &self,
        call: Call,
        request: RemoveNamespaceRequest,
    ) -> Result<RemoveNamespaceResponse, Failure> {
        let request_id = self.request_id(&request.request_id)?;
        let remove = Body::RemoveNamespace(RemoveNamespace {
            request_id,
            namespace: Namespace::parse(&request.namespace)?,
        });
        Ok(self.write_registry(&call, request_id, remove).await?.into())
    }

    /// Converts a settings update, and authorizes it in the namespace and its old and new parent.
    pub(super) async fn authorized_settings(
        &self,
        call: &Call,
        namespace: Namespace,
        message: &v1::NamespaceSettings,
    ) -> Result<NamespaceSettings, Failure> {
        let settings = convert::settings(namespace, message)?;
        let (authority, deadline) = (self.authority(), call.deadline.step());
        let authorized = authority.authorize_settings(&call.caller, settings, deadline);
        let settings = authorized.await?;
        if settings.types.groups.is_some() {
            self.require_feature(call, Feature::Groups).await?;
        }
        Ok(settings)
    }

    /// Fails unless a rule is in effect. An older node would ignore the fields that need it.
    pub(super) async fn require_feature(
        &self,
        call: &Call,
        feature: Feature,
    ) -> Result<(), Failure> {
        let require = || self.authority().with_local_state(|state| state.require(feature));
        if require().is_err() {
            Box::pin(self.authority().catch_up(call.deadline.step())).await?;
        }
        Ok(require()?)
    }

    pub async fn configure_namespace(
        &self,
        call: Call,
        request: ConfigureNamespaceRequest,
    ) -> Result<ConfigureNamespaceResponse, Failure> {
        let settings = request.settings.ok_or(Input::SettingsRequired)?;
        let request_id = self.request_id(&request.request_id)?;
        let namespace = convert::namespace(&request.namespace)?;
        let settings = self.authorized_settings(&call, namespace, &settings).await?;
        let configure = Body::ConfigureNamespace(ConfigureNamespace { request_id, settings });
        Ok(self.write_registry(&call, request_id, configure).await?.into())
    }

    /// Creates the namespace if it does not exist, then applies `settings` if given.
    pub async fn put_namespace(
        &self,
        call: Call,
        request_id: String,
        namespace: String,
        settings: Option<v1::NamespaceSettings>,
    ) -> Result<ConfigureNamespaceResponse, Failure> {
        let first = self.request_id(&request_id)?;
        // Do not create a namespace for a parent that the caller may not use.
        if let Some(settings) = settings.as_ref().filter(|new| !new.parent.is_empty()) {
            let namespace = Namespace::parse(&namespace)?;
            self.authorized_settings(&call, namespace, settings).await?;
        }
        let add =
            AddNamespaceRequest { request_id: first.to_string(), namespace: namespace.clone() };
        let added = self.add_namespace(call.clone(), add).await?;
        let Some(settings) = settings else {
            return Ok(ConfigureNamespaceResponse {
                event_id: added.event_id,
                revision: added.revision,
                changed: added.changed,
                request_id: added.request_id,
            });
        };
        let configure = ConfigureNamespaceRequest {
            request_id: second_request_id(first).to_string(),
            namespace,
            settings: Some(settings),
        };
        let configured = self.configure_namespace(call, configure).await;
        let configured = configured.map_err(|failure| {
            Failure::Partial(
                Box::new(failure),
                "the namespace exists, but its settings may not have been applied",
            )
        })?;
        Ok(ConfigureNamespaceResponse {
            changed: added.changed || configured.changed,
            request_id: added.request_id,
            ..configured
        })
    }

    /// Raises a schema floor (the minimum schema version for callers), and returns the services
    /// that use an older version. A dry run returns the same services without changing the floor.
    pub async fn set_schema_floor(
        &self,
        call: Call,
        request: SetSchemaFloorRequest,
    ) -> Result<SetSchemaFloorResponse, Failure> {
        let floor = convert::floor(&request.floor.ok_or(Input::FloorRequired)?)?;
        let request_id = self.request_id(&request.request_id)?;
        let requirement = refrain_auth::floor(&floor);
        let preview = self.read(&call, requirement, |state, _| {
            let SchemaFloor { purpose, version } = &floor;
            state.registry().check_schema(*version)?;
            if let Some(purpose) = purpose
                && state.registry().get(purpose).is_none()
            {
                let purpose = purpose.to_string();
                return Err(Rejection::PurposeUnknown { purpose });
            }
            let services = state.services_below(*version);
            Ok(SetSchemaFloorResponse {
                revision: state.revision(),
                request_id: request_id.to_string(),
                refused: services.map(responses::service_seen).collect(),
                ..SetSchemaFloorResponse::default()
            })
        });
        let preview = preview.await?;
        if request.dry_run {
            return Ok(preview);
        }
        let set = Body::SetSchemaFloor(SetSchemaFloor { request_id, floor });
        let done = self.write_registry(&call, request_id, set).await?;
        Ok(SetSchemaFloorResponse {
            event_id: responses::event_id(done.event_id),
            revision: done.revision,
            changed: done.changed,
            ..preview
        })
    }

    /// Lists the services that have called the API, with usage counts across all namespaces.
    pub async fn list_services(
        &self,
        call: Call,
        _: ListServicesRequest,
    ) -> Result<ListServicesResponse, Failure> {
        self.read(&call, Requirement::everywhere(Permission::Audit), |state, _| {
            Ok(ListServicesResponse {
                services: state.services().map(responses::service_seen).collect(),
                mistakes: self.identifier_mistakes(state),
                written_types: state.written_types(),
                revision: state.revision(),
            })
        })
        .await
    }
}

/// Suffix that marks a truncated description.
const TRUNCATION_MARKER: &str = " […]";

/// Truncates descriptions until the response fits within the default message size limit of gRPC
/// clients.
pub fn truncate_to_fit(mut response: ListPurposesResponse) -> ListPurposesResponse {
    let mut max_len = limits::MAX_DESCRIPTION_BYTES;
    while max_len > 1 && response.encoded_len() > limits::MAX_MESSAGE_BYTES {
        max_len /= 2;
        for purpose in &mut response.purposes {
            let text = &purpose.description;
            let text = text.strip_suffix(TRUNCATION_MARKER).unwrap_or(text);
            if text.len() > max_len {
                let end = (0..=max_len).rfind(|at| text.is_char_boundary(*at));
                let prefix = text.split_at(end.unwrap_or_default()).0;
                purpose.description = format!("{prefix}{TRUNCATION_MARKER}");
            }
        }
    }
    response
}

/// Sets `former_names` to all aliases of the purpose, including those that result from renaming an
/// ancestor.
fn with_all_names(message: v1::Purpose, purpose: &Purpose, registry: &Registry) -> v1::Purpose {
    let names = registry.aliases(&purpose.name).into_iter();
    let others = names.filter(|name| *name != purpose.name);
    v1::Purpose { former_names: others.map(|name| name.to_string()).collect(), ..message }
}

/// Derives the request ID for the second write of a two-step request. The result is deterministic,
/// so retries are idempotent.
fn second_request_id(first: RequestId) -> RequestId {
    let digest = Sha256::digest(format!("the second step of {first}"));
    let mut random = [0; 10];
    random.copy_from_slice(&digest[..10]);
    RequestId::new(first.timestamp(), random)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn listed(count: usize, description: &str) -> ListPurposesResponse {
        let purpose = |n| v1::Purpose {
            name: format!("marketing.p{n}"),
            description: description.to_owned(),
            ..v1::Purpose::default()
        };
        ListPurposesResponse {
            purposes: (0..count).map(purpose).collect(),
            ..ListPurposesResponse::default()
        }
    }

    #[test]
    fn full_registry_fits_after_truncating_descriptions() {
        let few = listed(100, &"é".repeat(limits::MAX_DESCRIPTION_BYTES / 2));
        assert_eq!(truncate_to_fit(few.clone()), few);
        let full = listed(limits::MAX_PURPOSES, &few.purposes[0].description);
        assert!(full.encoded_len() > limits::MAX_MESSAGE_BYTES);
        let fits = truncate_to_fit(full.clone());
        assert!(fits.encoded_len() <= limits::MAX_MESSAGE_BYTES);
        assert_eq!(fits.purposes.len(), limits::MAX_PURPOSES);
        for (short, original) in fits.purposes.iter().zip(&full.purposes) {
            assert_eq!(short.name, original.name);
            let prefix = short.description.strip_suffix(TRUNCATION_MARKER).unwrap();
            assert!(prefix.len() > 100 && original.description.starts_with(prefix));
        }
    }
}
