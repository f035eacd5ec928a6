//! The layout of a page for a signed-in user: menu, notice, content and footer.

use std::convert::Infallible;

use axum::{body::Body, http::StatusCode, response::Response};
use futures::{Stream, StreamExt as _, stream};
use maud::{Markup, PreEscaped, html};
use refrain_api::status::Failure;

use super::{
    MENU,
    components::{self, NavItem, Notice, SCRIPT, document, respond},
    icons::Icon,
    visitor::Visitor,
};

impl Visitor {
    /// Renders a full page. If `content` is an error, renders the error with its HTTP status
    /// instead.
    pub fn page(
        &self,
        nav_item: &NavItem,
        notice: &Notice,
        content: Result<Markup, Failure>,
    ) -> Response {
        // The principal may have been revoked while the content was read.
        let content = self.ensure_valid().and(content);
        let (error_status, content) = match (notice, content) {
            (_, Err(failure)) => (Some(failure.info().status), components::error_notice(&failure)),
            (Notice::Failed(failure), Ok(content)) => (Some(failure.info().status), content),
            (_, Ok(content)) => (None, content),
        };
        respond(
            error_status.unwrap_or_default(),
            self.render_layout(nav_item, notice, &content).into(),
        )
    }

    /// Renders a page whose content is streamed in chunks. The caller must sanitize the content.
    pub fn streaming_page(
        &self,
        nav_item: &NavItem,
        chunks: impl Stream<Item = Vec<u8>> + Send + 'static,
    ) -> Response {
        const PLACEHOLDER: &str = "<!--pieces-->";
        let content =
            html! { h1 { (nav_item.name) } section data-pieces { (PreEscaped(PLACEHOLDER)) } };
        let page = self.render_layout(nav_item, &Notice::None, &content);
        let (before, after) = page.split_once(PLACEHOLDER).unwrap_or_default();
        let [before, after] = [before, after].map(|part| stream::iter([Vec::from(part)]));
        let body = before.chain(chunks).chain(after).map(Ok::<_, Infallible>);
        respond(StatusCode::OK, Body::from_stream(body))
    }

    fn navigation(&self, current: &NavItem) -> Markup {
        let pending = super::approvals::count_pending(self);
        html! {
            nav aria-label="Console" {
                @for (group, items) in MENU {
                    @let items = items.iter();
                    @let items: Vec<_> =
                        items.filter(|(item, _)| self.has_permission(item.permissions)).collect();
                    @if !group.is_empty() && !items.is_empty() { p { (group) } }
                    @for (item, icon) in items {
                        a href=(item.path)
                            aria-current=[(item.path == current.path).then_some("page")] {
                            (icon) (item.name)
                            @if pending > 0 && item.path == super::approvals::NAV_ITEM.path {
                                " " span.badge { (pending) }
                            }
                        }
                    }
                }
            }
        }
    }

    /// Renders the role switch of a demo node, and nothing on any other node.
    fn demo_role_switch(&self, current: &NavItem) -> Markup {
        let principals = self.web.parts().principals.current();
        let mut names = principals.demo_roles().iter().map(|role| role.principal().as_str());
        let other = names.find(|name| *name != self.name());
        html! {
            @if let Some(other) = other {
                form method="post" action="/console/sign-in" {
                    input type="hidden" name="next" value=(current.path);
                    p.soft {
                        "In this demo, you are " strong { (self.name()) }
                        ". Each role can approve the other's proposals. "
                        button.link type="submit" name="role" value=(other) { "Switch to " (other) }
                    }
                }
            }
        }
    }

    /// Renders a failed action, with a link to the setup steps if it needs configured principals.
    fn failure_notice(&self, failure: &Failure) -> Markup {
        let needs_second_user = failure.info().reason == "SECOND_PRINCIPAL_REQUIRED";
        if !needs_second_user || self.caller().is_authenticated() {
            return components::error_notice(failure);
        }
        html! {
            div.notice.bad role="alert" {
                p {
                    "Nothing has changed. Approval needs two users, one to propose and one to \
                     approve, but this node has no users configured. "
                    a href="/console/approvals#setup" { "Set up two users" } "."
                }
            }
        }
    }

    fn render_layout(&self, nav_item: &NavItem, notice: &Notice, content: &Markup) -> String {
        let body = html! {
            body data-revision=(self.revision) {
                a.skip href="#main" { "Skip to content" }
                header {
                    a.brand href="/console" { (Icon::LOGO) "Refrain" }
                    button.quiet.menu type="button" popovertarget="menu" { (Icon::MENU) "Menu" }
                    div #menu popover {
                        (self.navigation(nav_item))
                        form.me method="post" action="/console/sign-out" {
                            span { (Icon::PERSON) (self.name()) }
                            @if self.signed_in { button.link type="submit" { "Sign out" } }
                        }
                    }
                }
                p #lost .notice .bad role="alert" hidden {
                    "This node is not responding or cannot reach the cluster. The data shown may \
                     be out of date. The page will update automatically when the node recovers."
                }
                p #stale .notice role="status" hidden {
                    "This page has new data. " button.link type="button" { "Refresh" }
                }
                p #ended .notice .bad role="alert" hidden {
                    "Your session has expired, and this page is no longer updating. "
                    a href="/console" { "Sign in again" }
                }
                main #main {
                    (self.demo_role_switch(nav_item))
                    @match notice {
                        Notice::None => {}
                        Notice::Success(message) => div.notice.good role="status" data-said {
                            (message)
                        },
                        Notice::Preview(message) => div.notice role="status" data-said {
                            (message)
                        },
                        Notice::Warning(message) => div.notice.warning role="alert" data-said {
                            (message)
                        },
                        Notice::Failed(failure) => div data-said {
                            (self.failure_notice(failure))
                        },
                    }
                    // `data-typed` indicates that the page is redisplaying a form with the user's
                    // input. It keeps auto-refresh from discarding that input.
                    div #content
                        data-typed[matches!(notice, Notice::Preview(_) | Notice::Failed(_))] {
                        (content)
                    }
                }
                @if !nav_item.equivalents.is_empty() {
                    footer {
                        details {
                            summary { "CLI and API equivalents" }
                            ul {
                                @for equivalent in nav_item.equivalents {
                                    li { code { (equivalent) } }
                                }
                            }
                        }
                    }
                }
                script { (PreEscaped(SCRIPT)) }
            }
        };
        document(nav_item.name, &body)
    }
}
