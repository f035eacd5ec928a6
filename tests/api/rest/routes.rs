//! The permissions required by each non-public route.

use refrain::node::auth::Permission;

/// Routes grouped by the permissions that authorize them; any one of the listed permissions is
/// enough. The authorization tests fail if a route is missing from this table.
pub const ROUTES: [(&[Permission], &[&str]); 12] = [
    (&[Permission::Import], &["GET /v1/{namespace}/imports"]),
    (&[Permission::Report], &["POST /v1/{namespace}/processing"]),
    (
        &[Permission::Check],
        &[
            "POST /v1/{namespace}/check",
            "POST /v1/{namespace}/batch-check",
            "POST /v1/{namespace}/stamps/verify",
            "POST /v1/{namespace}/preferences:query",
            "GET /v1/{namespace}/subjects/{token}/preferences",
            "POST /v1/{namespace}/explain",
            "POST /v1/{namespace}/tokens",
            "GET /admin/v1/purposes",
            "GET /admin/v1/namespaces",
            "GET /admin/v1/schema-floors",
        ],
    ),
    (
        &[Permission::OptOut, Permission::OptIn],
        &["PATCH /v1/{namespace}/preferences", "POST /v1/{namespace}/batch-write"],
    ),
    (
        &[Permission::OptOut],
        &[
            "DELETE /v1/{namespace}/subjects/{token}/permissions/{purpose}",
            "POST /v1/{namespace}/signals",
            "POST /v1/{namespace}/links",
            "POST /v1/{namespace}/page-links",
            "POST /v1/{namespace}/identifiers:link",
        ],
    ),
    (&[Permission::Watch], &["GET /v1/{namespace}/changes"]),
    (&[Permission::Erase], &["POST /v1/{namespace}/evidence:erase"]),
    (&[Permission::ErasePerson], &["POST /v1/{namespace}/people:erase"]),
    (&[Permission::Evidence], &["POST /v1/{namespace}/evidence:read"]),
    (
        &[Permission::Audit],
        &[
            "GET /v1/{namespace}/subjects/{token}/events",
            "GET /admin/v1/services",
            "GET /admin/v1/violations",
            "POST /v1/{namespace}/processing:query",
            "GET /admin/v1/scores",
            "GET /admin/v1/statistics",
            "GET /admin/v1/anomalies",
            "GET /admin/v1/anomaly-settings",
            "GET /v1/{namespace}/receipts/{revision}",
            "GET /admin/v1/receipts/{revision}",
            "GET /tile/{path}",
        ],
    ),
    (
        &[Permission::Registry],
        &[
            "PUT /admin/v1/purposes/{name}",
            "POST /admin/v1/purposes/{name}/rename",
            "DELETE /admin/v1/purposes/{name}",
            "PUT /admin/v1/namespaces/{namespace}",
            "DELETE /admin/v1/namespaces/{namespace}",
            "PUT /admin/v1/schema-floors",
            "PUT /admin/v1/anomaly-settings",
            "GET /admin/v1/changes",
            "POST /admin/v1/changes",
            "POST /admin/v1/changes/{id}/approve",
            "POST /admin/v1/changes/{id}/withdraw",
        ],
    ),
    (
        &[Permission::Override],
        &[
            "GET /admin/v1/overrides",
            "POST /admin/v1/overrides",
            "POST /admin/v1/overrides/{id}/approve",
            "POST /admin/v1/overrides/{id}/revoke",
        ],
    ),
];
