//! What `backup` and `restore` share: locations, sizes, and the progress bar for bytes.

use crate::CliError;
use crate::cli::Format;
use backup::TransferProgress;
use catalog::backup::BackupDestination;
use indicatif::{HumanBytes, ProgressBar, ProgressStyle};
use std::path::{Path, PathBuf};
use std::time::Duration;

/// How often progress is read.
pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Builds a destination whose paths do not depend on the current directory.
pub(crate) fn destination(
    location: &str,
    key_file: &Option<PathBuf>,
) -> Result<BackupDestination, CliError> {
    let absolute = |path: &Path| {
        let path = std::path::absolute(path).map_err(|e| format!("{}: {e}", path.display()))?;
        Ok::<_, String>(path.components().collect::<PathBuf>().display().to_string())
    };
    Ok(BackupDestination {
        location: if location.contains("://") {
            location.trim_end_matches('/').into()
        } else {
            absolute(location.as_ref())?
        },
        key_file: key_file.as_deref().map(absolute).transpose()?,
    })
}

/// Formats a number of bytes.
pub(crate) fn size(bytes: u64) -> String {
    HumanBytes(bytes).to_string()
}

/// Parses a rate in MiB per second. Returns bytes per second.
pub(crate) fn parse_rate(text: &str) -> Result<u64, String> {
    let mib = text
        .parse::<f64>()
        .ok()
        .filter(|mib| *mib >= 0.001 || *mib == 0.0);
    mib.map(|mib| (mib * f64::from(1 << 20)) as u64)
        .ok_or("expected MiB per second, such as 50".into())
}

/// A progress bar on standard error, if that is a terminal. It disappears when it is dropped.
pub(crate) struct ByteBar(ProgressBar);

impl ByteBar {
    pub(crate) fn new(format: Format) -> Self {
        let bar = if format == Format::Table {
            ProgressBar::new(0)
        } else {
            ProgressBar::hidden()
        };
        let style = ProgressStyle::with_template("{bar:32} {bytes:>10} of {total_bytes}  {msg}");
        Self(
            bar.with_style(
                style
                    .unwrap_or_else(|_| ProgressStyle::default_bar())
                    .progress_chars("##-"),
            ),
        )
    }

    /// Shows `progress` while `work` runs.
    pub(crate) async fn follow<T>(
        self,
        progress: &TransferProgress,
        work: impl Future<Output = T>,
    ) -> T {
        let mut work = std::pin::pin!(work);
        loop {
            if let Ok(result) = tokio::time::timeout(POLL_INTERVAL, &mut work).await {
                return result;
            }
            for warning in progress.take_warnings() {
                self.0.suspend(|| eprintln!("warning: {warning}"));
            }
            let now = progress.get();
            self.0.set_length(now.total_bytes.max(now.done_bytes));
            self.0.set_position(now.done_bytes);
            self.0.set_message(now.stage.clone());
        }
    }
}

impl Drop for ByteBar {
    fn drop(&mut self) {
        self.0.finish_and_clear();
    }
}
