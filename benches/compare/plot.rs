//! Renders throughput relative to etcd as an SVG bar chart, with one group of bars per workload.

use std::fmt::Write as _;

use super::table::{BASELINE, Row, Table};

/// Space to the left of the bars for workload names.
const LEFT: f64 = 240.0;
/// Length of the longest bar.
const WIDTH: f64 = 320.0;
/// Space to the right of the bars for their labels.
const RIGHT: f64 = 160.0;
const TOP: f64 = 50.0;
const BAR_HEIGHT: f64 = 13.0;
const COLORS: [&str; 5] = ["#1f6feb", "#d1591e", "#1a7f37", "#8250df", "#9a6700"];

pub fn draw(table: &Table) -> String {
    let systems = table.systems();
    let throughput = |row: &Row, system: &str| -> Option<f64> {
        let (median, _, _) = row.ratio(system, |round| round.rate)?;
        Some(median)
    };
    let ratios = table
        .rows
        .iter()
        .flat_map(|row| systems.iter().filter_map(move |system| throughput(row, system)));
    let scale = WIDTH / ratios.fold(1.0, f64::max);
    let (mut bars, mut y) = (String::new(), TOP);
    for row in table.compared_rows() {
        let _ = writeln!(
            bars,
            "<text x=\"-8\" y=\"{}\" text-anchor=\"end\">{}</text>",
            y + 10.0,
            row.name
        );
        for (system, color) in systems.iter().zip(COLORS.iter().cycle()) {
            let Some(ratio) = throughput(row, system) else {
                continue;
            };
            let (length, name) = (ratio * scale, system.replace('&', "&amp;").replace('<', "&lt;"));
            let _ = writeln!(
                bars,
                "<g transform=\"translate(0 {y})\" fill=\"{color}\"><rect width=\"{length:.0}\" \
                 height=\"11\"/><text x=\"{length:.0}\" dx=\"4\" y=\"10\">{ratio:.2} \
                 {name}</text></g>"
            );
            y += BAR_HEIGHT;
        }
        y += BAR_HEIGHT;
    }
    let (full_width, line_top) = (LEFT + WIDTH + RIGHT, TOP - 6.0);
    format!(
        "<svg xmlns=\"http://www.w3.org/2000/svg\" viewBox=\"0 0 {full_width} {y}\" \
         font-family=\"sans-serif\" font-size=\"11\"><rect width=\"100%\" height=\"100%\" \
         fill=\"#fff\"/>\n<g transform=\"translate({LEFT} 0)\">\n\
         <text y=\"20\" font-weight=\"bold\">Throughput relative to {BASELINE}</text>\n\
         <text x=\"{scale:.0}\" y=\"40\" text-anchor=\"middle\">{BASELINE}</text>\n\
         <path d=\"M{scale:.0} {line_top}V{y}\" stroke=\"#888\"/>\n{bars}</g>\n</svg>\n"
    )
}
