//! Renders the results as an SVG chart, with one panel per metric plotted against the number of
//! people.

use std::fmt::Write as _;

use super::{SizeResult, as_float};

const WIDTH: f64 = 240.0;
const HEIGHT: f64 = 150.0;
/// Space around each panel for its title and axis labels.
const MARGIN: f64 = 50.0;
const COLORS: [&str; 2] = ["#1f6feb", "#d1591e"];

type Metric = fn(&SizeResult) -> f64;

pub fn draw(results: &[SizeResult]) -> String {
    let panels: [(&str, &[(&str, Metric)]); 4] = [
        (
            "Memory per node, MiB",
            &[
                ("after import", |result| result.memory[0]),
                ("after restart", |result| result.memory[1]),
            ],
        ),
        ("Import rate, thousand rows per second", &[("", |result| result.import / 1e3)]),
        (
            "Startup and snapshot time, seconds",
            &[("startup", |result| result.start), ("snapshot", |result| result.snapshot)],
        ),
        (
            "Check latency (p99), ms",
            &[("idle", |result| result.p99[0]), ("during snapshots", |result| result.p99[1])],
        ),
    ];
    let (full_width, full_height) = (2.0 * (WIDTH + 2.0 * MARGIN), 2.0 * (HEIGHT + 2.0 * MARGIN));
    let mut svg = format!(
        "<svg xmlns=\"http://www.w3.org/2000/svg\" viewBox=\"0 0 {full_width} {full_height}\" \
         font-family=\"sans-serif\" font-size=\"11\"><rect width=\"100%\" height=\"100%\" \
         fill=\"#fff\"/>\n"
    );
    for (number, (title, lines)) in panels.into_iter().enumerate() {
        let (column, row) = ([0.0, 1.0][number % 2], [0.0, 1.0][number / 2]);
        let x = MARGIN + column * (WIDTH + 2.0 * MARGIN);
        let y = MARGIN + row * (HEIGHT + 2.0 * MARGIN);
        let _ = writeln!(svg, "<g transform=\"translate({x} {y})\">");
        panel(&mut svg, title, lines, results);
        svg.push_str("</g>\n");
    }
    svg.push_str("</svg>\n");
    svg
}

/// Draws one panel. The x axis is the number of people on a log scale, and the y axis is linear
/// from zero.
fn panel(svg: &mut String, title: &str, lines: &[(&str, Metric)], results: &[SizeResult]) {
    let log = |point: &SizeResult| as_float(point.people).log10();
    let (first, last) = match results {
        [first, .., last] => (log(first), log(last)),
        _ => return,
    };
    let values = lines.iter().flat_map(|(_, metric)| results.iter().map(metric));
    let largest = values.fold(1.0, f64::max);
    let step = 10_f64.powf(largest.log10().floor());
    let max = (largest / step).ceil() * step;
    let x = |point: &SizeResult| (log(point) - first) / (last - first) * WIDTH;
    let y = |metric: f64| HEIGHT - metric / max * HEIGHT;
    let _ = writeln!(svg, "<text y=\"-14\" font-weight=\"bold\">{title}</text>");
    let _ = writeln!(svg, "<path d=\"M0 0V{HEIGHT}H{WIDTH}\" fill=\"none\" stroke=\"#888\"/>");
    for point in results {
        let people = match point.people {
            people if people % 1_000_000 == 0 => format!("{} million", people / 1_000_000),
            people => format!("{} thousand", people / 1_000),
        };
        let (x, y) = (x(point), HEIGHT + 16.0);
        let _ =
            writeln!(svg, "<text x=\"{x:.0}\" y=\"{y}\" text-anchor=\"middle\">{people}</text>");
    }
    for tick in [0.0, max / 2.0, max] {
        let y = y(tick) + 4.0;
        let _ = writeln!(svg, "<text x=\"-6\" y=\"{y}\" text-anchor=\"end\">{tick}</text>");
    }
    for (((name, metric), color), legend_y) in lines.iter().zip(COLORS).zip([12, 26]) {
        let points = results.iter().map(|point| format!("{:.0},{:.0}", x(point), y(metric(point))));
        let points: Vec<String> = points.collect();
        let _ = writeln!(
            svg,
            "<polyline points=\"{}\" fill=\"none\" stroke=\"{color}\" stroke-width=\"2\"/>",
            points.join(" ")
        );
        for point in results {
            let (x, y) = (x(point), y(metric(point)));
            let _ = writeln!(svg, "<circle cx=\"{x:.0}\" cy=\"{y:.0}\" r=\"3\" fill=\"{color}\"/>");
        }
        let _ = writeln!(svg, "<text x=\"10\" y=\"{legend_y}\" fill=\"{color}\">{name}</text>");
    }
}
