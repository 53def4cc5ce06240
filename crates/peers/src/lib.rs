//! Communication with the other nodes of the cluster.
//!
//! - [`net`]: carries `transport` frames over TCP. [`calls`]: encodes requests and replies.
//! - [`credentials`]: a node's certificate and key. [`identity`]: issues them, and admits joining nodes.
//! - [`gateway`], `caller`: serve peers' calls to local partitions. `endpoint`: what routes need of this node.
//! - [`route`], [`routing`], `hold`, [`fail_fast`]: send calls to a partition's leader. `node_calls`: calls to a node itself.
//! - `downloads`, [`bulk`]: limit large results and expensive calls.
//! - [`gateway::work`]: dispatch to remote workers. `waits`: waits on remote instances.
//!
//! Frames may be lost when a session ends, but are never duplicated or reordered within one.
//! `FrameHandler::lost` tells pending callers that no reply will arrive.

mod backlog;
pub mod bulk;
mod caller;
pub mod calls;
pub mod credentials;
mod downloads;
mod endpoint;
pub mod fail_fast;
pub mod gateway;
pub mod hold;
pub mod identity;
mod limiter;
pub mod net;
pub mod node_calls;
mod pending_calls;
mod refusal;
mod request_ids;
pub mod route;
pub mod routing;
pub mod served_hub;
pub mod waits;

pub use self::refusal::Refusal;
