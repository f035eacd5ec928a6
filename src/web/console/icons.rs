//! Decorative line icons, drawn inline on a 20 by 20 grid.

use maud::{Markup, Render, html};

/// The path data of an icon.
#[derive(Clone, Copy)]
pub struct Icon(&'static str);

impl Icon {
    pub const HOME: Self = Self("M3 9l7-6 7 6v8h-4.5v-5h-5v5H3z");
    pub const PERSON: Self = Self("M10 3a3 3 0 100 6 3 3 0 000-6zM4 17c0-3 2.5-5 6-5s6 2 6 5");
    pub const LIST: Self = Self("M7 5h10M7 10h10M7 15h10M3.5 5h0M3.5 10h0M3.5 15h0");
    pub const CHART: Self = Self("M3 3v14h14M7.5 13.5v-4M11.5 13.5v-8M15.5 13.5v-5");
    pub const SERVICES: Self =
        Self("M3 3h5.5v5.5H3zM11.5 3H17v5.5h-5.5zM3 11.5h5.5V17H3zM11.5 11.5H17V17h-5.5z");
    pub const PLUG: Self = Self("M7.5 2.5V6M12.5 2.5V6M5 6h10v3a5 5 0 01-10 0zM10 14v3.5");
    pub const PULSE: Self = Self("M2 10h3.5L8 4l4 12 2.5-6H18");
    pub const CLOCK: Self = Self("M10 3a7 7 0 100 14 7 7 0 000-14zM10 6.5V10l2.5 2");
    pub const CHECK: Self = Self("M10 3a7 7 0 100 14 7 7 0 000-14zM7 10l2 2.3 4-4.5");
    pub const PAUSE: Self = Self("M10 3a7 7 0 100 14 7 7 0 000-14zM8.3 7.5v5M11.7 7.5v5");
    pub const TAG: Self = Self("M3 3h6.5l7.5 7.5-6.5 6.5L3 9.5zM7 7h0");
    pub const FOLDER: Self = Self("M3 4.5h5l2 2h7V16H3z");
    pub const SERVER: Self = Self("M3 3.5h14v5H3zM3 11.5h14v5H3zM6 6h0M6 14h0");
    pub const WARNING: Self = Self("M10 3l8 14H2zM10 8.5v3.5M10 14.5h0");
    pub const MENU: Self = Self("M3 5h14M3 10h14M3 15h14");
    pub const DOWNLOAD: Self = Self("M10 3v9M6.5 9l3.5 3.5L13.5 9M4 16.5h12");
    pub const LOGO: Self = Self("M7 2h6l5 5v6l-5 5H7l-5-5V7zM6.5 10h7");
}

impl Render for Icon {
    fn render(&self) -> Markup {
        html! { svg.icon viewBox="0 0 20 20" aria-hidden="true" { path d=(self.0) {} } }
    }
}
