//! Tokens, sessions, login codes and tickets on one node.

use std::sync::atomic::AtomicUsize;

use levada_access::{Credential, Verifier};
use levada_engine::{AccessOptions, LoginMode, OpenError, RecentLogin, new_operator_token};
use levada_harness::{simulate, ticket_scope};
use levada_model::CredentialId;
use levada_model::limits::{LOGIN_CODE_LIFETIME_MS, SESSION_LIFETIME_MS, TOKENS_MAX};
use tokio::time::timeout;

use super::*;

fn present(engine: &Engine, presented: Presented<'_>) -> Result<Principal, LoginError> {
    engine.authenticate(presented, RequestSource::default())
}

#[test]
fn the_first_token_turns_the_login_on_and_works_until_it_expires() {
    simulate(1, async {
        let (node, bench) = open(&["t"]).await;
        assert_denied(
            node.create_token(&Principal::anonymous(), new_token("a", None)).await,
            "requires authentication",
        );
        assert!(!node.needs_login());
        let (_, secret) = token(&node, "a", Some(1_000)).await;
        assert_denied(send(&node, &Principal::anonymous(), "t", "v").await, "requires authentication");
        let who = log_in(&node, &secret).expect("a login");
        assert_denied(send(&node, &who, "t", "v").await, "a may not write topic t");
        grant(&node, "a", "write topic t").await;
        bench.clock.advance(999);
        send(&node, &who, "t", "v").await.expect("it is stored");
        assert_eq!(present(&node, Presented::Bearer(&secret.expose()[..92])), Err(LoginError::MalformedToken));
        assert_eq!(present(&node, Presented::Ticket(secret.expose())), Err(LoginError::InvalidTicket));
        bench.clock.advance(1);
        assert_denied(send(&node, &who, "t", "v").await, "has expired");
        assert_eq!(log_in(&node, &secret), Err(LoginError::Expired));
    });
}

#[test]
fn the_maintenance_repeats_a_waiting_check_only_after_a_jump_of_the_clock() {
    const MOMENT: Duration = Duration::from_secs(1);
    simulate(1, async {
        let (node, bench) = open(&[]).await;
        let (_, secret) = token(&node, "a", Some(3_600_000)).await;
        let who = log_in(&node, &secret).expect("a login");
        pass(MOMENT).await;
        let checks = AtomicUsize::new(0);
        let check = &|| {
            checks.fetch_add(1, Ordering::SeqCst);
            node.check_login(&who)
        };
        let mut denial = node.until_denied(&who, check);
        for _ in 0..3 {
            timeout(MOMENT, &mut denial).await.expect_err("the login is valid");
            node.run_maintenance().await;
        }
        assert_eq!(checks.load(Ordering::SeqCst), 1);
        bench.clock.advance(3_600_000);
        node.run_maintenance().await;
        timeout(MOMENT, denial).await.expect("the login has ended");
    });
}

#[test]
fn the_recent_login_of_a_connection_serves_no_other_token_and_ends_with_its_own() {
    simulate(1, async {
        let (node, bench) = open(&[]).await;
        let (_, short) = token(&node, "a", Some(500)).await;
        let (revoked, other) = token(&node, "b", None).await;
        let mut recent = RecentLogin::default();
        let mut name_of = |text: &str| {
            let found =
                node.access().authenticate_again(&mut recent, Presented::Bearer(text), RequestSource::default());
            found.map(|(who, _)| who.to_string())
        };
        for (secret, name) in [(&short, "a"), (&short, "a"), (&other, "b"), (&short, "a")] {
            assert_eq!(name_of(secret.expose()).as_deref(), Ok(name));
        }
        assert_eq!(name_of(&short.expose()[..92]), Err(LoginError::MalformedToken));
        bench.clock.advance(500);
        assert_eq!(name_of(short.expose()), Err(LoginError::Expired));
        assert_eq!(name_of(other.expose()).as_deref(), Ok("b"));
        node.revoke_token(&Principal::operator(), revoked.id).await.expect("it exists");
        assert_eq!(name_of(other.expose()), Err(LoginError::UnknownToken));
    });
}

