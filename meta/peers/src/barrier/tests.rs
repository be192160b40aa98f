//! Tests of the barrier state machine.

use super::*;
use crate::call::epochs::LaggingWorker;
use meta_client::ProxyView;

const TIMEOUTS: BarrierTimeouts = BarrierTimeouts {
    statements: Duration::from_secs(50),
    unresponsive: Duration::from_secs(4),
};

fn proxy(incarnation: u64, epoch: Option<u64>) -> ProxyView {
    ProxyView {
        incarnation,
        name: format!("p{incarnation}"),
        address: "a".into(),
        version: "1".into(),
        since_ms: 0,
        epoch,
        silent_ms: None,
        draining: false,
        peer: None,
        number: 0,
        resharding_worker: false,
    }
}

fn reply(incarnation: u64, result: Result<EpochLag, PeerError>) -> PeerOutcome<EpochLag> {
    PeerOutcome {
        proxy: proxy(incarnation, None),
        result,
    }
}

fn round_of(per_proxy: Vec<PeerOutcome<EpochLag>>) -> PeerReplies<EpochLag> {
    PeerReplies {
        per_proxy,
        stale: None,
    }
}

fn used_by(session: u32, for_ms: u64) -> EpochLag {
    EpochLag {
        workers: Vec::new(),
        statements: vec![StaleStatement {
            session,
            epoch: 6,
            for_ms,
        }],
    }
}

fn late() -> Result<EpochLag, PeerError> {
    Err(PeerError::TimedOut(1_000))
}

/// A barrier for epoch 7, and a function from elapsed seconds to instants.
fn barrier() -> (Barrier, impl Fn(u64) -> Instant) {
    let start = Instant::now();
    let at = move |seconds| start + Duration::from_secs(seconds);
    (Barrier::new(7, TIMEOUTS, start), at)
}

#[test]
fn passes_immediately_without_lag() {
    let (mut b, at) = barrier();
    let all = round_of(vec![
        reply(1, Ok(EpochLag::default())),
        reply(2, Ok(EpochLag::default())),
    ]);
    assert_eq!(b.round(all, at(0)), Round::Reached);
}

#[test]
fn a_statement_is_waited_for_until_the_lock_wait_timeout_and_then_named() {
    let (mut b, at) = barrier();
    let one = |s: u64| {
        round_of(vec![
            reply(1, Ok(EpochLag::default())),
            reply(2, Ok(used_by(9, s * 1_000))),
        ])
    };
    assert_eq!(b.round(one(3), at(1)), Round::Again { pause: false });
    assert_eq!(b.round(one(51), at(49)), Round::Again { pause: false });
    let Round::Failed(why) = b.round(one(53), at(50)) else {
        panic!("the barrier is still waiting");
    };
    assert_eq!(
        why.to_string(),
        "session 9 of proxy p2 has been using it for 53 s"
    );
    // The statement ends exactly at the timeout.
    let (mut b, at) = barrier();
    b.round(one(3), at(1));
    let done = round_of(vec![reply(2, Ok(EpochLag::default()))]);
    assert_eq!(b.round(done, at(50)), Round::Reached);
}

#[test]
fn an_unresponsive_proxy_times_out_unless_it_is_fenced() {
    let (mut b, at) = barrier();
    let one = || round_of(vec![reply(1, Ok(EpochLag::default())), reply(2, late())]);
    assert_eq!(b.round(one(), at(0)), Round::Again { pause: true });
    assert_eq!(b.round(one(), at(3)), Round::Again { pause: true });
    let Round::Failed(why) = b.round(one(), at(4)) else {
        panic!("the barrier is still waiting");
    };
    assert!(why.to_string().contains("proxy p2 did not reply"), "{why}");
    let (mut b, at) = barrier();
    b.round(one(), at(0));
    let fenced = round_of(vec![reply(1, Ok(EpochLag::default()))]);
    assert_eq!(b.round(fenced, at(3)), Round::Reached);
}

#[test]
fn a_reply_resets_the_timeout() {
    let (mut b, at) = barrier();
    b.round(round_of(vec![reply(2, late())]), at(0));
    b.round(round_of(vec![reply(2, Ok(used_by(9, 1)))]), at(3));
    let again = b.round(round_of(vec![reply(2, late())]), at(5));
    assert_eq!(again, Round::Again { pause: true });
}

#[test]
fn a_proxy_that_reached_the_epoch_may_stop_replying() {
    let (mut b, at) = barrier();
    let first = vec![
        reply(1, Ok(used_by(9, 1))),
        reply(2, Ok(EpochLag::default())),
    ];
    b.round(round_of(first), at(0));
    let second = vec![reply(1, Ok(EpochLag::default())), reply(2, late())];
    assert_eq!(b.round(round_of(second), at(20)), Round::Reached);
}

#[test]
fn a_lagging_worker_is_named() {
    let (mut b, at) = barrier();
    let one = || {
        let workers = vec![LaggingWorker {
            worker: 3,
            epoch: 5,
        }];
        let statements = Vec::new();
        round_of(vec![reply(
            1,
            Ok(EpochLag {
                workers,
                statements,
            }),
        )])
    };
    assert_eq!(b.round(one(), at(0)), Round::Again { pause: true });
    let Round::Failed(why) = b.round(one(), at(4)) else {
        panic!("the barrier is still waiting");
    };
    assert_eq!(
        why.to_string(),
        "worker 3 of proxy p1 is lagging: it still uses catalog epoch 5"
    );
}

#[test]
fn an_older_version_counts_by_the_epoch_that_it_reports() {
    let of = |epoch| {
        round_of(vec![PeerOutcome {
            proxy: proxy(2, epoch),
            result: Err(PeerError::NoPort("0.0.9".into())),
        }])
    };
    let (mut b, at) = barrier();
    assert_eq!(b.round(of(Some(6)), at(0)), Round::Again { pause: true });
    assert_eq!(b.round(of(Some(7)), at(1)), Round::Reached);
    let (mut b, at) = barrier();
    b.round(of(None), at(0));
    assert!(matches!(b.round(of(None), at(4)), Round::Failed(_)));
}

#[test]
fn fails_without_a_current_proxy_list() {
    let (mut b, at) = barrier();
    let old = || PeerReplies {
        per_proxy: vec![reply(1, Ok(EpochLag::default()))],
        stale: Some("service unavailable".to_string()),
    };
    assert_eq!(b.round(old(), at(0)), Round::Again { pause: true });
    let failed = b.round(old(), at(4));
    let why = BarrierError::NoProxyList("service unavailable".into());
    assert_eq!(failed, Round::Failed(why));
}

#[test]
fn calls_wait_no_longer_than_the_remaining_time() {
    let (b, at) = barrier();
    assert_eq!(b.slice(at(0)), SLICE);
    assert_eq!(b.slice(at(50)), Duration::ZERO);
}
