//! The layout of a page for an authenticated visitor: menu, notice, content and footer.

use std::convert::Infallible;

use axum::{body::Body, http::StatusCode, response::Response};
use futures::{Stream, StreamExt as _, stream};
use maud::{Markup, PreEscaped, html};
use refrain_api::status::Failure;

use super::{
    PLACES,
    frame::{self, Notice, Place, SCRIPT, document, respond},
    visitor::Visitor,
};

impl Visitor {
    /// A page with its content, or what keeps the visitor from it.
    pub fn page(
        &self,
        place: &Place,
        notice: &Notice,
        content: Result<Markup, Failure>,
    ) -> Response {
        let (failed, content) = match (notice, content) {
            (_, Err(failure)) => (Some(failure.explained().status), frame::failed(&failure)),
            (Notice::Failed(failure), Ok(content)) => (Some(failure.explained().status), content),
            (_, Ok(content)) => (None, content),
        };
        respond(
            failed.unwrap_or_default(),
            self.framed(place, notice, &content).into(),
        )
    }

    /// A page whose content comes piece by piece.
    pub fn growing(
        &self,
        place: &Place,
        pieces: impl Stream<Item = Vec<u8>> + Send + 'static,
    ) -> Response {
        const HERE: &str = "<!--pieces-->";
        let content = html! { h1 { (place.name) } section data-pieces { (PreEscaped(HERE)) } };
        let page = self.framed(place, &Notice::None, &content);
        let (before, after) = page.split_once(HERE).unwrap_or_default();
        let [before, after] = [before, after].map(|it| stream::iter([Vec::from(it)]));
        let all = before.chain(pieces).chain(after).map(Ok::<_, Infallible>);
        respond(StatusCode::OK, Body::from_stream(all))
    }

    fn framed(&self, place: &Place, notice: &Notice, content: &Markup) -> String {
        let body = html! {
            body data-revision=(self.revision) {
                a.skip href="#main" { "Skip to the page" }
                header {
                    a.brand href="/console" { "Refrain" }
                    nav aria-label="Console" {
                        @for other in PLACES.iter().filter(|it| self.may(it.permissions)) {
                            a href=(other.path) aria-current=[(other.path == place.path).then_some("page")] { (other.name) }
                        }
                    }
                    form.me method="post" action="/console/sign-out" {
                        span { (self.name()) }
                        @if self.signed_in {
                            button.link type="submit" { "Sign out" }
                        }
                    }
                }
                p #lost .notice .bad role="alert" hidden {
                    "This node doesn't answer, or can't reach the others. What you see may be outdated; the page goes on by itself once the node is back."
                }
                p #stale .notice role="status" hidden { "Something has changed since. " button.link type="button" { "Show what holds now" } }
                p #ended .notice .bad role="alert" hidden {
                    "Your session has ended: this page stands still. " a href="/console" { "Sign in again" }
                }
                main #main {
                    @match notice {
                        Notice::None => {}
                        Notice::Done(said) => div.notice.good role="status" data-said { (said) },
                        Notice::Shown(said) => div.notice role="status" data-said { (said) },
                        Notice::Failed(failure) => div data-said { (frame::failed(failure)) },
                    }
                    // A form that was sent back holds what was typed into it.
                    div #content data-typed[matches!(notice, Notice::Shown(_) | Notice::Failed(_))] { (content) }
                }
                @if !place.elsewhere.is_empty() {
                    footer {
                        details {
                            summary { "Do the same elsewhere" }
                            ul {
                                @for way in place.elsewhere { li { code { (way) } } }
                            }
                        }
                    }
                }
                script { (PreEscaped(SCRIPT)) }
            }
        };
        document(place.name, &body)
    }
}