#[test]
fn a_rotated_token_works_for_its_grace_and_a_connection_continues_with_the_new_one() {
    simulate(1, async {
        let (node, bench) = open(&[]).await;
        let (old, secret) = token(&node, "a", Some(10_000)).await;
        let (_, other) = token(&node, "b", None).await;
        let who = log_in(&node, &secret).expect("a login");
        let other = log_in(&node, &other).expect("a login");
        assert_denied(node.rotate_token(&other, old.id, 0).await, "b may not alter the cluster");
        bench.clock.advance(5_000);
        let (new, new_secret) = node.rotate_token(&who, old.id, 1_000).await.expect("a token");
        assert_eq!(new.expires.map(|end| end.0 - new.created_at.0), Some(10_000));
        let (again, _) = node.rotate_token(&who, old.id, 1_000).await.expect("a token");
        assert_eq!(again.expires, new.expires, "a repeated rotation does not take the grace for the lifetime");
        assert_eq!(node.access().time_left(&who), Some(Duration::from_secs(1)));
        assert_eq!(node.access().renew(&who, &other), Err(LoginError::OtherPrincipal));
        node.access().renew(&who, &log_in(&node, &new_secret).expect("a login")).expect("the same principal");
        bench.clock.advance(1_000);
        assert_eq!(log_in(&node, &secret), Err(LoginError::Expired));
        node.check_login(&who).expect("it has the new token");
    });
}

#[test]
fn at_the_limit_a_new_token_replaces_an_expired_one_and_never_a_valid_one() {
    simulate(1, async {
        let (node, bench) = open(&[]).await;
        let (short, _) = token(&node, "a", Some(1_000)).await;
        let verifier =
            Verifier::Token { digest: "".into(), scram: Vec::new(), description: String::new(), original: None };
        let endless = Arc::new(Credential { principal: "a".into(), created_at: node.now(), expires: None, verifier });
        let others = (1..TOKENS_MAX as u64).map(|id| AccessChange::PutCredential(CredentialId(id), endless.clone()));
        change(&node, others.collect()).await;
        let refused = node.rotate_token(&operator(), CredentialId(1), 1).await.expect_err("all are valid");
        assert!(refused.to_string().contains("remove one first"), "{refused}");
        bench.clock.advance(1_000);
        node.rotate_token(&operator(), CredentialId(1), 1).await.expect("one has expired");
        let listed = node.tokens(&operator(), None, None, usize::MAX).expect("a list");
        assert!(listed.len() == TOKENS_MAX && !listed.contains(&short));
    });
}

#[test]
fn a_principal_makes_no_token_that_lives_longer_than_its_own() {
    simulate(1, async {
        let (node, _bench) = open(&[]).await;
        let (endless, _) = token(&node, "a", None).await;
        let (_, secret) = token(&node, "a", Some(1_000)).await;
        let who = log_in(&node, &secret).expect("a login");
        let cookie = node.create_session(&who).await.expect("a session").secret;
        let in_browser = present(&node, Presented::Session(cookie.expose())).expect("a login");
        for made in [
            node.create_token(&who, new_token("a", None)).await,
            node.create_token(&in_browser, new_token("a", Some(5_000))).await,
            node.rotate_token(&who, endless.id, 0).await,
        ] {
            let (made, _) = made.expect("a token");
            assert_eq!(made.expires.map(|end| end.0 - made.created_at.0), Some(1_000));
        }
    });
}

#[test]
fn a_deleted_principal_keeps_nothing_although_it_was_the_last_one_and_was_making_a_token() {
    simulate(1, async {
        let (node, _bench) = open(&["t"]).await;
        let who = log_in(&node, &token(&node, "a", None).await.1).expect("a login");
        let mut making = Box::pin(node.create_token(&who, new_token("a", None)));
        assert!(futures_util::FutureExt::now_or_never(&mut making).is_none(), "it has passed its check, and waits");
        change(&node, vec![AccessChange::DeleteSubject(subject("a"))]).await;
        assert_denied(making.await, "was revoked");
        assert!(node.needs_login());
        assert_denied(send(&node, &who, "t", "v").await, "was revoked");
        assert_denied(node.create_token(&who, new_token("b", None)).await, "was revoked");
    });
}

