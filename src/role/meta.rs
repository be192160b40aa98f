//! The metadata node role: builds the node configuration from the arguments and runs the node.

use crate::cli::MetaArgs;
use anyhow::Result;
use meta::run::NodeConfig;
use meta_client::token;

/// Runs a node until it receives a termination signal.
pub(crate) fn run(args: &MetaArgs) -> Result<()> {
    let server_tls = match (&args.tls_cert, &args.tls_key) {
        (Some(cert), Some(key)) => Some(tls::from_files(cert, key)?),
        _ => None,
    };
    let config = NodeConfig {
        id: args.id,
        dir: args.dir.clone(),
        listen: args.listen,
        advertise: args.advertise.clone(),
        tokens: token::read_all(&args.token_file)?,
        init: args.init,
        join: args.join.clone(),
        server_tls,
        client_tls: args.tls_ca.as_deref().map(tls::client_config).transpose()?,
    };
    let until_stdin_closes = args.until_stdin_closes;
    let ended = async move {
        let mut signals = super::Signals::install()?;
        tokio::select! {
            () = signals.termination() => Ok(()),
            () = super::stdin_closed(), if until_stdin_closes => Ok(()),
        }
    };
    Ok(meta::run::run(config, ended)?)
}
