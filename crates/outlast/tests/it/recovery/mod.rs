//! Quorum loss: diagnosis and recovery.
