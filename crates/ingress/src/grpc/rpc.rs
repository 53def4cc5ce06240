//! The methods of the gRPC services, and the permission that each requires.
//!
//! Only methods in this table are served. A test compares it with the protobuf file.

use prometheus_client::metrics::counter::Counter;
use runtime::auth::Action;
use runtime::observe::metrics::RequestMetrics;

macro_rules! calls {
    ($($service:literal { $($name:ident $action:ident,)* })*) => {
        /// A gRPC method.
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub enum Rpc {
            $($($name,)*)*
        }

        impl Rpc {
            pub const ALL: &'static [Self] = &[$($(Self::$name,)*)*];

            /// The method's HTTP/2 path.
            pub fn path(self) -> &'static str {
                match self {
                    $($(Self::$name => concat!("/", $service, "/", stringify!($name)),)*)*
                }
            }

            /// Looks up a method by its path.
            pub(super) fn parse(path: &str) -> Option<Self> {
                match path {
                    $($(concat!("/", $service, "/", stringify!($name)) => Some(Self::$name),)*)*
                    _ => None,
                }
            }

            pub fn name(self) -> &'static str {
                match self {
                    $($(Self::$name => stringify!($name),)*)*
                }
            }

            /// The permission that the method requires.
            pub fn action(self) -> Action {
                match self {
                    $($(Self::$name => Action::$action,)*)*
                }
            }
        }
    };
}

calls! {
    "TaskHubSidecarService" {
        Hello Connect,
        StartInstance Write,
        GetInstance Read,
        RewindInstance Write,
        RestartInstance Write,
        WaitForInstanceStart Read,
        WaitForInstanceCompletion Read,
        RaiseEvent Write,
        TerminateInstance Write,
        SuspendInstance Write,
        ResumeInstance Write,
        QueryInstances Read,
        ListInstanceIds Read,
        PurgeInstances Purge,
        GetWorkItems Work,
        CompleteActivityTask Work,
        CompleteOrchestratorTask Work,
        CompleteEntityTask Work,
        StreamInstanceHistory Replay,
        CreateTaskHub Administer,
        DeleteTaskHub Administer,
        SignalEntity Write,
        GetEntity Read,
        QueryEntities Read,
        CleanEntityStorage Purge,
        AbandonTaskActivityWorkItem Work,
        AbandonTaskOrchestratorWorkItem Work,
        AbandonTaskEntityWorkItem Work,
        SkipGracefulOrchestrationTerminations Write,
    }
    "outlast.v1.AppLease" {
        MakePrimary Work,
        WatchLease Work,
        GetBacklog Work,
        ClaimSite Work,
    }
    "outlast.v1.Requests" {
        CallEntity Write,
        RaiseOrStart Write,
    }
}

/// Success counters by method, cached because successes are frequent.
#[derive(Debug)]
pub(super) struct Handled(Vec<Counter>);

impl Handled {
    pub(super) fn new(requests: &RequestMetrics) -> Self {
        Self(Rpc::ALL.iter().map(|rpc| requests.grpc_handled(rpc.name(), "OK")).collect())
    }

    pub(super) fn of(&self, rpc: Rpc) -> &Counter {
        &self.0[rpc as usize]
    }
}

#[cfg(test)]
mod tests {
    use outlast_proto::durable_task::FILE_DESCRIPTOR_SET;
    use prost::Message;

    use super::*;

    #[test]
    fn every_protobuf_method_is_listed_with_its_permission() {
        let set = prost_types::FileDescriptorSet::decode(FILE_DESCRIPTOR_SET).expect("a descriptor set");
        let services =
            set.file.iter().flat_map(|file| &file.service).filter(|it| it.name() != "WorkerStream");
        let named: Vec<&str> = services.flat_map(|it| &it.method).map(|method| method.name()).collect();
        let ours: Vec<&str> = Rpc::ALL.iter().map(|rpc| rpc.name()).collect();
        assert_eq!(ours, named);
        for rpc in Rpc::ALL {
            assert_eq!(Rpc::parse(rpc.path()), Some(*rpc));
        }
    }
}
