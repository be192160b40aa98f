//! `shardctl version`: prints the versions of shardctl and the proxy, and the catalog epoch.

use crate::CliResult;
use crate::cli::Format;
use crate::client::Client;
use crate::output::json;
use admin_types::version::VersionView;

pub(crate) async fn run(client: &Client) -> CliResult {
    let v: VersionView = client.get("/v1/version").await?;
    if client.format == Format::Json {
        return json(&v);
    }
    println!("shardctl {}", env!("CARGO_PKG_VERSION"));
    println!("proxy    {}, catalog epoch {}", v.version, v.epoch);
    println!("catalog format {}", v.catalog_format);
    Ok(0)
}
