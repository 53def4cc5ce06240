//! Implementations backed by the operating system. Create them at startup and pass them down.

mod alarm;
mod allocator;
mod child;
mod clock;
mod descriptors;
mod disk;
mod entropy;
mod ports;
mod thread;
mod usage;

pub use alarm::{Alarm, alarm};
pub use allocator::Allocator;
pub use child::confine_child;
pub use clock::RealClock;
pub use descriptors::{descriptors_max, raise_descriptors_max};
pub use disk::RealDisk;
pub use entropy::RealEntropy;
pub use ports::{client_user, listener_of, own_user, tcp_sockets};
pub use thread::lower_priority;
pub use usage::Usage;
