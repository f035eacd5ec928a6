//! Followed defaults, stored regions and groups in the console.

use refrain::{
    node::auth::Permission,
    proto::v1::{ListPurposesRequest, Purpose},
};
use test_support::assert_contains;

use super::{
    console::{Browser, with_two_admins},
    principals::{grant, with_principals},
    support::Node,
};

const DENY_IN_EU: &str = "name=marketing&rule=allow&denied_in=EU&what=save";

async fn purpose(node: &Node, name: &str) -> Purpose {
    let response = node.registry().list_purposes(ListPurposesRequest {}).await.unwrap();
    response.into_inner().purposes.into_iter().find(|purpose| purpose.name == name).unwrap()
}

async fn approve(node: &Node) -> String {
    let ole = Browser::signed_in(node, "ole").await;
    let page = ole.get("/console/approvals").await.body;
    let (_, rest) = page.split_once(r#"name="id" value=""#).unwrap();
    let (id, _) = rest.split_once('"').unwrap();
    ole.post("/console/approvals", &format!("id={id}&what=approve-change"))
        .await
        .assert_status(200);
    page
}

/// Returns the row of a purpose in the table of decisions.
fn row<'a>(page: &'a str, purpose: &str) -> &'a str {
    let (_, table) = page.split_once(r#"id="decisions""#).unwrap();
    table.split("<tr>").find(|row| row.contains(&format!(r#"title="{purpose}""#))).unwrap()
}

#[tokio::test]
async fn follower_keeps_following_until_it_gets_own_default() {
    let node = Node::start().await;
    let browser = Browser::new(&node);
    let page = browser.post("/console/purposes", DENY_IN_EU).await;
    page.assert_contains(r#"value="parent" checked"#);
    let form = browser.get("/console/purposes?name=marketing.email").await.body;
    let inherited = "From the parent: allowed, denied in EU.";
    assert_contains(&form, &[r#"value="parent" checked"#, r#""denied_in" value="""#, inherited]);

    let form = "name=marketing.email&editing=marketing.email&description=News&what=save";
    browser
        .post("/console/purposes", &format!("{form}&rule=parent"))
        .await
        .assert_contains("was saved");
    let email = purpose(&node, "marketing.email").await;
    assert!(email.follows_parent() && email.inherits(&email.regions[0]));

    browser
        .post("/console/purposes", &format!("{form}&rule=allow"))
        .await
        .assert_contains("was saved");
    let own = purpose(&node, "marketing.email").await;
    assert!(!own.follows_parent());
    assert_eq!(own.regions, email.regions);

    browser.post("/console/purposes", "name=games&rule=parent&adding=yes&what=save").await;
    assert_eq!(purpose(&node, "games").await.default_deny, Some(true));
}

#[tokio::test]
async fn removing_stricter_default_needs_approval() {
    let node = with_two_admins().await;
    let ida = Browser::signed_in(&node, "ida").await;
    let form = "name=marketing.sms&editing=marketing.sms&reason=Simpler";
    for (rest, expected) in [
        ("rule=deny&what=save", "was saved"),
        ("rule=parent&what=save", "Nothing has changed yet"),
        ("rule=parent&what=propose", "Approval requested"),
    ] {
        ida.post("/console/purposes", &format!("{form}&{rest}")).await.assert_contains(expected);
    }
    ida.post("/console/purposes", DENY_IN_EU).await.assert_contains("was saved");
    let pending = approve(&node).await;
    let (_, effect) = pending.split_once("would be ").unwrap();
    assert_contains(effect, &["denied in EU", "Currently they are denied"]);
    let form = ida.get("/console/purposes?name=marketing.sms").await;
    form.assert_contains(r#"value="parent" checked"#);
}

#[tokio::test]
async fn stored_region_decides_and_follows_new_address() {
    let clerk = [Permission::Check, Permission::OptOut, Permission::Audit];
    let principals = [("ida", &Permission::ALL[..]), ("clerk", &clerk[..])];
    let principals = principals.map(|(name, all)| (name.to_owned(), vec![grant(all, None, None)]));
    let node = with_principals(principals).await;
    let ida = Browser::signed_in(&node, "ida").await;
    let clerk = Browser::signed_in(&node, "clerk").await;
    ida.post("/console/purposes", DENY_IN_EU).await.assert_contains("was saved");
    let page = ida.post("/console/person", "who=ada@example.com").await.body;
    assert_contains(row(&page, "marketing.email"), &["Depends on region"]);

    let (path, form) = ("/console/person/region", "who=ada@example.com&region=us");
    clerk.post(path, form).await.assert_status(403);
    ida.post(path, "who=ada@example.com&region=<b>").await.assert_status(400);
    let page = ida.post(path, form).await.body;
    assert_contains(&page, &["<dt>Region</dt><dd>US</dd>"]);
    assert_contains(row(&page, "marketing.email"), &[">Yes<"]);

    for (browser, new, expected) in
        [(&ida, "a", "<dt>Region</dt><dd>US</dd>"), (&clerk, "b", "region was not copied")]
    {
        let form = format!("who=ada@example.com&new={new}@example.com&confirmed=yes");
        let page = browser.post("/console/person/address", &form).await.body;
        assert_contains(&page, &["is now linked", expected]);
    }
}

#[tokio::test]
async fn group_changes_only_on_its_own_page() {
    let node = with_two_admins().await;
    let ida = Browser::signed_in(&node, "ida").await;
    let member = "who=ada@example.com&group_type=workspace&group=<w1>";
    ida.post("/console/person", member).await.assert_contains("no such group type");
    let settings = "name=default&group_types=workspace&reason=Teams";
    for (what, expected) in [("save", "Nothing has changed yet"), ("propose", "Approval requested")]
    {
        let page = ida.post("/console/namespaces", &format!("{settings}&what={what}")).await;
        page.assert_contains(expected);
    }
    approve(&node).await;
    let unchanged = ida.post("/console/namespaces", &format!("{settings}&what=save")).await;
    unchanged.assert_contains("Settings saved");

    let question = ida.post("/console/person", "who=71&group_type=workspace&group=w2").await;
    question.assert_contains(r#"<input type="hidden" name="group" value="w2">"#);

    let group = "who=<w1>&type=workspace";
    let page = ida.post("/console/person/opt-out", &format!("{member}&purpose=sale")).await.body;
    assert_contains(&page, &["applies only to the person", "&lt;w1&gt;"]);
    let opt_out = format!("{group}&purpose=ai_training");
    let page = ida.post("/console/person/opt-out", &opt_out).await.body;
    assert_contains(row(&page, "sale"), &[">Yes<"]);
    assert!(page.contains("This is a group") && !page.contains("Set the region"));
    let vetoed = ida.post("/console/person", member).await.body;
    let vetoed = row(&vetoed, "ai_training");
    assert!(vetoed.contains("group") && !vetoed.contains("<button"), "{vetoed}");

    let [last, now] = ["last_revision", "shown_at"].map(|name| {
        let (_, rest) = page.split_once(&format!(r#"name="{name}" value=""#)).unwrap();
        format!("{name}={}", rest.split_once('"').unwrap().0)
    });
    let opt_in = format!("{opt_out}&statement=Admin&{last}&{now}");
    ida.post("/console/person/opt-in", &opt_in).await.assert_contains("Opted in to");
    let page = ida.post("/console/person", member).await.body;
    assert!(!row(&page, "ai_training").contains("opted out"), "{page}");
}
