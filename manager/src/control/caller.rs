//! The caller of a call, and the part of the state that it may see.
//!
//! The listener has checked the rights that the call claims. The rights of an account are read again here, so that a
//! removal or a demotion applies to the next call.

use super::permission::Permission;
use super::{Control, stack_view, worker_view};
use crate::ReplyStream;
use api::message;
use api::model::{Account, AccountLogin, PasswordHash};
use api::state::State;
use futures_util::future::BoxFuture;
use http::Uri;
use planner::refusal::Refusal;
use rpc::auth::{Origin, OriginKind, Principal, User, authorize, effect};
use std::borrow::Cow;
use tonic::{Request, Status};

impl Control {
    /// Returns a copy that knows the request's caller, and honours its `stale` header. Fails if the caller is an account
    /// that may not make the call now.
    pub(super) fn admit<T>(
        &self,
        request: &Request<T>,
    ) -> BoxFuture<'static, Result<Self, Status>> {
        let origin = request.extensions().get::<Origin>();
        let worker = origin.filter(|origin| origin.kind == OriginKind::Worker);
        let control = Self {
            worker: worker.and_then(|origin| origin.node),
            principal: Principal::of_call(request),
            ..self.as_asked(request)
        };
        Box::pin(control.with_account(request.extensions().get::<Uri>().cloned()))
    }

    async fn with_account(mut self, uri: Option<Uri>) -> Result<Self, Status> {
        let User::Account(name) = &self.principal.user else {
            return Ok(self);
        };
        // A demoted manager, whose call a follower has passed on.
        if self.worker.is_some() {
            return Err(Status::permission_denied(
                "this node is a worker: use the dashboard of a manager",
            ));
        }
        let current = self.read(|state| current(state, name)).await??;
        let path = uri.as_ref().map_or("", Uri::path);
        authorize(&current, effect(path), path)
            .map_err(|refusal| Status::permission_denied(refusal.to_string()))?;
        self.principal = current;
        Ok(self)
    }

    /// Returns whether the caller may see an object of a stack, or with `None` an object that belongs to none.
    pub(crate) fn sees(&self, stack: Option<&str>) -> bool {
        self.principal.sees(stack)
    }

    /// Refuses a caller who is limited to other stacks, whether this one exists or not.
    pub(super) fn require_stack(&self, stack: &str) -> Result<(), Refusal> {
        if self.sees(Some(stack)) {
            return Ok(());
        }
        Err(Refusal::not_found(format!(
            "{} has no stack {stack:?}",
            self.principal
        )))
    }

    /// Returns whether the caller is limited to some stacks.
    pub(crate) fn is_limited(&self) -> bool {
        self.principal.is_limited()
    }

    /// Returns the part of the state that the caller may see. Lookups in it reveal no other name.
    pub(crate) fn visible<'a>(&self, state: &'a State) -> Cow<'a, State> {
        let mut visible = Cow::Borrowed(state);
        if let Some(worker) = self.strict_worker(state) {
            visible = Cow::Owned(worker_view::view(state, worker));
        }
        if self.is_limited() {
            visible = Cow::Owned(stack_view::view(&visible, &self.principal.stacks));
        }
        visible
    }

    /// Does the same as [`Self::read`] with the part of the state that the caller may see.
    pub(crate) async fn read_visible<T>(
        &self,
        look: impl FnOnce(&State) -> T,
    ) -> Result<T, Status> {
        self.read(|state| look(&self.visible(state))).await
    }
}

/// Returns the principal of an account.
fn current(state: &State, name: &str) -> Result<Principal, Refusal> {
    let stored = state.record::<Account>(name);
    let account = stored.ok_or_else(|| access_ended(name))?.content;
    Ok(Principal::of_account(name, account.role, &account.stacks))
}

fn access_ended(name: &str) -> Refusal {
    Refusal::new(
        tonic::Code::Unauthenticated,
        message!("user {name} was changed or removed"; "log in again"),
    )
}

/// Ends an account's stream when the account is removed, or its role, its stacks, its password or its token change.
pub fn while_admitted<T: Send + 'static>(
    control: &Control,
    replies: ReplyStream<T>,
) -> ReplyStream<T> {
    match permission(control) {
        Some(permission) => permission.limit(replies),
        None => replies,
    }
}

/// Drops an account's work in the same cases.
pub async fn unless_revoked<T>(
    control: &Control,
    work: impl Future<Output = Result<T, Status>>,
) -> Result<T, Status> {
    let Some(permission) = permission(control) else {
        return work.await;
    };
    tokio::select! {
        biased;
        refusal = permission.ended() => Err(refusal.into()),
        result = work => result,
    }
}

/// Watches the caller's account, if it has one.
fn permission(control: &Control) -> Option<Permission> {
    let User::Account(name) = control.principal.user.clone() else {
        return None;
    };
    let admitted = control.principal.clone();
    let first = control.local.handle.read(|state| credentials(state, &name));
    Some(Permission::watch(control, move |state| {
        if current(state, &name)? != admitted || credentials(state, &name) != first {
            return Err(access_ended(&name));
        }
        Ok(())
    }))
}

fn credentials(state: &State, name: &str) -> Option<(PasswordHash, Option<AccountLogin>)> {
    let account = state.record::<Account>(name)?.content;
    Some((account.password.clone(), account.token.clone()))
}
