//! Heartbeats and cancellation of activities, over the server's HTTP API.

use http::Method;
use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};

use super::task_hub::{ANSWER_MAX, TaskHub, encoded, refused};
use crate::activity::ActivityContext;
use crate::error::Error;

#[derive(Serialize)]
struct Heartbeat<T> {
    progress: T,
}

#[derive(Deserialize)]
struct HeartbeatReply {
    cancelled: bool,
}

impl ActivityContext {
    /// Reports that the activity is alive, with its progress. Returns `true` once its result is no longer wanted.
    ///
    /// It calls the [`TaskHub`] that was registered with [`Worker::resource`](crate::Worker::resource).
    ///
    /// ```
    /// # use outlast_sdk::{activity, ActivityContext, Failure};
    /// #[activity]
    /// async fn pack(ctx: ActivityContext, boxes: u32) -> Result<(), Failure> {
    ///     for packed in 0..boxes {
    ///         // A missed heartbeat is no reason to stop.
    ///         if ctx.heartbeat(packed).await.unwrap_or(false) {
    ///             return Err(Failure::new("Stopped", "the order is no longer wanted"));
    ///         }
    ///     }
    ///     Ok(())
    /// }
    /// ```
    ///
    /// # Errors
    /// No task hub is registered, the progress exceeds 4 KiB of JSON, or the request failed.
    pub async fn heartbeat(&self, progress: impl Serialize) -> Result<bool, Error> {
        let missing =
            || Error::Invalid("heartbeats need a TaskHub: give the worker one with resource()".to_owned());
        let hub = self.resources.find::<TaskHub>().ok_or_else(missing)?;
        let body = serde_json::to_string(&Heartbeat { progress })?;
        let reply: HeartbeatReply =
            hub.post_to_activity(&self.instance_id, self.task_id, "heartbeat", body).await?;
        Ok(reply.cancelled)
    }
}

impl TaskHub {
    /// Cancels an activity. Once it has stopped or timed out, its orchestration sees it fail with `ActivityCancelled`.
    ///
    /// ```
    /// # async fn example(hub: outlast_sdk::TaskHub) -> Result<(), outlast_sdk::Error> {
    /// hub.cancel_activity("order-1", 2, "the customer withdrew the order").await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// The instance has no open activity with this task id, or the request failed.
    pub async fn cancel_activity(&self, instance_id: &str, task_id: i32, reason: &str) -> Result<(), Error> {
        let body = serde_json::json!({ "reason": reason }).to_string();
        self.post_to_activity(instance_id, task_id, "cancel", body).await.map(|IgnoredAny| ())
    }

    async fn post_to_activity<T: serde::de::DeserializeOwned>(
        &self,
        instance_id: &str,
        task_id: i32,
        verb: &str,
        body: String,
    ) -> Result<T, Error> {
        // Proxies rewrite some ids in a path.
        let path =
            self.api_path(&format!("instances/-/activities/{task_id}/{verb}?id={}", encoded(instance_id)));
        let (status, body) = self.send((Method::POST, &path), body, ANSWER_MAX).await?;
        if status.is_success() { Ok(serde_json::from_slice(&body)?) } else { Err(refused(status, &body)) }
    }
}