#[test]
fn a_session_ends_with_its_logout_its_token_or_its_time() {
    simulate(1, async {
        let (node, bench) = open(&[]).await;
        for end in ["logout", "token", "operator", "time"] {
            let (info, secret) = token(&node, "a", None).await;
            let cookie =
                node.create_session(&log_in(&node, &secret).expect("a login")).await.expect("a session").secret;
            assert!(log_in(&node, &cookie).is_err(), "a cookie is no token");
            let who = present(&node, Presented::Session(cookie.expose())).expect("a login");
            match end {
                "logout" => node.end_session(&who).await.expect("it ends"),
                "operator" => {
                    let id = who.read_login(|login| login.credential).expect("a session is stored");
                    assert_denied(node.revoke_token(&who, id).await, "may not alter the cluster");
                    node.revoke_token(&operator(), id).await.expect("it is ended");
                }
                "token" => node.revoke_token(&who, info.id).await.expect("it is revoked"),
                _ => bench.clock.advance(SESSION_LIFETIME_MS.cast_signed()),
            }
            assert!(
                node.check_login(&who).is_err() && present(&node, Presented::Session(cookie.expose())).is_err(),
                "{end}"
            );
            assert_eq!(log_in(&node, &secret).is_ok(), end != "token");
        }
    });
}

#[test]
fn a_login_code_works_once_within_its_time_and_only_as_long_as_its_token() {
    simulate(1, async {
        let (node, bench) = open(&[]).await;
        let (info, secret) = token(&node, "a", None).await;
        let who = log_in(&node, &secret).expect("a login");
        let [used, old] = [(); 2].map(|()| node.create_login_code(&who).expect("a code").secret);
        assert_eq!(present(&node, Presented::LoginCode(used.expose())), Ok(who.clone()));
        assert_eq!(present(&node, Presented::LoginCode(used.expose())), Err(LoginError::UnknownCode));
        bench.clock.advance(LOGIN_CODE_LIFETIME_MS.cast_signed());
        assert_eq!(present(&node, Presented::LoginCode(old.expose())), Err(LoginError::UnknownCode));
        let last = node.create_login_code(&who).expect("a code").secret;
        node.revoke_token(&who, info.id).await.expect("it is revoked");
        assert_eq!(present(&node, Presented::LoginCode(last.expose())), Err(LoginError::Revoked));
    });
}

#[test]
fn a_ticket_reads_only_its_topics_and_only_while_its_maker_may() {
    simulate(1, async {
        let (node, bench) = open(&["t", "u"]).await;
        grant(&node, "a", "read topic *, write topic *").await;
        let (info, secret) = token(&node, "a", None).await;
        let maker = log_in(&node, &secret).expect("a login");
        let short = node.create_ticket(&maker, ticket_scope(&["t"]), 1).await.expect("a ticket").secret;
        let ticket = node.create_ticket(&maker, ticket_scope(&["t"]), 60_000).await.expect("a ticket").secret;
        bench.clock.advance(1);
        assert_eq!(log_in(&node, &short), Err(LoginError::Expired));
        let who = present(&node, Presented::Ticket(ticket.expose())).expect("a login");
        node.fetch(&who, &name("t"), p(0), from_start()).await.expect("a read");

        let only = "a ticket only reads its own topics";
        assert_denied(node.fetch(&who, &name("u"), p(0), from_start()).await, only);
        assert_denied(send(&node, &who, "t", "v").await, only);
        assert_denied(node.create_ticket(&who, ticket_scope(&["t"]), 1).await, only);
        assert_denied(node.create_token(&who, new_token("a", None)).await, only);
        assert_denied(node.create_session(&who).await, only);
        assert_denied(node.init_producer(&who).await, only);
        revoke(&node, "a", "read topic *").await;
        assert_denied(node.fetch(&who, &name("t"), p(0), from_start()).await, "a may not read topic t");
        node.revoke_token(&maker, info.id).await.expect("it is revoked");
        assert_eq!(log_in(&node, &ticket), Err(LoginError::Revoked));
    });
}

