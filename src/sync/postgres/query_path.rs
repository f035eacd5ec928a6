//! Describes how queries find the decisions of a row, for the setup script and the status.

pub const BITMAP: &str = "query path: row bitmap. A full count takes up to about 5 times as long \
    as on the plain table";

pub const JOINS: &str = "query path: joins in the view, lookups under the policy. A full count \
    takes about 35 and 200 times as long as on the plain table; scan through the view, with a \
    role that is not restricted";

pub const LOOKUPS: &str = "query path: lookups. A full count takes about 200 times as long as on \
    the plain table; for a faster view, apply the output of `refrain sync sql` with `readers` set \
    and no write privileges on the view";

const BITMAP_PENDING: &str = "query path: lookups, until a run writes the row bitmap. A full count \
    takes about 200 times as long as on the plain table; if this persists, apply the output of \
    `refrain sync sql`";

/// Returns the description of a path that the audit has found.
pub fn describe(path: &str) -> &'static str {
    match path {
        "bitmap" => BITMAP,
        "bitmap_pending" => BITMAP_PENDING,
        "joins" => JOINS,
        _ => LOOKUPS,
    }
}
