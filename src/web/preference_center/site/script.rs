//! Assembles `refrain.js` from its bundle and the texts of the pages file.

use std::{
    collections::BTreeMap,
    io::Write as _,
    sync::{Arc, Mutex},
};

use axum::{
    extract::State,
    http::{HeaderMap, header},
    response::{IntoResponse as _, Response},
};
use bytes::Bytes;
use flate2::{Compression, write::GzEncoder};
use refrain_base::ignore_poison;
use refrain_config::pages::Pages;
use serde_json::{Value, json};

use crate::WebState;

/// The modules in `script`, as bundled by `script/build`.
const BUNDLE: &str = include_str!("../refrain.min.js");

/// The script's name for each text, and its key in the pages file.
const TEXTS: [(&str, &str); 7] = [
    ("button", "site_button"),
    ("opt-out", "form_button"),
    ("signal", "site_signal"),
    ("opted-out", "site_opted_out"),
    ("partial", "site_partial"),
    ("pending", "site_pending"),
    ("unsaved", "site_unsaved"),
];

fn texts(pages: &Pages, language: &str) -> Value {
    let texts = TEXTS.map(|(name, key)| (name, pages.text(language, key)));
    json!(BTreeMap::from(texts))
}

/// Returns the texts by language. They are sent with the rules, so that the script's size does not
/// depend on the number of languages.
pub fn translations(pages: &Pages) -> Value {
    let languages = pages.languages().into_iter();
    let by_language = languages.map(|language| (language, texts(pages, language)));
    by_language.collect()
}

/// The script, and the version of the pages file from which it was assembled.
#[derive(Default)]
pub struct ScriptCache(Mutex<Option<(Arc<Pages>, Script)>>);

impl ScriptCache {
    fn get(&self, pages: &Arc<Pages>) -> Script {
        let mut cached = ignore_poison(self.0.lock());
        cached.take_if(|(source, _)| !Arc::ptr_eq(source, pages));
        let (_, script) = cached.get_or_insert_with(|| (Arc::clone(pages), Script::new(pages)));
        script.clone()
    }
}

#[derive(Clone)]
struct Script {
    text: Bytes,
    gzip: Option<Bytes>,
}

impl Script {
    fn new(pages: &Pages) -> Self {
        let text = format!(
            "// Refrain, Apache-2.0\n(()=>{{\"use strict\";const TEXTS={};\n{}}})();\n",
            texts(pages, pages.language_for("")),
            BUNDLE
        );
        let mut encoder = GzEncoder::new(Vec::new(), Compression::best());
        let gzip = encoder.write_all(text.as_bytes()).and_then(|()| encoder.finish());
        Self { text: text.into(), gzip: gzip.ok().map(Bytes::from) }
    }
}

pub async fn serve(State(web): State<WebState>, request: HeaderMap) -> Response {
    let script = web.shared.script.get(&web.parts().pages.current());
    let headers = [
        (header::CONTENT_TYPE, "text/javascript; charset=utf-8"),
        (header::CACHE_CONTROL, "public, max-age=3600, stale-while-revalidate=604800"),
        (header::ACCESS_CONTROL_ALLOW_ORIGIN, "*"),
        (header::VARY, "accept-encoding"),
    ];
    let encodings = request.get(header::ACCEPT_ENCODING).and_then(|value| value.to_str().ok());
    let accepts_gzip = encodings.unwrap_or_default().split(',').any(|name| name.trim() == "gzip");
    match script.gzip.filter(|_| accepts_gzip) {
        Some(gzip) => (headers, [(header::CONTENT_ENCODING, "gzip")], gzip).into_response(),
        None => (headers, script.text).into_response(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn script_is_under_10_kb_compressed() {
        let size = Script::new(&Pages::default()).gzip.unwrap().len();
        assert!(size < 10_000, "{size} bytes");
    }
}
