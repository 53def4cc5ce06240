//! `outlast dev`: one node on this machine, ready in a moment.
//!
//! Its flags are settings like any others, so that what `config show --dev` says is what runs. But it takes no
//! directory and no file from the environment: those are `serve`'s, and whoever finds that node down is told to try `dev`.

use std::path::PathBuf;

use clap::Args;
use server::config::{Loaded, Loader, Origin, Profile};

use super::config;
use crate::cli::Global;
use crate::failed::{Exit, Failed};
use crate::node;

/// Arguments of `outlast dev`.
#[derive(Debug, Args)]
pub(crate) struct Dev {
    /// A configuration file, over the defaults of `dev`; `OUTLAST_CONFIG` is not read
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// Where it keeps everything [default: ./.outlast, unless the file names another]
    #[arg(long, value_name = "DIR")]
    data: Option<PathBuf>,
    /// Where workers and clients reach it; port 0 takes a free one [default: 127.0.0.1:4001, and 8080 if
    /// it is free]
    #[arg(long, value_name = "ADDRESS")]
    grpc: Option<String>,
    /// Where commands, and programs that speak HTTP, reach it; port 0 takes a free one [default: 127.0.0.1:4002]
    #[arg(long, value_name = "ADDRESS")]
    http: Option<String>,
}

impl Dev {
    pub(crate) fn run(self, global: &Global) -> Result<Exit, Failed> {
        node::run(self.load(config::loader(Profile::Dev, self.config.as_deref())?)?, global)
    }

    fn load(&self, loader: Loader) -> Result<Loaded, Failed> {
        let loaded = config::load(self.flags(loader))?;
        let origin = loaded.shown.iter().find(|it| it.key == "node.data_dir").map(|it| &it.origin);
        if let Some(Origin::Variable(name)) = origin {
            let directory = loaded.config.node.data_dir.display();
            return Err(Failed::usage(format!(
                "{name} names {directory}, which may be that of `outlast serve`"
            ))
            .not_happened("nothing was started")
            .next("say with --data DIR where `outlast dev` is to keep its data"));
        }
        Ok(loaded)
    }

    fn flags(&self, mut loader: Loader) -> Loader {
        if let Some(data) = &self.data {
            loader = loader.flag("--data", "node.data_dir", &data.display().to_string());
        }
        if let Some(grpc) = &self.grpc {
            // Whoever names an address wants that one and no other.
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
