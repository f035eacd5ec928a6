//! A list that has arrived, and the page that grows while it is worked on.

use std::{fmt::Display, io::Cursor, sync::Arc};

use axum::{extract::Request, response::Response};
use bytes::Bytes;
use futures::stream;
use maud::{Markup, html};
use refrain_api::{Call, convert, middleware::access::Row, status::Failure};
use refrain_authority::Unavailable;
use refrain_base::limits;
use refrain_formats::words::counted;
use refrain_table::Asked;
use tokio::{
    sync::mpsc,
    task::spawn_blocking,
    time::{Instant, timeout},
};

use super::PLACE;
use crate::{
    console::{
        frame::{Notice, failed, prose},
        visitor::Visitor,
    },
    fields::{Fields, File},
};

/// What a column can be said to hold, and the label of the field for its name.
pub const COLUMNS: [(&str, &str); 4] = [
    ("email", "Column with e-mail addresses"),
    ("phone", "Column with telephone numbers"),
    ("account", "Column with accounts"),
    ("ignore", "Column to ignore"),
];

pub struct Upload {
    pub visitor: Visitor,
    pub call: Call,
    pub fields: Fields,
    pub file: File,
    page: mpsc::Sender<Vec<u8>>,
}

/// Why the work ended early, as the page says it.
pub struct Stopped(pub Markup);

impl<F: Into<Failure>> From<F> for Stopped {
    fn from(failure: F) -> Self {
        Self(failed(&failure.into()))
    }
}

pub fn unusable(why: impl Display) -> Stopped {
    Stopped(
        html! { div.notice.bad role="alert" { p { "The file can't be used: " (prose(&without_flags(&why.to_string()))) "." } } },
    )
}

/// A message about a table, with the form's options in place of the program's flags.
pub fn without_flags(message: &str) -> String {
    let message = message.replace("with --column email=NAME", "under Options");
    message
        .replace("--column", "an option")
        .replace("--region", "an option")
}

/// Reads the form, and answers with what `work` makes of it. That goes on if the browser leaves: half an import would lose opt-outs.
pub async fn take<W>(
    visitor: Visitor,
    row: Row,
    request: Request,
    work: impl FnOnce(Upload) -> W,
) -> Response
where
    W: Future<Output = Result<Markup, Stopped>> + Send + 'static,
{
    let (head, body) = request.into_parts();
    let arrived = async {
        let call = visitor.call(row)?;
        let place = Arc::clone(&visitor.web.shared.uploads).try_acquire_owned();
        let place = place.map_err(|_| Unavailable::Overloaded)?;
        let until = Instant::now() + limits::UPLOAD_TIMEOUT;
        let form = Fields::with_file(&head.headers, body, limits::UPLOAD_BYTES, until).await?;
        Ok::<_, Failure>((call, place, form))
    };
    let (call, place, (fields, file)) = match arrived.await {
        Ok(arrived) => arrived,
        Err(failure) => return visitor.page(&PLACE, &Notice::None, Err(failure)),
    };
    let (page, mut pieces) = mpsc::channel(1);
    let answer = visitor.growing(&PLACE, stream::poll_fn(move |it| pieces.poll_recv(it)));
    let work = work(Upload {
        visitor,
        call,
        fields,
        file,
        page: page.clone(),
    });
    tokio::spawn(async move {
        let (Ok(result) | Err(Stopped(result))) = work.await;
        let send = async {
            // The mark at the end tells the script that nothing is missing.
            let whole = ["<div>", &result.0, "<i data-whole></i></div>"];
            for part in whole {
                for piece in part.as_bytes().chunks(limits::FORM_BYTES) {
                    page.send(piece.to_vec()).await.ok()?;
                }
            }
            Some(())
        };
        if timeout(limits::UPLOAD_TIMEOUT, send).await != Ok(Some(())) {
            tracing::info!("a browser left before it had the result of a list");
        }
        drop(place);
    });
    answer
}

impl Upload {
    /// Opens the file from its beginning, as the form says.
    pub async fn open<T: Send + 'static>(
        &self,
        open: fn(Cursor<Bytes>, Asked) -> Result<T, String>,
    ) -> Result<T, Stopped> {
        let fields = &self.fields;
        let named = COLUMNS.iter().filter(|it| fields.has(it.0));
        let asked = Asked {
            purposes: fields.all("purpose"),
            columns: named
                .map(|it| (it.0.to_owned(), fields.get(it.0).to_owned()))
                .collect(),
            time_column: None,
            all_rows: fields.has("all_rows"),
            country: convert::region(&fields.get("country").to_uppercase())?,
            memory: Some(limits::UNPACKED_BYTES),
        };
        convert::purposes(&asked.purposes)?;
        let bytes = Cursor::new(self.file.bytes.clone());
        aside(move || open(bytes, asked)).await
    }

    /// Shows how many rows are done, of all if that is known.
    pub fn progress(&self, done: u64, all: Option<u64>) {
        let shown = html! { label.progress { (counted(done, "row")) " so far" progress value=[all.and(Some(done))] max=[all] {} } };
        // A browser that is slow or gone misses a step.
        let _ = self.page.try_send(shown.into_string().into_bytes());
    }

    pub fn is_left(&self) -> bool {
        self.page.is_closed()
    }
}

/// Reads in a thread that serves no calls.
pub async fn aside<T, E>(read: impl FnOnce() -> Result<T, E> + Send + 'static) -> Result<T, Stopped>
where
    T: Send + 'static,
    E: Display + Send + 'static,
{
    let read = spawn_blocking(read).await.map_err(|_| Failure::Panicked)?;
    read.map_err(unusable)
}