#[test]
fn without_a_login_a_ticket_is_still_only_a_ticket() {
    simulate(1, async {
        let (node, bench) = open(&["t", "u"]).await;
        let ticket =
            node.create_ticket(&Principal::anonymous(), ticket_scope(&["t"]), 1).await.expect("a ticket").secret;
        let who = log_in(&node, &ticket).expect("a login");
        node.fetch(&who, &name("t"), p(0), from_start()).await.expect("a read");
        assert_denied(node.fetch(&who, &name("u"), p(0), from_start()).await, "a ticket only reads");
        bench.clock.advance(1);
        assert_denied(node.fetch(&who, &name("t"), p(0), from_start()).await, "has expired");
    });
}

#[test]
fn a_restart_keeps_all_that_is_stored_and_ends_the_operator_token_with_its_tickets() {
    simulate(1, async {
        let (bench, disk) = Bench::sim();
        let first = new_operator_token();
        let start = |bench: &Bench, mode, token| {
            Node::open(EngineOptions {
                access: AccessOptions { mode, operator_token: Some(token), ..AccessOptions::default() },
                ..options(bench)
            })
        };
        let node = start(&bench, LoginMode::On, first.clone()).expect("the engine opens");
        let by_operator = log_in(&node, &first.secret).expect("a login");
        grant(&node, "a", "read topic t").await;
        let (_, secret) = token(&node, "a", None).await;
        let (revoked, revoked_secret) = token(&node, "a", None).await;
        let who = log_in(&node, &secret).expect("a login");
        let cookie = node.create_session(&who).await.expect("a session").secret;
        let ticket = node.create_ticket(&who, ticket_scope(&["t"]), 60_000).await.expect("a ticket").secret;
        let of_operator =
            node.create_ticket(&by_operator, ticket_scope(&["t"]), 60_000).await.expect("a ticket").secret;
        node.revoke_token(&who, revoked.id).await.expect("it is revoked");
        let before = node.describe_access(&by_operator);

        let bench = bench.with(disk.crash(&levada_log::CrashPlan::all_lost()));
        assert!(matches!(start(&bench, LoginMode::Off, new_operator_token()), Err(OpenError::LoginOff)));
        let node = start(&bench, LoginMode::Auto, new_operator_token()).expect("the engine opens");
        assert!(node.needs_login() && node.describe_access(&operator()) == before);
        assert!(log_in(&node, &secret).is_ok() && log_in(&node, &ticket).is_ok());
        assert!(present(&node, Presented::Session(cookie.expose())).is_ok());
        assert_eq!(log_in(&node, &revoked_secret), Err(LoginError::UnknownToken));
        assert_eq!(log_in(&node, &first.secret), Err(LoginError::UnknownToken));
        assert_eq!(log_in(&node, &of_operator), Err(LoginError::Revoked));
    });
}

#[test]
fn once_the_login_was_required_only_the_mode_off_lets_everyone_in() {
    for is_enabled_by_principal in [true, false] {
        simulate(1, async move {
            let (bench, disk) = Bench::sim();
            let start = |bench: &Bench, mode| {
                let access = AccessOptions { mode, ..AccessOptions::default() };
                Node::open(EngineOptions { access, ..options(bench) }).expect("the engine opens")
            };
            let node = start(&bench, if is_enabled_by_principal { LoginMode::Auto } else { LoginMode::On });
            if is_enabled_by_principal {
                assert!(!node.needs_login());
                grant(&node, "group:g", "read topic t").await;
                revoke(&node, "group:g", "read topic t").await;
            }
            pass(MOMENT).await;
            let image = node.processors.engine().image();
            assert!(node.needs_login() && !image.access.has_principals());
            assert!(image.without_secrets().access.requires_login(), "a restored backup requires it too");

            for (mode, is_required) in [(LoginMode::Auto, true), (LoginMode::Off, false)] {
                let node = start(&bench.with(disk.crash(&levada_log::CrashPlan::all_lost())), mode);
                assert_eq!(node.needs_login(), is_required, "{mode:?}");
            }
        });
    }
}
