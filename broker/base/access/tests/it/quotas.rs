//! Which limits count for a principal, and how its balances follow them.

use std::num::NonZeroU64;

use levada_access::{AccessChange, Balances, Quota, Quotas};
use levada_model::{Principal, Tick};
use proptest::collection::vec;
use proptest::prelude::{prop_assert, proptest};

use crate::{image, seeded, subject};

const HUNDRED: NonZeroU64 = NonZeroU64::new(100).expect("not zero");

#[test]
fn a_limit_is_the_own_one_else_the_highest_of_the_groups_else_that_of_everyone() {
    let groups = Some([subject("group:low"), subject("group:high")].into());
    let limits = [
        ("a", Quota::BytesIn, 1),
        ("group:low", Quota::BytesIn, 5),
        ("group:low", Quota::BytesOut, 2),
        ("group:high", Quota::BytesOut, 3),
        ("group:other", Quota::Requests, 8),
        ("everyone", Quota::BytesOut, 9),
        ("everyone", Quota::Requests, 4),
    ];
    let mut changes =
        Vec::from(limits.map(|(to, quota, limit)| AccessChange::SetQuota(subject(to), quota, NonZeroU64::new(limit))));
    changes.push(AccessChange::PutPrincipal { name: subject("a"), groups, disabled: None });
    let image = image(&changes);
    let own = image.quotas_of(&Principal::named("a"));
    assert_eq!(Quota::ALL.map(|quota| own.get(quota).map_or(0, NonZeroU64::get)), [1, 3, 4, 0, 0]);
    assert!(image.quotas_of(&Principal::operator()).is_empty(), "no quota locks the operator out");
}

#[test]
fn a_request_of_any_size_passes_and_the_next_waits_for_the_debt() {
    let mut balances = Balances::default();
    balances.check(Quota::BytesIn, HUNDRED, Tick(0)).expect("the balance is full");
    balances.charge(Quota::BytesIn, HUNDRED, 350.0, Tick(0));
    let exceeded = balances.check(Quota::BytesIn, HUNDRED, Tick(0)).expect_err("it is in debt");
    assert_eq!(exceeded.wait.as_millis(), 2_501);
    balances.check(Quota::BytesOut, HUNDRED, Tick(0)).expect("each quota has its own balance");
    balances.check(Quota::BytesIn, HUNDRED, Tick(2_500)).expect_err("the balance is zero");
    balances.check(Quota::BytesIn, HUNDRED, Tick(2_501)).expect("the wait was right");

    let mut quotas = Quotas::default();
    quotas.set(Quota::BytesIn, Some(HUNDRED));
    assert!(!balances.are_full(&quotas, Tick(3_400)) && balances.are_full(&quotas, Tick(3_600)));
    balances.charge(Quota::BytesIn, HUNDRED, 100.0, Tick(1_000_000));
    balances.check(Quota::BytesIn, HUNDRED, Tick(1_000_000)).expect_err("a pause saves only one second's worth");
}

#[test]
fn a_lower_quota_makes_no_debt_of_what_was_allowed_and_a_higher_one_shortens_the_wait() {
    for (used, new, wait_ms) in [(100.0, 1, 1), (300.0, 10, 2_001), (300.0, 200, 501)] {
        let mut balances = Balances::default();
        let new = NonZeroU64::new(new).expect("not zero");
        balances.charge(Quota::Requests, HUNDRED, used, Tick(0));
        assert_eq!(balances.check(Quota::Requests, new, Tick(0)).expect_err("it is used up").wait.as_millis(), wait_ms);
        balances.check(Quota::Requests, new, Tick(wait_ms as u64 + 1)).expect("the wait is over");
        balances.charge(Quota::Requests, new, new.get() as f64, Tick(wait_ms as u64 + 1));
        balances.check(Quota::Requests, new, Tick(wait_ms as u64 + 1)).expect_err("the new rate applies");
    }
}

#[test]
fn small_requests_get_a_quarter_of_the_quota_while_a_large_one_is_paid_for() {
    let mut balances = Balances::default();
    let mut passed = 0;
    balances.charge_incoming(HUNDRED, 10_000, Tick(0));
    for now in (0..10_000).step_by(100).map(Tick) {
        balances.check_incoming(HUNDRED, 26, now).expect_err("it is not small");
        while balances.check_incoming(HUNDRED, 5, now).is_ok() {
            balances.charge_incoming(HUNDRED, 5, now);
            passed += 5;
        }
    }
    assert_eq!(passed, 25 + 10 * 25);
    let wait = balances.check(Quota::BytesIn, HUNDRED, Tick(10_000)).expect_err("it is in debt").wait;
    assert_eq!(wait.as_secs(), (10_000 + passed - 100) / 100 - 10, "they are paid for too");
}

proptest! {
    #![proptest_config(seeded(200))]

    #[test]
    fn what_has_passed_before_a_request_is_below_the_quota_for_that_time(steps in vec((0..300_u64, 1..200_u64), 1..100)) {
        let mut balances = Balances::default();
        let mut now = 0;
        let mut passed = 0;
        for (pause, size) in steps {
            now += pause;
            if balances.check(Quota::BytesIn, HUNDRED, Tick(now)).is_ok() {
                prop_assert!(passed * 10 <= now + 1_000, "{passed} bytes in {now} ms");
                balances.charge(Quota::BytesIn, HUNDRED, size as f64, Tick(now));
                passed += size;
            }
        }
    }
}
