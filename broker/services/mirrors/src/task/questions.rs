//! The questions for the database's position. One question serves all queries that began to wait before it.
//!
//! Not here: asking the database (`watch`), and reaching a position (`follow`).

use std::collections::VecDeque;

use levada_model::Timestamp;
use levada_postgres::Lsn;
use levada_threads::WatchedValue;

/// The maximum number of open questions. Beyond it, a new question replaces the newest.
const OPEN_MAX: usize = 1_024;

#[derive(Default)]
pub(crate) struct Questions {
    /// The number of the last question that has begun, and whether a query waits for the next one.
    asked: WatchedValue<(u64, bool)>,
    /// The questions whose position the mirror has not reached, oldest first.
    open: WatchedValue<VecDeque<Question>>,
    /// The number of the last question that it has reached, and why it cannot reach more now.
    reached: WatchedValue<(u64, Option<String>)>,
}

/// All transactions that had committed at a time are before a position.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Question {
    pub(super) number: u64,
    pub(super) asked_at: Timestamp,
    pub(super) position: Lsn,
}

impl Questions {
    /// Waits until the mirror has reached a question that begins after this call, so that the tables have all earlier
    /// commits of the database. It fails at once while the mirror cannot work, and has no time limit otherwise.
    pub(crate) async fn reach_present(&self) -> Result<(), String> {
        let number = self.asked.modify(|(asked, is_wanted)| {
            *is_wanted = true;
            *asked + 1
        });
        self.reached
            .wait_for(|(reached, obstacle)| if *reached >= number { Some(Ok(())) } else { obstacle.clone().map(Err) })
            .await
    }

    /// Returns when a query waits for the next question.
    pub(super) async fn wanted(&self) {
        self.asked.wait_for(|(_, is_wanted)| is_wanted.then_some(())).await;
    }

    /// The number of a question that is about to be sent.
    pub(super) fn begin(&self) -> u64 {
        self.asked.modify(|asked| {
            *asked = (asked.0 + 1, false);
            asked.0
        })
    }

    pub(super) fn add(&self, question: Question) {
        self.open.modify(|open| {
            open.truncate(OPEN_MAX - 1);
            open.push_back(question);
        });
    }

    /// The next attempt may have another server, with other positions.
    pub(super) fn forget_open(&self) {
        self.open.modify(VecDeque::clear);
    }

    pub(super) fn oldest(&self) -> Option<Question> {
        self.open.read(|open| open.front().copied())
    }

    /// Returns when there is an open question.
    pub(super) async fn any_open(&self) {
        self.open.wait_for(|open| open.front().map(drop)).await;
    }

    /// The newest open question that a commit at this position reaches.
    pub(super) fn newest_within(&self, position: Lsn) -> Option<Question> {
        self.open.read(|open| open.iter().take_while(|question| question.position <= position).last().copied())
    }

    pub(super) fn reach(&self, question: Question) {
        self.open.modify(|open| open.retain(|other| other.number > question.number));
        self.reached.modify(|reached| reached.0 = question.number);
    }

    pub(super) fn reached(&self) -> u64 {
        self.reached.read(|(reached, _)| *reached)
    }

    /// Ends all waits at once with this cause, until they are [accepted](Self::accept) again.
    pub(super) fn refuse(&self, cause: String) {
        self.reached.modify(|(_, obstacle)| *obstacle = Some(cause));
    }

    pub(super) fn accept(&self) {
        self.reached.modify(|(_, obstacle)| *obstacle = None);
    }
}

#[cfg(test)]
mod tests {
    use std::pin::{Pin, pin};
    use std::task::{Context, Poll, Waker};

    use super::*;

    fn poll<T>(future: Pin<&mut impl Future<Output = T>>) -> Poll<T> {
        future.poll(&mut Context::from_waker(Waker::noop()))
    }

    fn add(questions: &Questions, number: u64, position: u64) {
        questions.add(Question { number, asked_at: Timestamp(0), position: Lsn(position) });
    }

    #[test]
    fn one_question_serves_all_earlier_queries_and_no_later_one() {
        let questions = Questions::default();
        let mut first = pin!(questions.reach_present());
        let mut second = pin!(questions.reach_present());
        assert!(poll(first.as_mut()).is_pending() && poll(second.as_mut()).is_pending());
        let number = questions.begin();
        assert!(poll(pin!(questions.wanted())).is_pending());
        let mut late = pin!(questions.reach_present());
        assert!(poll(late.as_mut()).is_pending() && poll(pin!(questions.wanted())).is_ready());
        add(&questions, number, 10);
        add(&questions, questions.begin(), 20);

        assert_eq!(questions.newest_within(Lsn(9)), None);
        questions.reach(questions.newest_within(Lsn(19)).unwrap());
        assert_eq!([poll(first), poll(second)], [Poll::Ready(Ok(())), Poll::Ready(Ok(()))]);
        assert!(poll(late.as_mut()).is_pending());

        questions.refuse("no connection".to_owned());
        assert_eq!(poll(late), Poll::Ready(Err("no connection".to_owned())));
    }

    #[test]
    fn a_long_copy_keeps_the_oldest_questions_and_the_newest() {
        let questions = Questions::default();
        (1..=5_000).for_each(|number| add(&questions, number, number));
        assert_eq!(questions.open.read(VecDeque::len), OPEN_MAX);
        assert_eq!(questions.oldest().unwrap().number, 1);
        assert_eq!(questions.newest_within(Lsn(5_000)).unwrap().number, 5_000);
    }
}
