//! Gives ids to the effects that the guard has found.

use super::{Changed, Consent, Effect, Found};
use crate::guard::{Verdict, exclusive_text};
use api::model::{DataChange, DataChangeKind as Kind, EffectKind, Mount, ServiceSpec};

pub(super) fn judge(
    verdict: &Verdict,
    changed: &[Changed<'_>],
    consent: Consent<'_>,
    found: &mut Found,
) {
    for change in &verdict.changes {
        if verdict.needs_consent(change) {
            found.effects.push(Effect {
                is_stated: consent.names_each_setting() && edits_mount(changed, change),
                ..effect(change, &change.data)
            });
        }
    }
    for opening in &verdict.openings {
        found.effects.push(Effect {
            is_stated: opening.is_stated || (consent.names_each_setting() && opening.is_published),
            ..effect(&opening.change, &opening.object)
        });
    }
    if !consent.is_limited() {
        return;
    }
    for service in &verdict.exclusive {
        let stack = service.spec.stack.as_deref();
        // The caller's own services come first in the transaction, and the guard appends the others.
        if changed.first().map(|own| own.new.stack.as_deref()) != Some(stack) {
            let text = exclusive_text(service);
            let effect = Effect::new(EffectKind::Exclusive, &service.spec.name, stack, text);
            found.effects.push(effect);
        }
    }
}

fn effect(change: &DataChange, object: &str) -> Effect {
    let kind = match change.kind {
        Kind::Replaced | Kind::Unmounted | Kind::Bypassed | Kind::SetAside | Kind::Deleted => {
            EffectKind::LeaveData
        }
        Kind::Split => EffectKind::SplitData,
        Kind::Opened => EffectKind::Open,
        Kind::NoBackup => EffectKind::NoBackup,
        Kind::NoArchive => EffectKind::NoArchive,
        Kind::NoStandby => EffectKind::NoStandby,
        Kind::NoFailover => EffectKind::NoFailover,
        Kind::LessRetention => EffectKind::KeepLess,
    };
    let effect = Effect::new(kind, object, change.stack.as_deref(), change.text.clone());
    if change.kind == Kind::Split {
        return effect.with_alternative(
            "To share one copy, keep the replicas on its node with a constraint, or mount it with :ro.",
        );
    }
    effect
}

/// Returns true if a service loses data because the change removes or replaces the mount of that data.
fn edits_mount(changed: &[Changed<'_>], change: &DataChange) -> bool {
    let own = changed
        .iter()
        .find(|own| own.new.name == change.service_name);
    let Some(Changed {
        old: Some(old),
        new,
    }) = own
    else {
        return false;
    };
    let former = mount_at(old, &change.path);
    change.kind == Kind::Replaced && former.is_some() && former != mount_at(new, &change.path)
}

fn mount_at<'a>(spec: &'a ServiceSpec, path: &str) -> Option<&'a Mount> {
    let mut mounts = spec.template.container.mounts.iter();
    mounts.find(|mount| mount.target.trim_end_matches('/') == path.trim_end_matches('/'))
}
