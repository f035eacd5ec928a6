//! Applies the opt-outs in the cookie of `refrain.js` to a proxied request.

use refrain_base::browser_cookie::Choices;
use refrain_domain::{PurposeName, Registry};

/// Returns whether a cookie denies the purpose. Without a registry, only the names are compared.
pub fn denies(mut choices: Choices, purpose: &str, registry: Option<&Registry>) -> bool {
    let Some(registry) = registry else {
        return choices.deny(purpose);
    };
    let find = |name: &str| registry.get(&PurposeName::parse(name).ok()?);
    let Some(purpose) = find(purpose) else {
        // A name that is not registered cannot be allowed by mistake.
        return choices.0.iter().any(|entry| !entry.is_opt_in);
    };
    if purpose.essential {
        return false;
    }
    for entry in &mut choices.0 {
        if let Some(registered) = find(&entry.purpose) {
            entry.purpose = registered.name.to_string();
        }
    }
    let is_denied_through = |name: &PurposeName, other: &PurposeName| {
        let opt_ins = choices.0.iter().filter(|entry| entry.is_opt_in);
        let revoking = opt_ins.filter(|entry| {
            find(&entry.purpose).is_some_and(|step| {
                name.is_within(&step.name) && registry.related(&step.name).any(|one| one == other)
            })
        });
        let revoked_until = revoking.map(|entry| entry.time).max();
        choices.opt_outs(other.as_str()).any(|opt_out| Some(opt_out.time) >= revoked_until)
    };
    let mut parts = registry.purposes().filter(|part| part.name.is_within(&purpose.name));
    choices.deny(purpose.name.as_str())
        || parts.any(|part| {
            registry.related(&part.name).any(|other| is_denied_through(&part.name, other))
        })
}
