//! What `refrain scrub` says at its end.

use refrain_table::sorted::Counts;
use serde_json::{Value, json};

use super::targets::Targets;
use crate::cli::{
    import::report::Report,
    program::{Bad, Ended, Format, Good, Output, Paint, counted, exit, grouped, moment, say},
};

pub struct Summary {
    text: String,
    json: Value,
}

impl Summary {
    pub fn of(counts: &Counts, report: &Report, targets: &Targets, paint: Paint) -> Self {
        let (revision, time) = match &counts.oldest {
            Some((revision, time)) => (Some(revision), Some(moment(Some(time)))),
            None => (None, None),
        };
        let json = json!({
            "rows": counts.rows(),
            "allowed": counts.allowed,
            "denied": counts.denied,
            "refused": counts.refused,
            "refusals": report.json(),
            "comments": counts.comments,
            "revision": revision,
            "time": time,
        });
        let to = |target: Option<&refrain_command::target::Target>| {
            let place = target.and_then(|it| it.place());
            place.map_or_else(String::new, |it| format!(": {}", it.display()))
        };
        let mut lines = vec![
            format!(
                "{} {} of {}{}",
                paint.text(Good, "allowed"),
                grouped(counts.allowed),
                counted(counts.rows(), "row"),
                to(Some(&targets.allowed)),
            ),
            format!(
                "  denied {}{}",
                grouped(counts.denied),
                to(targets.denied.as_ref())
            ),
        ];
        if let (Some(revision), Some(time)) = (revision, time) {
            lines.push(format!("  as of revision {}, {time}", grouped(*revision)));
        }
        if counts.comments > 0 {
            lines.push(format!(
                "  left out {}",
                counted(counts.comments, "comment")
            ));
        }
        if counts.refused > 0 {
            let text = format!("not understood {}", counted(counts.refused, "row"));
            lines.push(format!("{}, in neither list", paint.text(Bad, text)));
            lines.push(report.text());
            lines.push(
                "correct them and run it again, or leave out a column with --column ignore=NAME"
                    .to_owned(),
            );
        }
        Self {
            text: lines.join("\n"),
            json,
        }
    }

    /// Prints it; on standard error if the rows go to standard output.
    pub fn show(self, output: &Output, beside_rows: bool) -> Ended {
        if !beside_rows {
            return output.show(self.text, self.json);
        }
        let text = match output.format {
            Format::Table => self.text,
            Format::Json => self.json.to_string(),
        };
        // If nobody reads it, the exit status says enough.
        say(&text);
        Ok(exit::OK)
    }
}
