//! Files inside a page: no node has to keep them, or to be asked again.

use base64::{Engine as _, engine::general_purpose::STANDARD};
use maud::{Markup, html};

/// A link that saves these bytes under a name.
pub fn download(name: &str, bytes: &[u8], text: &str) -> Markup {
    html! {
        a download=(name) href={ "data:application/octet-stream;base64," (STANDARD.encode(bytes)) } { (text) }
    }
}
