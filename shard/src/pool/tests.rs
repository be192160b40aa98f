//! Tests of slot allocation and waiter order.

use super::*;
use tokio::sync::oneshot;

fn slots(connections_max: usize, pipelines_reserved: usize, pipelines_max: usize) -> Slots {
    let limits = PoolLimits {
        connections_max,
        pipelines_reserved,
        pipelines_max,
        waiters_max: 10,
        wait: Duration::from_secs(1),
        slow_client: Duration::from_secs(1),
    };
    Slots::new(&limits.checked())
}

fn profile() -> Profile {
    Profile {
        class: ConnClass::default(),
        settings: Rc::default(),
        database: None,
    }
}

fn takes(slots: &mut Slots, purpose: Purpose) -> bool {
    slots.take_at_once(purpose, &profile()).is_some()
}

fn waits(slots: &mut Slots, purpose: Purpose) -> oneshot::Receiver<Lease> {
    slots.enqueue(purpose, &profile(), Priority::Normal, Instant::now())
}

#[test]
fn leases_do_not_take_reserved_slots() {
    let mut s = slots(4, 1, 2);
    let leases = (0..10)
        .filter(|_| takes(&mut s, Purpose::Exclusive))
        .count();
    assert_eq!(leases, 3);
    assert!(takes(&mut s, Purpose::Pipeline));
    assert!(!takes(&mut s, Purpose::Pipeline), "the pool is full");
    // A closed pipeline's reserved slot goes to the next pipeline, not to a lease.
    let _lease = waits(&mut s, Purpose::Exclusive);
    s.give_back(Purpose::Pipeline, None);
    assert!(s.next_served().is_none());
    assert!(takes(&mut s, Purpose::Pipeline));
}

#[test]
fn a_waiting_pipeline_goes_first() {
    let mut s = slots(4, 1, 2);
    (0..3).for_each(|_| assert!(takes(&mut s, Purpose::Exclusive)));
    assert!(takes(&mut s, Purpose::Pipeline));
    let _lease = waits(&mut s, Purpose::Exclusive);
    let _pipe = waits(&mut s, Purpose::Pipeline);
    assert!(s.next_served().is_none());
    s.give_back(Purpose::Exclusive, None);
    let (_, purpose, _) = s.next_served().unwrap();
    assert_eq!(purpose, Purpose::Pipeline);
    assert!(s.next_served().is_none());
    s.give_back(Purpose::Exclusive, None);
    let (_, purpose, _) = s.next_served().unwrap();
    assert_eq!(purpose, Purpose::Exclusive);
}

#[test]
fn pipelines_leave_room_for_leases() {
    let mut s = slots(4, 1, 2);
    let pipes = (0..10).filter(|_| takes(&mut s, Purpose::Pipeline)).count();
    assert_eq!(pipes, 2);
    let leases = (0..10)
        .filter(|_| takes(&mut s, Purpose::Exclusive))
        .count();
    assert_eq!(leases, 2);
    for max in 1..4 {
        let mut s = slots(max, 5, 9);
        assert!(takes(&mut s, Purpose::Exclusive), "of {max}");
    }
}

#[test]
fn waiters_are_fifo_and_cancelled_ones_are_skipped() {
    let mut s = slots(1, 0, 0);
    assert!(takes(&mut s, Purpose::Exclusive));
    drop(waits(&mut s, Purpose::Exclusive));
    let mut second = waits(&mut s, Purpose::Exclusive);
    s.give_back(Purpose::Exclusive, None);
    assert!(
        !takes(&mut s, Purpose::Exclusive),
        "an earlier request is waiting"
    );
    let (sender, ..) = s.next_served().unwrap();
    drop(sender);
    assert!(second.try_recv().is_err());
    assert_eq!((s.counts().leased, s.counts().waiting), (1, 0));
}

#[test]
fn lock_holders_pass_only_recent_waiters_without_locks() {
    let mut s = slots(1, 0, 0);
    assert!(takes(&mut s, Purpose::Exclusive));
    let began = Instant::now();
    let later = began + Duration::from_millis(500);
    let mut enqueue = |priority, now| s.enqueue(Purpose::Exclusive, &profile(), priority, now);
    let old = enqueue(Priority::Normal, began);
    let recent = enqueue(Priority::Normal, later);
    let first_holder = enqueue(Priority::LockHolder, later);
    let second_holder = enqueue(Priority::LockHolder, later);
    for expected in [old, first_holder, second_holder, recent] {
        s.give_back(Purpose::Exclusive, None);
        let (sender, ..) = s.next_served().unwrap();
        drop(expected);
        assert!(sender.is_closed());
    }
}

#[test]
fn pipeline_converted_to_lease_frees_its_slot() {
    let mut s = slots(4, 1, 1);
    assert!(takes(&mut s, Purpose::Pipeline));
    let _pipe = waits(&mut s, Purpose::Pipeline);
    assert!(s.next_served().is_none());
    s.convert_to_lease();
    assert!(s.next_served().is_some());
    let counts = s.counts();
    assert_eq!((counts.leased, counts.pipelines), (1, 1));
}

#[test]
fn newest_connection_is_evicted_when_all_are_in_use() {
    let hour = Duration::from_secs(3600);
    // Use future times, so that no connection looks long idle however slowly the test runs.
    let now = Instant::now();
    let later = Instant::now() + hour;
    let in_use = [later, later + hour * 2, later + hour];
    assert_eq!(slots::eviction_victim(in_use.into_iter(), now), Some(1));
    let one_unused = [later, later + hour, now - Duration::from_secs(1)];
    assert_eq!(slots::eviction_victim(one_unused.into_iter(), now), Some(2));
    let one_busy = [60, 0, 40].map(|ms| now - Duration::from_millis(ms));
    assert_eq!(slots::eviction_victim(one_busy.into_iter(), now), Some(2));
    assert_eq!(slots::eviction_victim([].into_iter(), now), None);
}
