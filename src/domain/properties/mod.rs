//! Properties of the domain, held for random scripts of commands.

mod against_model;
mod encodings;
mod gates;
mod model;
mod never_lost;
mod one_alone;
mod owed;
mod player;
mod renamed;
mod restored;
mod rule_values;
mod same_everywhere;
mod script;
mod values;
