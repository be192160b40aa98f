//! Statements here that may be part of a deadlock over several shards: every worker is asked for its own.

use super::epochs::WORKER_TIME;
use crate::process_state::Shared;
use crate::questions::Question;
use peers::call::{Contender, GiveWay};
use tokio::sync::mpsc::Sender;
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout_at};

impl Shared {
    /// The statements. Those of a worker that does not answer in time are missing, which ends nobody.
    pub(super) async fn contenders(&self) -> Vec<Contender> {
        let answers = self.ask_workers(Question::Contenders).await;
        answers.into_iter().flatten().collect()
    }

    /// What the workers say that answer in time.
    pub(super) async fn ask_workers<T>(
        &self,
        question: impl Fn(oneshot::Sender<T>) -> Question,
    ) -> Vec<T> {
        let ask = |worker: &Sender<Question>| {
            let (reply, answer) = oneshot::channel();
            let sent = worker.try_send(question(reply));
            sent.ok().map(|()| answer)
        };
        let asked: Vec<_> = self.questions.iter().filter_map(ask).collect();
        let until = Instant::now() + WORKER_TIME;
        let mut out = Vec::new();
        for answer in asked {
            if let Ok(Ok(answer)) = timeout_at(until, answer).await {
                out.push(answer);
            }
        }
        out
    }

    /// Ends one of them, and with it its transaction; false if it has ended.
    pub(crate) async fn give_way(&self, one: GiveWay) -> bool {
        if one.proxy != self.peers.me().registered().incarnation {
            return false;
        }
        for worker in &self.questions {
            let (reply, answer) = oneshot::channel();
            let sent = worker.try_send(Question::GiveWay(one.number, reply));
            if sent.is_ok() && matches!(answer.await, Ok(true)) {
                return true;
            }
        }
        false
    }
}
