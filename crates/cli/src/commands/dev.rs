//! `outlast dev`: a single local node that needs no configuration.
//!
//! Its flags are ordinary settings, so `config show --dev` shows what runs. It takes neither a data directory
//! nor a configuration file from the environment: those belong to `serve`, and the error for an unreachable
//! server suggests running `dev`.

use std::path::PathBuf;

use clap::Args;
use runtime::config::{Loaded, Loader, Origin, Profile};

use super::config;
use crate::RunNode;
use crate::args::Global;
use crate::failed::{Exit, Failed};

/// Arguments of `outlast dev`.
#[derive(Debug, Args)]
pub(crate) struct Dev {
    /// Configuration file that overrides the development defaults; `OUTLAST_CONFIG` is ignored
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// Data directory [default: ./.outlast, unless the file sets one]
    #[arg(long, value_name = "DIR")]
    data: Option<PathBuf>,
    /// gRPC address for workers and clients; port 0 picks a free port [default: 127.0.0.1:4001, and port 8080
    /// if free]
    #[arg(long, value_name = "ADDRESS")]
    grpc: Option<String>,
    /// Address of the HTTP API; port 0 picks a free port [default: 127.0.0.1:4002]
    #[arg(long, value_name = "ADDRESS")]
    http: Option<String>,
}

impl Dev {
    pub(crate) fn run(self, global: &Global, run_node: RunNode) -> Result<Exit, Failed> {
        run_node(self.load(config::loader(Profile::Dev, self.config.as_deref())?)?, global)
    }

    fn load(&self, loader: Loader) -> Result<Loaded, Failed> {
        let loaded = config::load(self.flags(loader))?;
        let origin = loaded.shown.iter().find(|it| it.key == "node.data_dir").map(|it| &it.origin);
        if let Some(Origin::Variable(name)) = origin {
            let directory = loaded.config.node.data_dir.display();
            return Err(Failed::usage(format!(
                "{name} is set to {directory}, which may be the data directory of `outlast serve`"
            ))
            .not_happened("nothing was started")
            .next("choose a directory for `outlast dev` with --data DIR"));
        }
        Ok(loaded)
    }

    fn flags(&self, mut loader: Loader) -> Loader {
        if let Some(data) = &self.data {
            loader = loader.flag("--data", "node.data_dir", &data.display().to_string());
        }
        if let Some(grpc) = &self.grpc {
            // An explicit address also turns off the optional port 8080.
            loader = loader.flag("--grpc", "grpc.listen", grpc).flag("--grpc", "grpc.listen_if_free", "");
        }
        if let Some(http) = &self.http {
            loader = loader.flag("--http", "http.listen", http);
        }
        loader
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn named_address_is_the_only_one() {
        let dev = |grpc: Option<&str>| Dev {
            config: None,
            data: Some("/d".into()),
            grpc: grpc.map(str::to_owned),
            http: None,
        };
        let load = |dev: Dev| config::load(dev.flags(Loader::new(Profile::Dev))).unwrap().config;
        let usual = load(dev(None));
        assert_eq!((usual.grpc.listen[0].port(), usual.grpc.listen_if_free[0].port()), (4001, 8080));
        assert_eq!(usual.http.listen[0].port(), 4002);
        let named = load(dev(Some("127.0.0.1:0")));
        assert_eq!((named.grpc.listen[0].port(), named.grpc.listen_if_free.len()), (0, 0));
        assert_eq!(named.node.data_dir, PathBuf::from("/d"));
    }

    #[test]
    fn a_directory_that_only_a_variable_names_is_not_opened() {
        let directory = |data: Option<&str>, loader: Loader| {
            let dev = Dev { config: None, data: data.map(PathBuf::from), grpc: None, http: None };
            dev.load(loader).map(|loaded| loaded.config.node.data_dir).map_err(|failed| failed.exit())
        };
        let plain = || Loader::new(Profile::Dev);
        let set = || plain().environment([("OUTLAST_NODE__DATA_DIR".to_owned(), "/v".to_owned())]);
        assert_eq!(directory(None, plain()), Ok(PathBuf::from(".outlast")));
        assert_eq!(
            directory(None, plain().file("o.toml", "[node]\ndata_dir = \"/f\"\n")),
            Ok(PathBuf::from("/f"))
        );
        assert_eq!(directory(None, set()), Err(Exit::Usage));
        assert_eq!(directory(Some("/d"), set()), Ok(PathBuf::from("/d")));
    }
}
