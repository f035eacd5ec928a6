//! Administration over gRPC: the registry, two-person approval and overrides.

use refrain::proto::v1::pending_change::Change;
use refrain::proto::v1::{
    ApproveOverrideRequest, ConfigureNamespaceRequest, CountUnsharedLinksRequest,
    GetPhoneCountryRequest, ListNamespacesRequest, ListOverridesRequest, ListPendingChangesRequest,
    ListPurposesRequest, ListServicesRequest, NamespaceSettings, OverrideState, Purpose, Reason,
    RemoveNamespaceRequest, RemovePurposeRequest, RenamePurposeRequest, RevokeOverrideRequest,
    SchemaFloor, SetSchemaFloorRequest, WithdrawChangeRequest,
    override_service_client::OverrideServiceClient, registry_service_client::RegistryServiceClient,
};
use test_support::{
    builders::{
        change_approval, change_proposal, new_namespace, new_purpose, override_proposal,
        purpose_request,
    },
    eventually,
};

use super::Fixture;
use crate::interfaces::trio::{ADA, BOB, service_check_request};

pub async fn registry(fixture: &Fixture) {
    let mut near = RegistryServiceClient::new(fixture.trio.channel(fixture.near, ADA));
    let mut far = RegistryServiceClient::new(fixture.trio.channel(fixture.far, ADA));
    assert!(near.add_namespace(new_namespace("shop")).await.unwrap().get_ref().changed);
    let settings =
        NamespaceSettings { gpc_purposes: vec!["*".to_owned()], ..NamespaceSettings::default() };
    let set = ConfigureNamespaceRequest {
        namespace: "shop".to_owned(),
        settings: Some(settings.clone()),
        ..ConfigureNamespaceRequest::default()
    };
    let set = near.configure_namespace(set).await.unwrap();
    assert!(set.get_ref().changed);
    let all = far.list_namespaces(ListNamespacesRequest {}).await.unwrap();
    let all = all.into_inner();
    assert_eq!(all.namespaces, ["default", "shop"]);
    assert_eq!(all.settings[1].gpc_purposes, settings.gpc_purposes);
    let namespace = "shop".to_owned();
    let country = far.get_phone_country(GetPhoneCountryRequest { namespace }).await;
    assert_eq!(country.unwrap().get_ref().phone_country, all.settings[1].phone_country);
    let unshared = far.count_unshared_links(CountUnsharedLinksRequest {}).await;
    assert_eq!(unshared.unwrap().get_ref().children.len(), 0);

    let post = new_purpose("marketing.post", true);
    let put = purpose_request(post.clone());
    let put = near.put_purpose(put).await.unwrap().into_inner();
    let all = far.list_purposes(ListPurposesRequest {}).await.unwrap();
    let all = all.into_inner();
    let listed = all.purposes.iter().find(|purpose| purpose.name == post.name);
    assert_eq!(listed, put.purpose.as_ref());

    let rename = RenamePurposeRequest {
        purpose: "marketing.phone".to_owned(),
        new_name: "marketing.calls".to_owned(),
        ..RenamePurposeRequest::default()
    };
    assert!(near.rename_purpose(rename).await.unwrap().get_ref().changed);

    // A namespace or purpose that was added by mistake can be removed.
    near.add_namespace(new_namespace("shpo")).await.unwrap();
    let remove = RemoveNamespaceRequest {
        namespace: "shpo".to_owned(),
        ..RemoveNamespaceRequest::default()
    };
    far.remove_namespace(remove).await.unwrap();
    let mistake = Purpose { name: "marketing.psot".to_owned(), ..post.clone() };
    let put = purpose_request(mistake.clone());
    near.put_purpose(put).await.unwrap();
    let remove = RemovePurposeRequest { purpose: mistake.name, ..RemovePurposeRequest::default() };
    far.remove_purpose(remove).await.unwrap();

    let floor = SetSchemaFloorRequest {
        floor: Some(SchemaFloor { purpose: post.name.clone(), version: all.schema_version }),
        ..SetSchemaFloorRequest::default()
    };
    let set = near.set_schema_floor(floor).await.unwrap();
    assert!(set.get_ref().changed);
    let request = service_check_request("catalogue", "grace@example.com", &post.name);
    let rejected = fixture.trio.check(fixture.far, ADA, request).await.unwrap_err();
    assert!(rejected.message().contains("schema"), "{rejected:?}");
    eventually("the rejected call is counted", || async {
        let mut near = near.clone();
        let seen = near.list_services(ListServicesRequest {}).await.unwrap();
        let mut seen = seen.into_inner().services.into_iter();
        let seen = seen.find(|usage| usage.service == "catalogue")?;
        assert_eq!((seen.calls, seen.below_floor), (1, 1));
        Some(())
    })
    .await;
}

