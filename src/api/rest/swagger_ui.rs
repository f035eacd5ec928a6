//! The static files of Swagger UI, unpacked from its release archive on first use.

use std::{
    collections::HashMap,
    io::{Cursor, Read as _},
    sync::LazyLock,
};

use bytes::Bytes;
use utoipa_swagger_ui_vendored::SWAGGER_UI_VENDORED;
use zip::{ZipArchive, result::ZipError};

/// The files that `index.html` loads from the archive, with their content types.
const FILES: [(&str, &str); 7] = [
    ("favicon-16x16.png", "image/png"),
    ("favicon-32x32.png", "image/png"),
    ("index.css", "text/css"),
    ("index.html", "text/html"),
    ("swagger-ui-bundle.js", "text/javascript"),
    ("swagger-ui-standalone-preset.js", "text/javascript"),
    ("swagger-ui.css", "text/css"),
];

/// Replaces the archive's initializer, which loads a demo API.
const INITIALIZER: &str = r##"window.onload = function () {
  window.ui = SwaggerUIBundle({
    url: "/openapi.json",
    dom_id: "#swagger-ui",
    deepLinking: true,
    layout: "StandaloneLayout",
    presets: [SwaggerUIBundle.presets.apis, SwaggerUIStandalonePreset],
    plugins: [SwaggerUIBundle.plugins.DownloadUrl],
  });
};
"##;

/// A file's content type and contents.
type File = (&'static str, Bytes);

/// Returns the named file, or `None` if it does not exist.
pub(super) fn file(name: &str) -> Result<Option<File>, &'static ZipError> {
    static UNPACKED: LazyLock<Result<HashMap<&str, File>, ZipError>> = LazyLock::new(unpack);
    Ok(UNPACKED.as_ref()?.get(name).cloned())
}

fn unpack() -> Result<HashMap<&'static str, File>, ZipError> {
    let mut archive = ZipArchive::new(Cursor::new(SWAGGER_UI_VENDORED))?;
    // The first entry is the top-level directory, which is named after the version.
    let root = archive.by_index(0)?.name()?.into_owned();
    let initializer = ("text/javascript", Bytes::from(INITIALIZER));
    let mut files = HashMap::from([("swagger-initializer.js", initializer)]);
    for (name, content_type) in FILES {
        let mut bytes = Vec::new();
        archive.by_name(&format!("{root}dist/{name}"))?.read_to_end(&mut bytes)?;
        files.insert(name, (content_type, bytes.into()));
    }
    Ok(files)
}
