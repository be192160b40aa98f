//! `quickstart --stream`: enables the change stream through the admin API.

use admin_types::command::{AdminCommand, CommandRequest, CommandResponse};
use admin_types::stream::{StreamPhase, StreamView};
use anyhow::{Result, bail};
use meta_client::http::Http;
use meta_client::token;
use std::path::Path;
use std::time::Duration;
use supervisor::Backoff;

const TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Enables the stream unless it exists, and waits until consumers can attach.
pub(super) async fn enable(dir: &Path, admin: &str) -> Result<()> {
    let http = Http::new(&token::read(&dir.join("token"))?, None)?.on_behalf_of("quickstart");
    let mut retries = Backoff::fixed(POLL_INTERVAL).within(TIMEOUT);
    loop {
        let view: Option<StreamView> = http.get(admin, "/v1/stream", TIMEOUT).await?;
        let Some(view) = view else {
            let request = CommandRequest::new(AdminCommand::EnableStream(Default::default()));
            let _: CommandResponse = http.post(admin, "/v1/commands", &request, TIMEOUT).await?;
            continue;
        };
        if view.state == StreamPhase::Running {
            return Ok(());
        }
        if view.state == StreamPhase::Stopped || !retries.wait().await {
            bail!(
                "the change stream is not running: {}",
                view.problem.unwrap_or_default()
            );
        }
    }
}
