//! The thread for passes that decode rows. They take CPU time that recovery, health checks and clients must
//! not wait for.

use futures_util::FutureExt;
use std::panic::{AssertUnwindSafe, resume_unwind};
use std::sync::LazyLock;
use tokio::sync::{mpsc, oneshot};

/// Number of tasks that can wait for the thread to accept them.
const QUEUE_MAX: usize = 16;

type Spawn = Box<dyn FnOnce() + Send>;

/// The thread outlives its tasks, because the metadata client shares the connections that they open.
static QUEUE: LazyLock<Option<mpsc::Sender<Spawn>>> = LazyLock::new(|| {
    let (sender, mut tasks) = mpsc::channel::<Spawn>(QUEUE_MAX);
    let serve = async move {
        while let Some(spawn) = tasks.recv().await {
            spawn();
        }
    };
    let thread = std::thread::Builder::new().name("bulk".into());
    let started = thread.spawn(move || {
        let mut builder = tokio::runtime::Builder::new_current_thread();
        match builder.enable_all().build_local(Default::default()) {
            Ok(runtime) => runtime.block_on(serve),
            Err(error) => tracing::error!(%error, "cannot run the bulk thread"),
        }
    });
    started.ok().map(|_| sender)
});

/// Runs `work` on the bulk thread, or on this one if there is none. Dropping the future cancels the work, and
/// its panic continues in the caller.
pub async fn run<T: Send + 'static>(work: impl AsyncFnOnce() -> T + Send + 'static) -> T {
    let reserved = match &*QUEUE {
        Some(queue) => queue.reserve().await.ok(),
        None => None,
    };
    let (mut reply, result) = oneshot::channel();
    let spawn = move || {
        tokio::task::spawn_local(async move {
            let outcome = tokio::select! {
                biased;
                () = reply.closed() => return,
                outcome = AssertUnwindSafe(Box::pin(work())).catch_unwind() => outcome,
            };
            let _ = reply.send(outcome);
        });
    };
    match reserved {
        Some(permit) => permit.send(Box::new(spawn)),
        None => spawn(),
    }
    match result.await {
        Ok(Ok(value)) => value,
        Ok(Err(panic)) => resume_unwind(panic),
        Err(stopped) => resume_unwind(Box::new(stopped)),
    }
}
