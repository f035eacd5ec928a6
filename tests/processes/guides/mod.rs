//! Runs the shell blocks of the guides in order.

mod cli;
mod lists;
mod operations;
mod privacy;
mod rules;
mod services;
