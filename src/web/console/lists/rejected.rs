//! Rejected rows of an uploaded list. The first few are shown on the page, and the full set is
//! offered as a download that can be corrected and uploaded again.

use maud::{Markup, html};
use refrain_base::limits;
use refrain_formats::labels::{group_digits, pluralize};
use refrain_lists::RejectedRow;

use super::upload::without_flags;
use crate::{
    console::components::{capitalize, table, with_code_spans},
    download::download,
};

const PREVIEW_ROWS: usize = 10;

pub struct RejectedRows {
    count: u64,
    preview: Vec<RejectedRow>,
    name: String,
    file: Vec<u8>,
    /// Number of rows omitted from the download because it reached its size limit.
    omitted: u64,
}

impl RejectedRows {
    /// Creates an empty report, whose download is called `name` and starts with `header`.
    pub fn new(name: String, header: Vec<u8>) -> Self {
        Self { count: 0, preview: Vec::new(), name, file: header, omitted: 0 }
    }

    /// Adds a row. `format` returns its line in the download, given the reason.
    pub fn add(&mut self, rejected: RejectedRow, format: impl FnOnce(&str) -> Vec<u8>) {
        self.count += 1;
        if self.file.len() < limits::MAX_UPLOAD_BYTES {
            self.file.extend(format(&without_flags(&rejected.message)));
        } else {
            self.omitted += 1;
        }
        if self.preview.len() < PREVIEW_ROWS {
            self.preview.push(rejected);
        }
    }

    /// Renders the report. `consequence` completes the sentence "N rows could not be processed;
    /// ...", for example with "no opt-outs are recorded for them".
    pub fn show(&self, consequence: &str) -> Markup {
        let rows = self.preview.iter().map(|row| {
            vec![
                html! { (group_digits(row.line)) },
                with_code_spans(&capitalize(&without_flags(&row.message))),
            ]
        });
        html! {
            @if self.count > 0 {
                div.notice.bad { p {
                    (pluralize(self.count, "row")) " could not be processed; " (consequence) ". "
                    (download(&self.name, &self.file, "Download rejected rows"))
                    @if self.omitted > 0 { " (omits the last " (group_digits(self.omitted)) ")" }
                } }
                (table("First rejected rows", &["Line", "Problem"], rows))
            }
        }
    }
}
