//! Bounds on the time and size of a site audit.

use std::time::Duration;

/// Maximum number of pages in a site audit.
pub const MAX_PAGES: usize = 100;

/// Maximum number of requests that a site audit records for one page.
pub const MAX_REQUESTS: usize = 5_000;

/// Maximum number of bytes that one page may download during a site audit.
pub const MAX_PAGE_BYTES: u64 = 256 * 1024 * 1024;

/// Maximum size of a HAR file.
pub const MAX_HAR_BYTES: u64 = 512 * 1024 * 1024;

/// Maximum size of a site audit's configuration file or inventory.
pub const MAX_FILE_BYTES: u64 = 1024 * 1024;

/// Maximum size of a message from the browser.
pub const MAX_MESSAGE_BYTES: usize = 64 * 1024 * 1024;

/// Maximum number of bytes that are kept of a URL.
pub const MAX_URL_BYTES: usize = 8 * 1024;

/// Maximum size of an encoded screenshot.
pub const MAX_SCREENSHOT_BYTES: usize = 256 * 1024;

/// The time that a site has to stop its trackers after the last step.
pub const GRACE: Duration = Duration::from_secs(2);

/// The time that the browser has to start, or to answer a command.
pub const BROWSER_TIMEOUT: Duration = Duration::from_secs(30);

/// The time that one frame has to answer, so that a busy frame does not hold up the others.
pub const FRAME_TIMEOUT: Duration = Duration::from_secs(3);
