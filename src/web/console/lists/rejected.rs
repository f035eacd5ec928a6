//! Rejected rows of an uploaded list. The first few are shown on the page, and the full set is
//! offered as a CSV download.

use maud::{Markup, html};
use refrain_base::limits;
use refrain_formats::labels::{group_digits, pluralize};
use refrain_lists::{RejectedRow, csv_line};

use super::upload::without_flags;
use crate::{
    console::components::{capitalize, table, with_code_spans},
    download::download,
};

const PREVIEW_ROWS: usize = 10;

pub struct RejectedRows {
    count: u64,
    preview: Vec<RejectedRow>,
    file: String,
    /// Number of rows omitted from the download because it reached its size limit.
    omitted: u64,
}

impl RejectedRows {
    /// Creates an empty report. `names` are the column names of the uploaded list.
    pub fn new(names: &[String]) -> Self {
        let names = ["line", "problem"]
            .into_iter()
            .chain(names.iter().map(String::as_str));
        // The byte order mark lets spreadsheet applications detect UTF-8.
        Self {
            count: 0,
            preview: Vec::new(),
            file: format!("\u{feff}{}", csv_line(names)),
            omitted: 0,
        }
    }

    pub fn add(&mut self, rejected: RejectedRow, cells: &[String]) {
        self.count += 1;
        if self.file.len() < limits::MAX_UPLOAD_BYTES {
            let prefix = [rejected.line.to_string(), without_flags(&rejected.message)];
            self.file += &csv_line(prefix.iter().chain(cells));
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
                    (download("refused.csv", self.file.as_bytes(), "Download rejected rows"))
                    @if self.omitted > 0 { " (omits the last " (group_digits(self.omitted)) ")" }
                } }
                (table("First rejected rows", &["Line", "Problem"], rows))
            }
        }
    }
}
