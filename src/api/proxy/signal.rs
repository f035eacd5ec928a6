//! Applies the `Sec-GPC` header to a request, without recording it.

use refrain_base::browser_cookie::{Choices, Entry};
use refrain_domain::{PurposeName, Registry};

use super::cookie;

/// Returns whether a signal for the purpose `covered` denies `purpose`. An opt-in prevails only if
/// the cookie shows that the browser sent the signal earlier.
pub fn denies(covered: &str, cookies: &[Choices], purpose: &str, registry: &Registry) -> bool {
    let is_covered = |name: &str| {
        let registered = PurposeName::parse(name).ok().and_then(|name| registry.get(&name));
        registered.map_or(name, |found| found.name.as_str()) == covered
    };
    let entries = || cookies.iter().flat_map(|choices| &choices.0);
    let stored = entries().filter(|entry| entry.is_signal && is_covered(&entry.purpose));
    let time = stored.map(|entry| entry.time).max().unwrap_or(u64::MAX);
    let signal = Entry { purpose: covered.to_owned(), is_opt_in: false, is_signal: true, time };
    let later = entries().filter(|entry| entry.is_opt_in && entry.time > time);
    let choices = Choices(later.cloned().chain([signal]).collect());
    cookie::denies(choices, purpose, Some(registry))
}
