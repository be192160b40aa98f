//! `shardctl proxy drain`: takes a proxy out of service, and waits for its sessions to end.

use crate::cli::{ChangeOptions, Format, WaitOption};
use crate::client::Client;
use crate::output::json;
use crate::{CliError, CliResult, interrupt};
use admin_types::command::AdminCommand;
use admin_types::counters::CounterList;
use clap::Args;
use meta_client::ProxyView;
use std::time::Duration;
use supervisor::Backoff;

const POLL_INTERVAL: Duration = Duration::from_millis(200);

#[derive(Debug, Args)]
pub(crate) struct DrainArgs {
    /// Name, address or incarnation of the proxy, from `shardctl proxy list`.
    #[arg(value_name = "NAME")]
    proxy: String,
    /// Accept connections again.
    #[arg(long)]
    undo: bool,
    #[command(flatten)]
    wait: WaitOption,
    /// Fail if sessions are left after this time. The proxy stays drained.
    #[arg(long, value_name = "DURATION", default_value = "5m", value_parser = humantime::parse_duration)]
    timeout: Duration,
    #[command(flatten)]
    options: ChangeOptions,
}

pub(super) async fn run(client: &Client, args: &DrainArgs) -> CliResult {
    let list: Vec<ProxyView> = client.get("/v1/proxies").await?;
    let proxy = find(&list, &args.proxy)?;
    let command = AdminCommand::Drain {
        incarnation: proxy.incarnation,
        draining: !args.undo,
    };
    if args.undo || !args.wait.applies(&args.options) {
        return client.execute(command, &args.options, None).await;
    }
    let response = client.submit(command, &args.options, None).await?;
    interrupt::set_notice(format!("proxy {} keeps draining", proxy.name));
    client.say(&format!(
        "Waiting for the sessions of proxy {} to end.",
        proxy.name
    ));
    wait(client, proxy, args.timeout).await?;
    if client.format == Format::Json {
        return json(&response);
    }
    println!("Drained proxy {}: it has no sessions.", proxy.name);
    Ok(0)
}

fn find<'a>(list: &'a [ProxyView], wanted: &str) -> Result<&'a ProxyView, String> {
    let is_match = |p: &&ProxyView| {
        p.name == wanted || p.address == wanted || p.incarnation.to_string() == wanted
    };
    let found: Vec<_> = list.iter().filter(is_match).collect();
    match found[..] {
        [one] => Ok(one),
        [] => Err(format!(
            "there is no proxy {wanted}; see `shardctl proxy list`"
        )),
        _ => {
            let describe = |p: &&ProxyView| format!("{} at {}", p.incarnation, p.address);
            let all = Vec::from_iter(found.iter().map(describe)).join(", ");
            Err(format!(
                "several proxies match {wanted}; name one by its incarnation: {all}"
            ))
        }
    }
}

async fn wait(client: &Client, proxy: &ProxyView, timeout: Duration) -> Result<(), CliError> {
    let mut retries = Backoff::fixed(POLL_INTERVAL).within(timeout);
    while let Some(why) = obstacle(client, proxy).await? {
        if !retries.wait().await {
            let name = &proxy.name;
            let timeout = humantime::format_duration(timeout);
            let text = format!(
                "after {timeout}, proxy {name} {why}. It keeps draining: wait again, or see \
                 `shardctl session list`"
            );
            return Err(text.into());
        }
    }
    Ok(())
}

/// Says why a proxy is not known to be drained yet; `None` if it is drained or has exited.
async fn obstacle(client: &Client, proxy: &ProxyView) -> Result<Option<String>, CliError> {
    let list: CounterList = client.get("/v1/counters").await?;
    // A proxy with an embedded metadata node replies with incarnation 0.
    let mut replies = list.proxies.iter();
    if let Some(counters) = replies.find(|p| {
        p.incarnation == proxy.incarnation || (p.incarnation == 0 && p.proxy == proxy.name)
    }) {
        if counters.counts.get("draining") == Some(&0) {
            return Ok(Some("still accepts clients".to_string()));
        }
        let sessions = counters.sessions;
        return Ok((sessions > 0).then(|| format!("still has open sessions ({sessions})")));
    }
    let registered: Vec<ProxyView> = client.get("/v1/proxies").await?;
    let is_same = |p: &&ProxyView| (&p.name, &p.address) == (&proxy.name, &proxy.address);
    match registered.iter().find(is_same) {
        None => Ok(None),
        Some(now) if now.incarnation == proxy.incarnation => Ok(Some("does not reply".to_string())),
        Some(_) => {
            let name = &proxy.name;
            Err(format!("proxy {name} has restarted and accepts clients; drain it again").into())
        }
    }
}
