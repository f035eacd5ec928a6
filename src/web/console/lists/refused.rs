//! The rows of a list that were refused: the first on the page, and all in a file.

use maud::{Markup, html};
use refrain_base::limits;
use refrain_formats::words::{counted, grouped};
use refrain_table::{Refused, line};

use super::upload::without_flags;
use crate::{
    console::frame::{prose, sentence, table},
    download::download,
};

const SHOWN: usize = 10;

pub struct Refusals {
    count: u64,
    first: Vec<Refused>,
    file: String,
    /// Those for which the file has no room.
    left_out: u64,
}

impl Refusals {
    /// With the names of the list's own columns.
    pub fn new(names: &[String]) -> Self {
        let names = ["line", "problem"]
            .into_iter()
            .chain(names.iter().map(String::as_str));
        // By the mark, spreadsheets know that it is UTF-8.
        Self {
            count: 0,
            first: Vec::new(),
            file: format!("\u{feff}{}", line(names)),
            left_out: 0,
        }
    }

    pub fn add(&mut self, refused: Refused, cells: &[String]) {
        self.count += 1;
        if self.file.len() < limits::UPLOAD_BYTES {
            let own = [refused.line.to_string(), without_flags(&refused.message)];
            self.file += &line(own.iter().chain(cells));
        } else {
            self.left_out += 1;
        }
        if self.first.len() < SHOWN {
            self.first.push(refused);
        }
    }

    /// `means` says what becomes of them.
    pub fn show(&self, means: &str) -> Markup {
        let rows = self.first.iter().map(|it| {
            vec![
                html! { (grouped(it.line)) },
                prose(&sentence(&without_flags(&it.message))),
            ]
        });
        html! {
            @if self.count > 0 {
                div.notice.bad { p {
                    (counted(self.count, "row")) " can't be used: " (means) ". "
                    (download("refused.csv", self.file.as_bytes(), "Download the refused rows"))
                    @if self.left_out > 0 { " (without the last " (grouped(self.left_out)) ")" }
                } }
                (table("The first refused rows", &["Line", "Problem"], rows))
            }
        }
    }
}
