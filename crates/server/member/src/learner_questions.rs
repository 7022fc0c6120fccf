//! Answers the applier's [`LearnerQuestion`]s, by asking the other members.

use crate::applier::ApplierItem;
use node::LearnerQuestion;
use node::loops::ApplierMessage;
use peer::Transport;
use runtime::combiner::Combiner;
use std::sync::Arc;
use std::time::{Duration, Instant};
use telemetry::logging;
use tokio::sync::watch;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);
const PAUSE: Duration = Duration::from_millis(100);

pub struct Links {
    pub member_id: u64,
    pub questions: watch::Receiver<Option<LearnerQuestion>>,
    pub leader: watch::Receiver<u64>,
    pub transport: Transport,
    pub applier: Arc<Combiner<ApplierItem>>,
}

/// Must run on the thread of the peer protocol. Ends with the applier.
pub async fn answer(mut links: Links) {
    while links.questions.changed().await.is_ok() {
        let Some(question) = *links.questions.borrow_and_update() else { continue };
        let learner = ("learner-id", format!("{:x}", question.learner).into());
        logging::info("asking the other members whether they have admitted a learner", std::slice::from_ref(&learner));
        let (is_admitted, source) = find_answer(&links, question).await;
        let fields = [learner, ("admitted", is_admitted.into()), ("source", source.into())];
        logging::info("decided whether a learner is admitted", &fields);
        if links.applier.push(ApplierMessage::LearnerDecided { index: question.index, is_admitted }.into()).is_err() {
            return;
        }
        links.applier.wake();
    }
}

/// The answer, and where it comes from.
async fn find_answer(links: &Links, question: LearnerQuestion) -> (bool, &'static str) {
    let began = Instant::now();
    loop {
        if let Some(is_admitted) = links.transport.has_admitted(question.learner, REQUEST_TIMEOUT).await {
            return (is_admitted, "another member");
        }
        let leader = *links.leader.borrow();
        if let Some(is_admitted) = question.own_answer(links.member_id, leader, began.elapsed()) {
            return (is_admitted, "--max-learners, since no other member has answered");
        }
        tokio::time::sleep(PAUSE).await;
    }
}
