//! Unmodified etcdctl 3.7.1, 3.5.1 and 3.4 on Catena and on the real etcd, and Catena's own
//! etcdctl, which must print the same.

pub(crate) mod keys;
pub(crate) mod lease;
pub(crate) mod operations;
pub(crate) mod same_output;
pub(crate) mod watch;
