//! Public documents: the `OpenAPI` specification, its documentation page and the GPC support
//! resource.

use std::collections::BTreeSet;

use serde_json::{Value, json};
use test_support::http::get;

use super::super::{principals::with_principals, support::Node};

/// Returns the method and path of every documented operation, and whether the operation is public.
pub fn operations(document: &Value) -> Vec<(String, String, bool)> {
    let paths = document["paths"].as_object().expect("paths");
    let methods = paths.iter().flat_map(|(path, item)| {
        let item = item.as_object().expect("item").iter();
        item.map(move |(method, operation)| {
            let open = operation.get("security") == Some(&json!([{}]));
            (method.to_uppercase(), path.clone(), open)
        })
    });
    methods.collect()
}

#[tokio::test]
async fn openapi_describes_every_route() {
    let node = Node::start().await;
    let document = get(&node, "/openapi.json").await.json();
    assert_eq!(document["openapi"], "3.1.0");
    let described: BTreeSet<String> = operations(&document)
        .into_iter()
        .map(|(method, path, _)| format!("{method} {path}"))
        .collect();
    let expected: BTreeSet<String> = [
        "PATCH /v1/{namespace}/preferences",
        "POST /v1/{namespace}/check",
        "POST /v1/{namespace}/batch-check",
        "POST /v1/{namespace}/stamps/verify",
        "POST /v1/{namespace}/preferences:query",
        "DELETE /v1/{namespace}/subjects/{token}/permissions/{purpose}",
        "GET /v1/{namespace}/subjects/{token}/preferences",
        "GET /v1/{namespace}/subjects/{token}/events",
        "POST /v1/{namespace}/tokens",
        "POST /v1/{namespace}/signals",
        "POST /v1/{namespace}/links",
        "GET /v1/{namespace}/changes",
        "GET /admin/v1/purposes",
        "PUT /admin/v1/purposes/{name}",
        "GET /admin/v1/overrides",
        "POST /admin/v1/overrides",
        "POST /admin/v1/overrides/{id}/approve",
        "POST /admin/v1/overrides/{id}/revoke",
        "GET /admin/v1/schema-floors",
        "PUT /admin/v1/schema-floors",
        "GET /admin/v1/services",
        "GET /admin/v1/changes",
        "POST /admin/v1/changes",
        "POST /admin/v1/changes/{id}/approve",
        "POST /admin/v1/changes/{id}/withdraw",
        "GET /admin/v1/namespaces",
        "PUT /admin/v1/namespaces/{namespace}",
        "GET /.well-known/gpc.json",
        "GET /.well-known/jwks.json",
        "GET /u/{link}",
        "POST /u/{link}",
    ]
    .into_iter()
    .map(str::to_owned)
    .collect();
    let missing: Vec<_> = expected.difference(&described).collect();
    assert!(missing.is_empty(), "{missing:?}");
}

#[tokio::test]
async fn openapi_operation_ids_are_unique() {
    let node = Node::start().await;
    let document = get(&node, "/openapi.json").await.json();
    let mut seen = BTreeSet::new();
    for (method, path, _) in operations(&document) {
        let id = &document["paths"][&path][method.to_lowercase()]["operationId"];
        assert!(seen.insert(id.as_str().unwrap()), "{method} {path}: {id}");
    }
}

#[tokio::test]
async fn openapi_references_resolve() {
    let node = Node::start().await;
    let response = get(&node, "/openapi.json").await;
    let document = response.json();
    let mut references = 0;
    for reference in response.body.split("\"$ref\":\"").skip(1) {
        let reference = reference.split('"').next().expect("end");
        let pointer = reference.strip_prefix('#').expect("local");
        assert!(document.pointer(pointer).is_some(), "{reference}");
        references += 1;
    }
    assert!(references > 50, "{references}");
}

/// Asserts that a parameter or property has a schema and a description.
fn assert_described(location: &str, item: &Value, schema: &Value) {
    let description = item["description"].as_str();
    assert!(description.is_some_and(|text| !text.is_empty()), "{location}: {item}");
    let kind = schema.get("type").or(schema.get("$ref"));
    assert!(kind.is_some(), "{location}: {item}");
}

#[tokio::test]
async fn openapi_describes_every_parameter_and_property() {
    let node = Node::start().await;
    let document = get(&node, "/openapi.json").await.json();
    for (method, path, _) in operations(&document) {
        let operation = &document["paths"][&path][method.to_lowercase()];
        let parameters = operation["parameters"].as_array();
        for parameter in parameters.into_iter().flatten() {
            assert_described(&path, parameter, &parameter["schema"]);
        }
    }
    let schemas = document["components"]["schemas"].as_object();
    let mut members = 0;
    for (name, schema) in schemas.expect("schemas") {
        for member in schema["properties"].as_object().into_iter().flatten() {
            assert_described(name, member.1, member.1);
            members += 1;
        }
    }
    assert!(members > 200, "{members}");
}

#[tokio::test]
async fn docs_page_loads_no_external_resources() {
    let node = with_principals([("nothing".to_owned(), Vec::new())]).await;
    let moved = get(&node, "/docs").await;
    assert_eq!((moved.status, moved.header("location")), (308, "/docs/"));
    let page = get(&node, "/docs/").await;
    assert_eq!(page.status, 200);
    assert!(page.header("content-type").starts_with("text/html"));
    assert!(page.header("content-security-policy").contains("default-src 'none'"));
    assert!(!page.body.contains("https://") && !page.body.contains("http://"), "{}", page.body);
    let scripts =
        page.body.split("src=\"").skip(1).map(|rest| rest.split('"').next().expect("end"));
    let scripts: Vec<&str> = scripts.collect();
    assert!(!scripts.is_empty(), "{}", page.body);
    for script in scripts {
        let path = format!("/docs/{}", script.trim_start_matches("./"));
        let script = get(&node, &path).await;
        assert_eq!(script.status, 200, "{path}");
        assert!(script.header("content-type").contains("javascript"), "{path}");
    }
    let initializer = get(&node, "/docs/swagger-initializer.js").await;
    initializer.assert_contains("/openapi.json");
}

#[tokio::test]
async fn gpc_json_declares_support() {
    let pages = tempfile::NamedTempFile::new().expect("file");
    std::fs::write(&pages, "gpc_json = true").expect("pages");
    let node = Node::start_with(|config| {
        config.pages = Some(pages.path().to_owned());
        config.principals.add(crate::principals::entry("nothing", Vec::new())).expect("principal");
    })
    .await;
    let support = get(&node, "/.well-known/gpc.json").await.ok();
    assert_eq!(support["gpc"], true);
    let date = support["lastUpdate"].as_str().expect("date");
    assert!(date.len() == 10 && date.starts_with("20"), "{date}");
}

/// Only requests use the reserved values that remove a setting.
#[tokio::test]
async fn namespace_response_schema_mentions_no_reserved_values() {
    let node = Node::start().await;
    let document = get(&node, "/openapi.json").await.json();
    let properties = &document["components"]["schemas"]["Namespace"]["properties"];
    for (field, reserved) in
        [("parent", "`-`"), ("identifier_types", "`any`"), ("type_aliases", "`none`")]
    {
        let description = properties[field]["description"].as_str().expect("description");
        assert!(!description.contains(reserved), "{field}: {description}");
        assert!(properties[field]["type"].is_string(), "{field} has no type");
    }
}
