//! Waiting for all of several futures, or for the first.
//!
//! These combinators poll in a fixed order, which makes them deterministic. So do `tokio::join!`,
//! `futures::join!`, `select_biased!`, and `tokio::select!` with `biased;`.

use std::collections::BTreeSet;
use std::fmt;
use std::future::Future;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context as Poller, Poll, Wake, Waker};

/// Which of two futures was first, with its output: see [`select2`].
///
/// ```
/// # use outlast_sdk::Either;
/// let who: Either<&str, u32> = Either::First("ann");
/// assert_eq!(who, Either::First("ann"));
/// ```
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Either<A, B> {
    /// The first argument was first, or both were ready.
    First(A),
    /// The second argument was first.
    Second(B),
}

/// Waits for all futures and returns their outputs in input order.
///
/// ```
/// # use outlast_sdk::{activity, all, ActivityContext, Context, Failure};
/// # #[activity]
/// # async fn resize(_: ActivityContext, page: u32) -> Result<u32, Failure> { Ok(page) }
/// # async fn example(ctx: Context) -> Result<(), Failure> {
/// let pages = all((1..=9).map(|page| ctx.call(resize, page))).await;
/// let pages = pages.into_iter().collect::<Result<Vec<u32>, _>>()?;
/// # Ok(())
/// # }
/// ```
pub fn all<F: Future>(futures: impl IntoIterator<Item = F>) -> All<F> {
    let members: Vec<_> = futures.into_iter().map(|future| Member::Waiting(Box::pin(future))).collect();
    let woken = (0..members.len()).collect();
    All {
        waiting: members.len(),
        members,
        bells: Arc::new(WakeSet(Mutex::new(WakeState { woken, whole: None }))),
    }
}

/// Waits for the first future to finish and returns its index and output. The others are dropped.
///
/// ```
/// # use outlast_sdk::{activity, first, ActivityContext, Context, Failure};
/// # #[activity]
/// # async fn ask(_: ActivityContext, mirror: String) -> Result<String, Failure> { Ok(mirror) }
/// # async fn example(ctx: Context) -> Result<(), Failure> {
/// let mirrors = ["north", "south"];
/// let (number, answer) = first(mirrors.map(|mirror| ctx.call(ask, mirror))).await;
/// println!("{} answered {}", mirrors[number], answer?);
/// # Ok(())
/// # }
/// ```
///
/// Never resolves if there are no futures.
pub fn first<F: Future>(futures: impl IntoIterator<Item = F>) -> First<F> {
    First { members: futures.into_iter().map(Box::pin).collect() }
}

/// Waits for the first of two; the other is dropped.
///
/// ```
/// # use outlast_sdk::{select2, Context, Either, Failure};
/// # use std::time::Duration;
/// # async fn example(ctx: Context) -> Result<(), Failure> {
/// let answer = ctx.wait_event::<String>("answer");
/// match select2(answer, ctx.timer(Duration::from_secs(60))).await {
///     Either::First(answer) => println!("{}", answer?),
///     Either::Second(()) => println!("nobody answered"),
/// }
/// # Ok(())
/// # }
/// ```
pub fn select2<A: Future, B: Future>(first: A, second: B) -> Select2<A, B> {
    Select2 { first: Box::pin(first), second: Box::pin(second) }
}

enum Member<F: Future> {
    Waiting(Pin<Box<F>>),
    Ready(Option<F::Output>),
}

/// Tracks which members were woken. Polling every member on each wake would take quadratic time.
struct WakeSet(Mutex<WakeState>);

struct WakeState {
    woken: BTreeSet<usize>,
    /// Waker of the combined future.
    whole: Option<Waker>,
}

impl WakeSet {
    fn lock(&self) -> MutexGuard<'_, WakeState> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The first member, from `from` on, that was woken since it was polled.
    fn next(&self, from: usize) -> Option<usize> {
        let woken = &mut self.lock().woken;
        let next = woken.range(from..).next().copied()?;
        woken.remove(&next);
        Some(next)
    }
}

/// Waker of one member.
struct MemberWaker {
    bells: Arc<WakeSet>,
    member: usize,
}

impl Wake for MemberWaker {
    fn wake(self: Arc<Self>) {
        let whole = {
            let mut woken = self.bells.lock();
            woken.woken.insert(self.member);
            woken.whole.clone()
        };
        whole.into_iter().for_each(Waker::wake);
    }
}

/// The future of [`all`].
///
/// ```
/// # use outlast_sdk::*;
/// # use std::time::Duration;
/// # async fn example(ctx: Context) {
/// let both: All<Timer> = all([1, 2].map(|days| ctx.timer(Duration::from_secs(days * 86_400))));
/// both.await;
/// # }
/// ```
#[must_use = "futures do nothing unless awaited"]
pub struct All<F: Future> {
    members: Vec<Member<F>>,
    /// How many members have no output yet.
    waiting: usize,
    bells: Arc<WakeSet>,
}

