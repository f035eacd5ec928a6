//! The terminal summary of a site audit.

use refrain_cli_client::{Bad, Bold, Dim, Good, Paint};
use refrain_formats::site_audit::Verdict;
use refrain_site_audit::Report;

/// Maximum number of findings to print. The reports have all of them.
const MAX_FINDINGS: usize = 20;

pub fn text(report: &Report, paint: Paint) -> String {
    let mut blocks = Vec::new();
    for finding in report.findings.iter().take(MAX_FINDINGS) {
        let mut lines = vec![paint.text(Bold, finding.sentence())];
        let details = finding.details().into_iter();
        lines.extend(details.map(|(label, value)| paint.field(label, value)));
        blocks.push(lines.join("\n"));
    }
    if report.findings.len() > MAX_FINDINGS {
        let more = report.findings.len() - MAX_FINDINGS;
        blocks.push(format!("The report has {more} more findings."));
    }
    let problems = report.problems.iter();
    let problems = problems
        .map(|problem| format!("{} {}", paint.text(Bold, "Incomplete:"), problem.sentence()));
    let notes = report.notes.iter().map(|note| paint.text(Dim, format_args!("Note: {note}")));
    let lines: Vec<_> = problems.chain(notes).collect();
    blocks.extend((!lines.is_empty()).then(|| lines.join("\n")));
    let limitations = report.limitations.join("\n- ");
    blocks.push(paint.text(Dim, format_args!("This audit cannot see:\n- {limitations}")));
    let tone = if report.result == Verdict::Pass { Good } else { Bad };
    let label = paint.text(tone, report.result.label().to_uppercase());
    let device = report.method.device.map_or_default(|device| format!(" ({device})"));
    blocks.push(format!("{label}  {}{device}: {}", report.site, report.summary));
    blocks.join("\n\n")
}
