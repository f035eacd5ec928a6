//! List uploads, and the streamed page that reports progress while a list is processed.
//!
//! All work that depends on the size of the file runs in [`Upload::blocking`], including rendering.
//! The runtime thread only receives the body and submits batches of bounded size.

use std::{
    fmt::Display,
    future::pending,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use axum::{extract::Request, response::Response};
use futures::{FutureExt as _, stream};
use maud::{Markup, html};
use refrain_api::{
    Call, convert,
    middleware::access::CallPolicy,
    status::{Failure, Transport},
};
use refrain_auth::{Permission, Requirements};
use refrain_authority::Unavailable;
use refrain_base::limits;
use refrain_domain::{Namespace, Region, TypeRules};
use refrain_formats::labels::pluralize;
use refrain_lists::{Cancellation, Input, Mapping, TableError, Zone};
use tokio::{
    select,
    sync::mpsc,
    task::{spawn_blocking, yield_now},
    time::{Instant, sleep, timeout},
};

use super::{NAV_ITEM, question, slots::Slot};
use crate::{
    console::{
        components::{Notice, error_notice, with_code_spans},
        visitor::Visitor,
    },
    fields::{Fields, UploadedFile},
    sanitize,
};

/// Maximum size of the form's fields, which include the typed mapping and the answered one.
const FIELD_BYTES_MAX: usize = 2 * limits::MAX_MAPPING_BYTES + limits::MAX_FORM_BYTES;

/// Maximum number of identifiers in a batch, which the runtime thread tokenizes without yielding.
pub const BATCH_IDENTIFIERS: usize = 1_000;

/// Time for which an import may still begin to write after the browser has disconnected.
const IMPORT_GRACE: Duration = Duration::from_secs(5);

/// The column types that the upload form offers, as (type, input label) pairs.
pub const COLUMNS: [(&str, &str); 4] = [
    ("email", "Email column"),
    ("phone", "Phone number column"),
    ("account", "Account ID column"),
    ("ignore", "Column to ignore"),
];

pub struct Upload {
    pub visitor: Visitor,
    pub call: Call,
    pub namespace: Namespace,
    pub form: Arc<Form>,
    page: mpsc::Sender<Vec<u8>>,
    /// The remaining time for [`Self::blocking`].
    time_left: Duration,
}

/// The submitted form, which the request shares with its work on other threads.
pub struct Form {
    pub fields: Fields,
    pub file: UploadedFile,
    /// The namespace's phone country, read once so that it is the same for every row.
    phone_country: Option<Region>,
    pub types: TypeRules,
    cancellation: Cancellation,
    is_writing: AtomicBool,
    /// Held until the last thread has released the file.
    _slot: Slot,
}

/// An error that aborted processing, rendered as HTML.
pub struct UploadError(pub Markup);

impl<F: Into<Failure>> From<F> for UploadError {
    fn from(failure: F) -> Self {
        Self(error_notice(&failure.into()))
    }
}

pub fn invalid_file(reason: impl Display) -> UploadError {
    UploadError(html! {
        div.notice.bad role="alert" {
            p {
                "Cannot process the file: "
                (with_code_spans(&without_flags(&reason.to_string()))) "."
            }
        }
    })
}

pub fn unfinished_import() -> Markup {
    html! { p { "The import did not finish. Rows that were already imported are saved, and it is \
    safe to import the same file again." } }
}

/// Rewrites an error message so that it refers to the form's options instead of CLI flags.
pub fn without_flags(message: &str) -> String {
    let message = message.replace("with --column email=NAME", "under Options");
    message
        .replace("with --region", "under Options")
        .replace("with --time-column", "under Options")
        .replace("with --only-if", "under Options")
        .replace("with --date-format", "under Options")
        .replace("--country-column", "a mapping")
        .replace("--json-path", "a mapping")
        .replace("--column", "an option")
        .replace("--region", "an option")
}

/// Reads the upload form, authorizes `permission` for its namespace and purposes, and streams the
/// output of `process` as the response. Every stage ends if the visitor's principal changes.
pub async fn handle<W>(
    visitor: Visitor,
    (policy, permission): (CallPolicy, Permission),
    request: Request,
    process: impl FnOnce(Upload) -> W,
) -> Response
where
    W: Future<Output = Result<Markup, UploadError>> + Send + 'static,
{
    let call = match visitor.call(policy) {
        Ok(call) => call,
        Err(failure) => return visitor.page(&NAV_ITEM, &Notice::None, Err(failure)),
    };
    let principals = &visitor.web.parts().principals;
    let mut revoked = Box::pin(principals.invalidated(call.caller()).fuse());
    let received = select! {
        biased;
        () = &mut revoked => Err(Transport::PrincipalChanged.into()),
        received = receive(&visitor, &call, permission, request) => received,
    };
    let (namespace, form) = match received {
        Ok(received) => received,
        Err(failure) => return visitor.page(&NAV_ITEM, &Notice::None, Err(failure)),
    };
    let (page, mut chunks) = mpsc::channel(1);
    let response =
        visitor.streaming_page(&NAV_ITEM, stream::poll_fn(move |cx| chunks.poll_recv(cx)));
    let process = process(Upload {
        visitor,
        call,
        namespace,
        form: Arc::clone(&form),
        page: page.clone(),
        time_left: limits::UPLOAD_READ_TIMEOUT,
    });
    tokio::spawn(async move {
        let result = select! {
            biased;
            () = &mut revoked => Some(form.revocation_notice()),
            () = form.abandoned(&page) => None,
            result = process => Some(result.unwrap_or_else(|error| error.0)),
        };
        form.cancellation.cancel();
        let send = async { send(&page, result?).await };
        let is_sent = select! {
            biased;
            () = revoked => false,
            outcome = timeout(limits::UPLOAD_TIMEOUT, send) => outcome == Ok(Some(())),
        };
        if !is_sent {
            tracing::info!("the browser did not receive the result of a list upload");
        }
        // Free the slot before the response ends, so that the next upload can use it.
        drop(form);
    });
    response
}

async fn receive(
    visitor: &Visitor,
    call: &Call,
    permission: Permission,
    request: Request,
) -> Result<(Namespace, Arc<Form>), Failure> {
    let slot = visitor.web.shared.uploads.acquire(visitor.name()).ok_or(Unavailable::Overloaded)?;
    let (head, body) = request.into_parts();
    let sizes = (limits::MAX_UPLOAD_BYTES, FIELD_BYTES_MAX);
    let deadline = Instant::now() + limits::UPLOAD_TIMEOUT;
    let (fields, file) = Fields::with_file(&head.headers, body, sizes, deadline).await?;
    crate::console::namespaces::check_chosen(visitor, &fields)?;
    let namespace = convert::namespace(fields.get("namespace"))?;
    let purposes = convert::purposes(&fields.all("purpose"))?;
    let requirements = Requirements::for_each(permission, &namespace, &purposes);
    let deadline = call.deadline().long_call_step();
    let settings = visitor.web.read_with_deadline(call, deadline, requirements, |state, _| {
        let country = state.namespace_settings(&namespace)?.phone_country;
        Ok((country, state.read_settings(&namespace).types))
    });
    let (phone_country, types) = settings.await?;
    let form = Form {
        fields,
        file,
        phone_country,
        types,
        cancellation: Cancellation::default(),
        is_writing: AtomicBool::new(false),
        _slot: slot,
    };
    Ok((namespace, Arc::new(form)))
}

/// Sends the result in chunks. Returns `None` if the browser disconnects or stops reading.
async fn send(page: &mpsc::Sender<Vec<u8>>, result: Markup) -> Option<()> {
    let result = spawn_blocking(|| sanitize::html(result.0)).await.ok()?;
    // The trailing `data-whole` element lets the script detect a truncated response.
    for part in ["<div>", &result, "<i data-whole></i></div>"] {
        for chunk in part.as_bytes().chunks(limits::MAX_FORM_BYTES) {
            let sent = timeout(limits::UPLOAD_IDLE_TIMEOUT, page.send(chunk.to_vec()));
            sent.await.ok()?.ok()?;
            yield_now().await;
        }
    }
    Some(())
}

impl Form {
    pub fn requests_import(&self) -> bool {
        match self.fields.get("what") {
            "" => self.fields.has("confirmed"),
            action => action == "import",
        }
    }

    /// Exempts the remaining work from the time limit and from cancellation by the browser, because
    /// a partial import would lose opt-outs.
    pub fn begin_writing(&self) {
        self.is_writing.store(true, Relaxed);
    }

    /// Completes when the browser has disconnected and the work can be discarded.
    async fn abandoned(&self, page: &mpsc::Sender<Vec<u8>>) {
        page.closed().await;
        if self.requests_import() {
            sleep(IMPORT_GRACE).await;
        }
        if self.is_writing.load(Relaxed) {
            pending::<()>().await;
        }
    }

    fn revocation_notice(&self) -> Markup {
        html! {
            (error_notice(&Transport::PrincipalChanged.into()))
            @if self.is_writing.load(Relaxed) { (unfinished_import()) }
        }
    }

    /// Returns the mapping that the form's options and answers define.
    pub fn mapping(&self) -> Result<Mapping, UploadError> {
        let fields = &self.fields;
        // Earlier answers already include the mapping that the user typed.
        let text = fields.get(if fields.has("answered") { "answered" } else { "mapping" });
        let mapping = Mapping::parse(text);
        let mut mapping =
            mapping.map_err(|error| invalid_file(format!("invalid mapping: {error}")))?;
        mapping.set_purposes(fields.all("purpose"));
        mapping.all_rows |= fields.has("all_rows");
        for name in ["country", "answer_country"] {
            let country = convert::region(&fields.get(name).trim().to_uppercase())?;
            mapping.region = country.or(mapping.region);
        }
        if fields.has("time_zone") {
            let zone = Zone::parse(fields.get("time_zone").trim());
            mapping.time_zone = Some(zone.map_err(invalid_file)?);
        }
        for (kind, _) in COLUMNS.iter().filter(|column| fields.has(column.0)) {
            mapping.set_column(fields.get(kind), kind);
        }
        question::apply_answers(fields, &mut mapping).map_err(invalid_file)?;
        Ok(mapping)
    }

    /// Opens the file from the start. If it is ambiguous, the error is a form with the question.
    ///
    /// The namespace's phone country applies if `mapping` has no region. It is not stored in the
    /// answers, because the user can select another namespace before submitting them.
    pub fn open<T>(
        &self,
        open: impl FnOnce(Input, &Mapping) -> Result<T, TableError>,
        mapping: &Mapping,
    ) -> Result<T, UploadError> {
        let input = Input::memory(self.file.bytes.clone(), limits::MAX_UNPACKED_UPLOAD_BYTES);
        let effective = Mapping {
            region: mapping.region.or(self.phone_country),
            is_region_implied: mapping.region.is_none(),
            ..mapping.clone()
        };
        open(input.with_cancellation(&self.cancellation), &effective).map_err(|error| match error {
            TableError::Ambiguous(questions) => UploadError(question::render(&questions, mapping)),
            error => invalid_file(error),
        })
    }
}

impl Upload {
    /// Runs `work` on the blocking thread pool. All calls share one time limit.
    pub async fn blocking<T: Send + 'static>(
        &mut self,
        work: impl FnOnce(&Form) -> Result<T, UploadError> + Send + 'static,
    ) -> Result<T, UploadError> {
        let (form, start) = (Arc::clone(&self.form), Instant::now());
        let task = spawn_blocking(move || work(&form));
        let joined = if self.form.is_writing.load(Relaxed) {
            task.await
        } else {
            timeout(self.time_left, task).await.map_err(|_| {
                invalid_file("reading it takes too long; split the list or use the `refrain` CLI")
            })?
        };
        self.time_left = self.time_left.saturating_sub(start.elapsed());
        joined.map_err(|_| Failure::Panicked)?
    }

    /// Sends a progress update with the number of processed rows and the total, if known.
    pub fn progress(&self, done: u64, total: Option<u64>) {
        let update = html! {
            label.progress {
                (pluralize(done, "row")) " processed"
                progress value=[total.and(Some(done))] max=[total] {}
            }
        };
        // Drop the update if the browser is slow or has disconnected.
        let _ = self.page.try_send(update.into_string().into_bytes());
    }
}
