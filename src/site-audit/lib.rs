//! Tests whether a website stops its trackers for visitors who opt out.
//!
//! A [`Plan`] lists the pages and scenarios. [`Browser`] or [`read_har`] records one [`Run`] per
//! scenario, and [`evaluate`] compares the runs with an [`Inventory`] to produce a [`Report`].

mod browser;
mod capture;
mod consent_mode;
mod evaluate;
mod har;
mod inventory;
mod known;
mod limits;
mod payload;
mod plan;
mod purposes;
mod redact;
mod report;
mod scenario;
mod site;

pub use self::{
    browser::{Browser, Timing},
    capture::Run,
    evaluate::evaluate,
    har::read_har,
    inventory::Inventory,
    plan::Plan,
    report::{Method, Report},
    scenario::Scenario,
};
