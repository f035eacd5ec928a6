//! Email and SMS providers. Each module translates one provider's webhooks and API.

pub mod api;
mod array_reader;
pub mod aws;
pub mod event;
pub mod generic;
pub mod interface;
pub mod listing;
pub mod mailchimp;
pub mod mailgun;
pub mod postmark;
pub mod rate_limit;
pub mod sendgrid;
pub mod ses;
mod sigv4;
mod sms;
pub mod twilio;
#[cfg(test)]
mod vectors;
pub mod webhook;
