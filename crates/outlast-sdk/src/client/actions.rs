//! Instance management: suspend, resume, terminate, purge, rewind and restart.
//!
//! Calls are not retried, because only the caller knows whether that is safe.

use outlast_proto::durable_task as pb;
use serde::Serialize;

use super::Client;
use crate::error::Error;
use crate::value;

impl Client {
    /// Suspends an instance. Incoming events are buffered until it resumes.
    ///
    /// ```
    /// # use outlast_sdk::{Client, Error};
    /// # async fn example(client: Client) -> Result<(), Error> {
    /// client.suspend("order-1", "the warehouse burns").await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// The instance does not exist, or the request failed.
    pub async fn suspend(&self, instance_id: &str, reason: &str) -> Result<(), Error> {
        let request =
            pb::SuspendRequest { instance_id: instance_id.to_owned(), reason: Some(reason.to_owned()) };
        let answer = self.link.stub().suspend_instance(self.link.unary(request)).await;
        answer.map(|_| ()).map_err(|status| self.link.error(&status))
    }

    /// Resumes a suspended instance.
    ///
    /// ```
    /// # use outlast_sdk::{Client, Error};
    /// # async fn example(client: Client) -> Result<(), Error> {
    /// client.resume("order-1", "it is out").await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// The instance does not exist, or the request failed.
    pub async fn resume(&self, instance_id: &str, reason: &str) -> Result<(), Error> {
        let request =
            pb::ResumeRequest { instance_id: instance_id.to_owned(), reason: Some(reason.to_owned()) };
        let answer = self.link.stub().resume_instance(self.link.unary(request)).await;
        answer.map(|_| ()).map_err(|status| self.link.error(&status))
    }

    /// Terminates an instance and its sub-orchestrations with the given output.
    ///
    /// ```
    /// # use outlast_sdk::{Client, Error};
    /// # async fn example(client: Client) -> Result<(), Error> {
    /// client.terminate("order-1", "the customer has gone").await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// The value cannot be serialized, or the request failed.
    pub async fn terminate<T: Serialize>(&self, instance_id: &str, output: T) -> Result<(), Error> {
        let request = pb::TerminateRequest {
            instance_id: instance_id.to_owned(),
            output: Some(value::write(&output)?),
            recursive: true,
        };
        let answer = self.link.stub().terminate_instance(self.link.unary(request)).await;
        answer.map(|_| ()).map_err(|status| self.link.error(&status))
    }

    /// Purges a finished instance and its sub-orchestrations. Returns the number of instances deleted.
    ///
    /// ```
    /// # use outlast_sdk::{Client, Error};
    /// # async fn example(client: Client) -> Result<(), Error> {
    /// let deleted = client.purge("order-1").await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// The request failed.
    pub async fn purge(&self, instance_id: &str) -> Result<u32, Error> {
        Ok(self
            .purge_request(pb::purge_instances_request::Request::InstanceId(instance_id.to_owned()))
            .await?
            .0)
    }

    /// Returns the number deleted, and whether the server stopped early.
    pub(super) async fn purge_request(
        &self,
        which: pb::purge_instances_request::Request,
    ) -> Result<(u32, bool), Error> {
        let request =
            pb::PurgeInstancesRequest { request: Some(which), recursive: true, is_orchestration: true };
        let answer = self.link.stub().purge_instances(self.link.unary(request)).await;
        let answer = answer.map_err(|status| self.link.error(&status))?.into_inner();
        Ok((u32::try_from(answer.deleted_instance_count).unwrap_or(0), answer.is_complete == Some(false)))
    }

    /// Rewinds a failed instance: its failed steps are removed from the history and run again.
    ///
    /// ```
    /// # use outlast_sdk::{Client, Error};
    /// # async fn example(client: Client) -> Result<(), Error> {
    /// client.rewind("order-1", "the bank is back").await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// The instance does not exist, it has not failed, or the request failed.
    pub async fn rewind(&self, instance_id: &str, reason: &str) -> Result<(), Error> {
        let request = pb::RewindInstanceRequest {
            instance_id: instance_id.to_owned(),
            reason: Some(reason.to_owned()),
        };
        let answer = self.link.stub().rewind_instance(self.link.unary(request)).await;
        answer.map(|_| ()).map_err(|status| self.link.error(&status))
    }

    /// Restarts a finished instance with its original input, and returns the instance id.
    ///
    /// ```
    /// # use outlast_sdk::{Client, Error};
    /// # async fn example(client: Client) -> Result<(), Error> {
    /// client.restart("order-1").await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// The instance does not exist, it has not ended, or the request failed.
    pub async fn restart(&self, instance_id: &str) -> Result<String, Error> {
        let request = pb::RestartInstanceRequest {
            instance_id: instance_id.to_owned(),
            restart_with_new_instance_id: false,
        };
        let answer = self.link.stub().restart_instance(self.link.unary(request)).await;
        Ok(answer.map_err(|status| self.link.error(&status))?.into_inner().instance_id)
    }
}
