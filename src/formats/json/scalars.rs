//! The part that all visitors which build a `serde_json::Value` have in common.

/// Implements the methods of `serde::de::Visitor` for strings, booleans, numbers and `null`.
#[macro_export]
macro_rules! visit_json_scalars {
    () => {
        fn visit_str<E>(self, text: &str) -> Result<serde_json::Value, E> {
            Ok(text.into())
        }

        fn visit_bool<E>(self, value: bool) -> Result<serde_json::Value, E> {
            Ok(value.into())
        }

        fn visit_i64<E>(self, number: i64) -> Result<serde_json::Value, E> {
            Ok(number.into())
        }

        fn visit_u64<E>(self, number: u64) -> Result<serde_json::Value, E> {
            Ok(number.into())
        }

        fn visit_f64<E>(self, number: f64) -> Result<serde_json::Value, E> {
            Ok(number.into())
        }

        fn visit_unit<E>(self) -> Result<serde_json::Value, E> {
            Ok(serde_json::Value::Null)
        }
    };
}
