//! Tests of the whole crate. The examples for each rule are in `state/tests`.

mod golden;
pub mod properties;
