//! Email and SMS providers. Each module translates one provider's webhooks and API.

pub mod api;
pub mod event;
pub mod generic;
pub mod interface;
pub mod mailchimp;
pub mod mailgun;
pub mod postmark;
pub mod sendgrid;
pub mod ses;
mod sigv4;
mod sms;
pub mod twilio;
#[cfg(test)]
mod vectors;
pub mod webhook;
