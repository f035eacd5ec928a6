//! A record of the REST calls that a test made, for coverage checks.

use std::sync::Mutex;

use serde_json::Value;

struct RecordedCall {
    method: String,
    path: String,
    status: u16,
}

#[derive(Default)]
pub struct Calls(Mutex<Vec<RecordedCall>>);

impl Calls {
    pub fn record(&self, method: &str, path: &str, status: u16) {
        self.0.lock().unwrap().push(RecordedCall {
            method: method.to_owned(),
            path: path.split('?').next().unwrap().to_owned(),
            status,
        });
    }

    /// Returns the operations in the `OpenAPI` `document` for which no recorded status satisfies
    /// `accepts`.
    pub fn missing(&self, document: &Value, accepts: impl Fn(&Value, u16) -> bool) -> Vec<String> {
        let created = self.0.lock().unwrap();
        let mut missing = Vec::new();
        for (path, item) in document["paths"].as_object().unwrap() {
            for (method, operation) in item.as_object().unwrap() {
                let called = created.iter().any(|call| {
                    call.method.eq_ignore_ascii_case(method)
                        && matches_template(path, &call.path)
                        && accepts(operation, call.status)
                });
                if !called {
                    missing.push(format!("{} {path}", method.to_uppercase()));
                }
            }
        }
        missing
    }
}

/// Returns whether `path` matches a template such as `/v1/{namespace}/check`.
fn matches_template(template: &str, path: &str) -> bool {
    // The `{path}` parameter of a tile can contain slashes.
    if let Some(before) = template.strip_suffix("{path}") {
        return path.starts_with(before);
    }
    let (expected, given) = (template.split('/'), path.split('/'));
    expected.clone().count() == given.clone().count()
        && expected
            .zip(given)
            .all(|(expected, given)| expected.starts_with('{') || expected == given)
}
