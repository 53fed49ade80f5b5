//! Passes each request that the guard admits to its handler.

use crate::actions;
use crate::fields::{FORM_MAX, Fields, link};
use crate::guard::{self, Entrance};
use crate::pages::{self, Address};
use crate::response::{self, Response, code_of};
use crate::server::Site;
use crate::session::{Credential, Session, reason};
use crate::view::{layout, parts};
use crate::{hook, live, login, pipeline};
use http::header::AUTHORIZATION;
use http::{Method, Request, StatusCode};
use hyper::body::Incoming;
use std::sync::Arc;
use tonic::{Code, Status};

pub(crate) async fn answer(site: Arc<Site>, request: Request<Incoming>) -> Response {
    let mut response = admit(&site, request).await;
    guard::protect(response.headers_mut());
    response
}

async fn admit(site: &Site, request: Request<Incoming>) -> Response {
    // Webhooks and pipelines have a secret in place of an origin and a login.
    if matches!(site.entrance, Entrance::Published(_)) {
        let path = request.uri().path().to_owned();
        if let Some(stack) = path.strip_prefix("/hooks/")
            && request.method() == Method::POST
        {
            return hook::answer(&site.dashboard, stack, request).await;
        }
        if let Some(rest) = path.strip_prefix("/stacks/")
            && request.headers().contains_key(AUTHORIZATION)
        {
            return pipeline::answer(&site.dashboard, rest, request).await;
        }
    }
    if let Some(reason) = site.entrance.refusal(request.method(), request.headers()) {
        return response::text(StatusCode::FORBIDDEN, reason);
    }
    route(site, request)
        .await
        .unwrap_or_else(|status| response::html(code_of(&status), parts::error(reason(&status))))
}

/// Returns a page, or a part of one for the script. An error becomes such a part.
async fn route(site: &Site, request: Request<Incoming>) -> Result<Response, Status> {
    let (head, body) = request.into_parts();
    let path = head.uri.path().trim_start_matches('/');
    let query = Fields::parse(head.uri.query().unwrap_or_default().as_bytes());
    let (credential, has_logins) = match &site.entrance {
        Entrance::Local(principal) => (Credential::Local(principal.clone()), false),
        Entrance::Published(_) => (Credential::Token(login::token(&head.headers)), true),
    };
    let dashboard = &site.dashboard;
    match (head.method, path) {
        (Method::GET, "login") if has_logins => Ok(login::page(&query)),
        (Method::POST, "login") if has_logins => {
            let form = Fields::read(body, FORM_MAX).await?;
            Ok(login::log_in(dashboard, &head.headers, &form).await)
        }
        (Method::POST, "logout") if has_logins => {
            Ok(login::log_out(dashboard, &head.headers).await)
        }
        (Method::GET, "live") => live::open(site, credential, query),
        (Method::GET, "action") => {
            let session = Session::open(dashboard, &credential).await?;
            actions::ask(&session, &query).await
        }
        (Method::POST, "action") => {
            let session = Session::open(dashboard, &credential).await?;
            actions::run(&session, &Fields::read(body, FORM_MAX).await?).await
        }
        (Method::POST, "deploy") => {
            let session = Session::open(dashboard, &credential).await?;
            actions::deploy::submit(&session, body).await
        }
        (Method::GET, _) => match response::file(path, query.get("v")) {
            Some(file) => Ok(file),
            None => Ok(page(site, &credential, Address::parse(path, query)).await),
        },
        _ => Ok(response::text(
            StatusCode::METHOD_NOT_ALLOWED,
            "This address takes no such request.",
        )),
    }
}

async fn page(site: &Site, credential: &Credential, address: Option<Address>) -> Response {
    let Some(address) = address else {
        return response::html(
            StatusCode::NOT_FOUND,
            layout::message("The dashboard has no such page."),
        );
    };
    let session = match Session::open(&site.dashboard, credential).await {
        Ok(session) => session,
        Err(status) if status.code() == Code::Unauthenticated => {
            let next = address.url();
            let next = if next == "./" { "" } else { &next };
            return response::redirect(&link("login", &[("next", next)]));
        }
        Err(status) => return response::html(code_of(&status), layout::message(reason(&status))),
    };
    let (code, content) = match pages::main(&session, &address).await {
        Ok(content) => (StatusCode::OK, content),
        Err(status) => (code_of(&status), pages::failure(&address, &status)),
    };
    let cluster = session.cluster_name().await;
    response::html(code, layout::page(&session, cluster, &address, &content))
}
