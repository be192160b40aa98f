//! What a worker answers to other threads.

use super::Worker;
use super::lock_waits::GivesWay;
use crate::metrics::count;
use crate::questions::{Behind, Epoch, Question};
use peers::call::epochs::WorkerBehind;
use std::rc::Rc;
use tokio::sync::mpsc;

impl Worker {
    /// Answers questions for as long as the runtime lives.
    pub(crate) fn answer(self: Rc<Self>, mut questions: mpsc::Receiver<Question>) {
        supervisor::spawn_local("worker_requests", async move || {
            while let Some(question) = questions.recv().await {
                // Who asked may have gone.
                let _ = match question {
                    Question::Behind(epoch, reply) => reply.send(self.behind(&epoch)).is_ok(),
                    Question::Contenders(reply) => reply.send(self.lock_waits.contenders()).is_ok(),
                    Question::Digests(asked, reply) => {
                        let digests = self.recorder.digests(&asked, &self.catalog());
                        reply.send(digests).is_ok()
                    }
                    Question::Partitions(reply) => reply.send(self.recorder.partitions()).is_ok(),
                    Question::GiveWay(number, reply) => reply.send(self.give_way(number)).is_ok(),
                };
                supervisor::succeeded();
            }
        });
    }

    fn give_way(&self, number: u64) -> bool {
        match self.lock_waits.give_way(number) {
            GivesWay::Now => {
                count(&self.shared.metrics.deadlocks);
                true
            }
            GivesWay::Already => true,
            GivesWay::IsOver => false,
        }
    }

    fn behind(&self, q: &Epoch) -> Behind {
        let (worker, epoch) = (self.index, self.epoch());
        let now = self.shared.registry.now_ms();
        let concerns = |m: &router::Mentions| q.tables.iter().any(|t| m.may_mean(t));
        Behind {
            worker: (epoch < q.epoch).then_some(WorkerBehind { worker, epoch }),
            statements: self.in_use.before(q.epoch, now, q.except, concerns),
        }
    }
}