impl<F: Future> fmt::Debug for All<F> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("All").field("members", &self.members.len()).finish()
    }
}

// The members are boxed, so moving this moves no future.
impl<F: Future> Unpin for All<F> {}

impl<F: Future> Future for All<F> {
    type Output = Vec<F::Output>;

    fn poll(mut self: Pin<&mut Self>, poller: &mut Poller<'_>) -> Poll<Self::Output> {
        let this = &mut *self;
        let replaced = this.bells.lock().whole.replace(poller.waker().clone());
        drop(replaced);
        // Poll in argument order, including members woken by an earlier one.
        let mut from = 0;
        while let Some(number) = this.bells.next(from) {
            from = number + 1;
            let Some(Member::Waiting(future)) = this.members.get_mut(number) else { continue };
            let member_waker =
                Waker::from(Arc::new(MemberWaker { bells: Arc::clone(&this.bells), member: number }));
            if let Poll::Ready(output) = future.as_mut().poll(&mut Poller::from_waker(&member_waker)) {
                this.members[number] = Member::Ready(Some(output));
                this.waiting -= 1;
            }
        }
        if this.waiting > 0 {
            return Poll::Pending;
        }
        let outputs = this.members.iter_mut().filter_map(|member| match member {
            Member::Waiting(_) => None,
            Member::Ready(output) => output.take(),
        });
        Poll::Ready(outputs.collect())
    }
}

/// The future of [`first`].
///
/// ```
/// # use outlast_sdk::*;
/// # use std::time::Duration;
/// # async fn example(ctx: Context) {
/// let sooner: First<Timer> = first([60, 5].map(|seconds| ctx.timer(Duration::from_secs(seconds))));
/// let (which, ()) = sooner.await;
/// # }
/// ```
#[derive(Debug)]
#[must_use = "futures do nothing unless awaited"]
pub struct First<F> {
    members: Vec<Pin<Box<F>>>,
}

impl<F: Future> Future for First<F> {
    type Output = (usize, F::Output);

    fn poll(mut self: Pin<&mut Self>, poller: &mut Poller<'_>) -> Poll<Self::Output> {
        for (number, member) in self.members.iter_mut().enumerate() {
            if let Poll::Ready(output) = member.as_mut().poll(poller) {
                return Poll::Ready((number, output));
            }
        }
        Poll::Pending
    }
}

/// The future of [`select2`].
///
/// ```
/// # use outlast_sdk::*;
/// # use std::time::Duration;
/// # async fn example(ctx: Context) {
/// let race: Select2<_, Timer> = select2(ctx.wait_event::<u32>("bid"), ctx.timer(Duration::from_secs(60)));
/// let was_bid = matches!(race.await, Either::First(_));
/// # }
/// ```
#[derive(Debug)]
#[must_use = "futures do nothing unless awaited"]
pub struct Select2<A, B> {
    first: Pin<Box<A>>,
    second: Pin<Box<B>>,
}

impl<A: Future, B: Future> Future for Select2<A, B> {
    type Output = Either<A::Output, B::Output>;

    fn poll(mut self: Pin<&mut Self>, poller: &mut Poller<'_>) -> Poll<Self::Output> {
        if let Poll::Ready(output) = self.first.as_mut().poll(poller) {
            return Poll::Ready(Either::First(output));
        }
        self.second.as_mut().poll(poller).map(Either::Second)
    }
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;
    use std::future::poll_fn;
    use std::pin::pin;

    use tokio::sync::oneshot;

    use super::*;

    #[test]
    fn all_polls_woken_members_in_argument_order() {
        let polled = RefCell::new(Vec::new());
        let (mut senders, receivers): (Vec<_>, Vec<_>) = (0..4).map(|_| oneshot::channel()).unzip();
        let members = receivers.into_iter().enumerate().map(|(number, mut receiver)| {
            let polled = &polled;
            poll_fn(move |poller| {
                polled.borrow_mut().push(number);
                Pin::new(&mut receiver).poll(poller)
            })
        });
        let mut all = pin!(all(members));
        let mut poll = || all.as_mut().poll(&mut Poller::from_waker(Waker::noop()));
        assert!(poll().is_pending());
        assert_eq!(polled.take(), [0, 1, 2, 3]);
        for number in [3, 1] {
            senders.remove(number).send(number).expect("it is waited for");
        }
        assert!(poll().is_pending());
        assert_eq!(polled.take(), [1, 3]);
        senders.drain(..).for_each(|sender| sender.send(0).expect("it is waited for"));
        let Poll::Ready(outputs) = poll() else { panic!("all have their outputs") };
        assert_eq!(outputs, [Ok(0), Ok(1), Ok(0), Ok(3)]);
        assert_eq!(polled.take(), [0, 2]);
    }
}
