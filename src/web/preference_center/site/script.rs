//! Assembles `refrain.js` from its modules and the texts of the pages file.

use std::{collections::BTreeMap, io::Write as _};

use axum::{
    extract::State,
    http::{HeaderMap, header},
    response::{IntoResponse as _, Response},
};
use bytes::Bytes;
use flate2::{Compression, write::GzEncoder};
use refrain_config::pages::Pages;
use serde_json::json;

use crate::WebState;

/// The modules, each after those that it needs while it loads.
const MODULES: [&str; 11] = [
    include_str!("../script/settings.js"),
    include_str!("../script/rules.js"),
    include_str!("../script/cookie.js"),
    include_str!("../script/source.js"),
    include_str!("../script/uploads.js"),
    include_str!("../script/decisions.js"),
    include_str!("../script/tags.js"),
    include_str!("../script/vendors.js"),
    include_str!("../script/choices.js"),
    include_str!("../script/controls.js"),
    include_str!("../script/main.js"),
];

/// The script's name for each text, and its key in the pages file.
const TEXTS: [(&str, &str); 4] = [
    ("button", "site_button"),
    ("signal", "site_signal"),
    ("opted-out", "site_opted_out"),
    ("unsaved", "site_unsaved"),
];

pub struct Script {
    text: Bytes,
    gzip: Option<Bytes>,
}

impl Script {
    fn new(pages: &Pages) -> Self {
        let translate =
            |language| BTreeMap::from(TEXTS.map(|(name, key)| (name, pages.text(language, key))));
        let languages = pages.languages().into_iter();
        let texts = languages.map(|language| (language, translate(language)));
        let texts = texts.chain([("*", translate(pages.language_for("")))]);
        let text = format!(
            "// Refrain, Apache-2.0\n(()=>{{\"use strict\";const TEXTS={};\n{}}})();\n",
            json!(texts.collect::<BTreeMap<_, _>>()),
            MODULES.map(minify).concat()
        );
        let mut encoder = GzEncoder::new(Vec::new(), Compression::best());
        let gzip = (encoder.write_all(text.as_bytes())).and_then(|()| encoder.finish());
        Self {
            text: text.into(),
            gzip: gzip.ok().map(Bytes::from),
        }
    }
}

/// Removes a module's imports, `export` keywords, comments and indentation. This relies on the
/// formatter's layout, and on the absence of `/**` and line breaks in string literals.
fn minify(module: &str) -> String {
    let mut parts = module.split("/**");
    let mut code = parts.next().unwrap_or_default().to_owned();
    code.extend(parts.filter_map(|part| Some(part.split_once("*/")?.1)));
    let (mut minified, mut is_import) = (String::new(), false);
    for line in code.lines().map(str::trim) {
        is_import |= line.starts_with("import ");
        if !is_import && !line.is_empty() && !line.starts_with("//") {
            minified += line.strip_prefix("export ").unwrap_or(line);
            if !line.ends_with([';', ',', '{', '(', '[']) {
                minified.push('\n');
            }
        }
        is_import &= !line.ends_with(';');
    }
    minified
}

pub async fn serve(State(web): State<WebState>, request: HeaderMap) -> Response {
    let script = (web.shared.script).get_or_init(|| Script::new(&web.parts().pages));
    let headers = [
        (header::CONTENT_TYPE, "text/javascript; charset=utf-8"),
        (header::CACHE_CONTROL, "public, max-age=3600"),
        (header::ACCESS_CONTROL_ALLOW_ORIGIN, "*"),
        (header::VARY, "accept-encoding"),
    ];
    let encodings = request.get(header::ACCEPT_ENCODING);
    let encodings = encodings.and_then(|value| value.to_str().ok());
    let accepts_gzip = (encodings.unwrap_or_default().split(',')).any(|name| name.trim() == "gzip");
    match script.gzip.clone().filter(|_| accepts_gzip) {
        Some(gzip) => (headers, [(header::CONTENT_ENCODING, "gzip")], gzip).into_response(),
        None => (headers, script.text.clone()).into_response(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn script_is_under_8_kb_compressed() {
        let size = Script::new(&Pages::default()).gzip.unwrap().len();
        assert!(size < 8_000, "{size} bytes");
    }
}
