//! Messages about the settings, collected until logging has started.

use tracing::{info, warn};

/// A message about the settings. The texts are etcd's where etcd has such a message.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the variants describe their fields")]
pub enum Notice {
    /// A flag was set by an old name.
    Renamed { flag: &'static str, current: String },
    /// etcd's next versions will remove a flag.
    Deprecated { warning: &'static str },
    /// A flag has no meaning any more.
    Removed { flag: &'static str },
    /// A flag is accepted, but has no effect.
    NoEffect { flag: String, why: &'static str },
    /// An environment variable was used.
    VariableUsed { variable: String },
    /// An environment variable has the prefix `ETCD_`, but names no flag.
    UnknownVariable { variable: String },
    /// A key of the configuration file is unknown.
    UnknownKey { key: String },
    /// The settings come from a configuration file.
    ConfigFile { path: String },
    /// HTTP and gRPC share a port.
    SinglePort,
    /// The member has the default name.
    DefaultName,
    /// The data directory is derived from the member's name.
    DefaultDataDir { data_dir: String },
    /// The advertised host is the address of the default route.
    DefaultHost { host: String },
    /// There is no default route to take the advertised host from.
    NoDefaultHost,
}

impl Notice {
    /// Writes the log line.
    pub fn log(&self) {
        match self {
            Notice::Renamed { flag, current } => {
                warn!(
                    flag_name = flag,
                    current, "flag is deprecated; use its current name"
                );
            }
            Notice::Deprecated { warning } => warn!("{warning}"),
            Notice::Removed {
                flag: flag @ "v2-deprecation",
            } => warn!(
                flag_name = flag,
                v2_deprecation = "write-only",
                "flag is no longer supported - ignoring"
            ),
            Notice::Removed { flag } => {
                warn!(flag_name = flag, "flag is no longer supported - ignoring");
            }
            Notice::NoEffect { flag, why } => {
                warn!(
                    flag_name = flag,
                    reason = why,
                    "flag has no effect - ignoring"
                );
            }
            Notice::VariableUsed { variable } => {
                info!(
                    variable_name = variable,
                    "recognized and used environment variable"
                );
            }
            Notice::UnknownVariable { variable } => {
                warn!(
                    environment_variable = variable,
                    "unrecognized environment variable"
                );
            }
            Notice::UnknownKey { key } => {
                warn!(key, "unrecognized key in configuration file - ignoring");
            }
            Notice::ConfigFile { path } => info!(
                path,
                "loaded server configuration, other configuration command line flags and environment variables will be ignored if provided"
            ),
            Notice::SinglePort => warn!(
                "Running http and grpc server on single port. This is not recommended for production."
            ),
            Notice::DefaultName => warn!(
                name = "default",
                "it isn't recommended to use default name, please set a value for --name. Note that etcd might run into issue when multiple members have the same default name"
            ),
            Notice::DefaultDataDir { data_dir } => {
                warn!(data_dir = data_dir, "'data-dir' was empty; using default");
            }
            Notice::DefaultHost { host } => info!(host, "detected default host for advertise"),
            Notice::NoDefaultHost => info!("failed to detect default host"),
        }
    }
}
