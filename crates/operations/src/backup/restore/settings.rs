//! The retention and webhook subscriptions of a restored hub.

use engine::catalog::backup::RestoreJob;
use engine::catalog::{CreateHub, HubLimits};
use runtime::config::{Config, Subscription};

use crate::admin::subscriptions::check_secrets;

/// Gives a hub those settings of `source` that it has never had.
///
/// For the replacement of a hub in another cluster, which a worker may have created before the restore.
pub(super) fn inherit(hub: &mut CreateHub, source: &CreateHub) {
    let Some(source) = source.limits.as_ref().filter(|it| it.has_settings()) else { return };
    let own = hub.limits.take().unwrap_or_default();
    hub.limits = Some(HubLimits {
        version: own.version + 1,
        retention: own.retention.or(source.retention),
        subscriptions: own.subscriptions.or_else(|| source.subscriptions.clone()),
        ..own
    });
}

/// What the settings will do after the thaw, and what they will not.
pub(super) fn warnings(config: &Config, job: &RestoreJob) -> Vec<String> {
    let CreateHub { name, limits: Some(limits), .. } = &job.hub else { return Vec::new() };
    let mut warnings = Vec::new();
    warnings.extend(limits.retention.filter(|it| it.seconds.is_some()).map(|period| {
        format!(
            "The thaw purges instances that finished more than {period} ago. To keep them, first run `outlast hub \
             retention {name} forever`."
        )
    }));
    let Some(stored) = limits.subscriptions.as_ref().filter(|_| !job.origin.rehearsal) else {
        return warnings;
    };
    for (subscription, webhook) in &stored.webhooks {
        let parsed = Subscription::of_hub(name, subscription, webhook);
        if stored.hub != *name {
            warnings.push(format!("Subscription {subscription} stays with task hub {}.", stored.hub));
        } else if let Err(why) = parsed.and_then(|it| check_secrets(config, &it)) {
            warnings.push(format!("Events for subscription {subscription} will wait: {why}."));
        }
    }
    warnings
}
