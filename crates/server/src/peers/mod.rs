//! Other nodes of the cluster: what is said to them, and by which way.
//!
//! - [`net`]: carries `transport` frames over TCP · [`calls`]: encodes requests and replies
//! - [`identity`]: how a node proves who it is
//! - [`gateway`]: hears other nodes and makes what they say calls of local partitions · `caller`: answers them
//! - [`route`]: the way to a partition wherever it is led, as [`routing`] knows · `hold`: for how long
//! - `downloads`, [`bulk`]: large answers and long lists take turns on that way
//! - [`work`]: workers that take work of other nodes · `waits`: those who wait there
//!
//! A frame may be lost with its session, never doubled or reordered within one: whoever needs an answer
//! learns from `Hears::lost` that none will come.

mod backlog;
pub mod bulk;
mod caller;
pub mod calls;
mod downloads;
pub mod gateway;
pub mod hold;
pub mod identity;
mod limiter;
pub mod net;
mod pending_calls;
mod refusal;
mod request_ids;
pub mod route;
pub mod routing;
pub mod served_hub;
pub(crate) mod waits;
pub mod work;

pub use self::refusal::Refusal;