pub async fn two_person_approval(fixture: &Fixture) {
    let mut ada = RegistryServiceClient::new(fixture.trio.channel(fixture.near, ADA));
    let mut bob = RegistryServiceClient::new(fixture.trio.channel(fixture.far, BOB));
    let lower = SchemaFloor { purpose: "marketing.post".to_owned(), version: 0 };
    let wider = new_purpose("profiling", false);
    let mut ids = Vec::new();
    for change in [Change::Floor(lower), Change::Purpose(wider)] {
        let propose = change_proposal(change);
        let proposed = ada.propose_change(propose).await.unwrap();
        ids.push(proposed.into_inner().change_id);
    }
    let waiting = bob.list_pending_changes(ListPendingChangesRequest {});
    let waiting = waiting.await.unwrap().into_inner().changes;
    let waiting: Vec<_> = waiting.into_iter().map(|pending| pending.change_id).collect();
    assert_eq!(waiting, ids);
    let approve = change_approval(&ids[0]);
    let alone = ada.approve_change(approve.clone()).await;
    let alone = alone.unwrap_err();
    assert!(alone.message().contains("another must approve it"), "{alone}");
    bob.approve_change(approve).await.unwrap();
    let withdraw =
        WithdrawChangeRequest { change_id: ids[1].clone(), ..WithdrawChangeRequest::default() };
    bob.withdraw_change(withdraw).await.unwrap();
    let left = ada.list_pending_changes(ListPendingChangesRequest {});
    assert_eq!(left.await.unwrap().into_inner().changes, []);
    let all = ada.list_purposes(ListPurposesRequest {}).await.unwrap();
    let all = all.into_inner().purposes;
    assert!(all.iter().all(|purpose| purpose.schema_floor == 0), "{all:?}");
    let profiling = all.iter().find(|purpose| purpose.name == "profiling").unwrap();
    assert_eq!(profiling.default_deny, Some(true), "a withdrawn change was applied");

    override_lifecycle(fixture).await;
}

async fn override_lifecycle(fixture: &Fixture) {
    let trio = &fixture.trio;
    let mut ada = OverrideServiceClient::new(trio.channel(fixture.near, ADA));
    let mut bob = OverrideServiceClient::new(trio.channel(fixture.far, BOB));
    trio.opt_out(fixture.near, "ruth@example.com", "sale").await;
    let propose = override_proposal("sale");
    let proposed = ada.propose_override(propose).await.unwrap();
    let override_id = proposed.into_inner().override_id;
    let request = service_check_request("recall", "ruth@example.com", "sale");
    let all = [fixture.near, fixture.far, fixture.leader];
    trio.assert_reason(&all, &request, Reason::OptedOut).await;
    let approve = ApproveOverrideRequest {
        override_id: override_id.clone(),
        ..ApproveOverrideRequest::default()
    };
    bob.approve_override(approve).await.unwrap();
    trio.assert_reason(&all, &request, Reason::Overridden).await;
    let revoke = RevokeOverrideRequest { override_id, ..RevokeOverrideRequest::default() };
    ada.revoke_override(revoke).await.unwrap();
    trio.assert_reason(&all, &request, Reason::OptedOut).await;
    let listed = bob.list_overrides(ListOverridesRequest {}).await.unwrap();
    let listed = listed.into_inner().overrides;
    assert_eq!(listed[0].state(), OverrideState::Revoked);
}
