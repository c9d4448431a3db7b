//! Processors have the present permissions of their owners, and logs show nobody records that they may not read.

use std::assert_matches;

use levada_access::ExternalIdentity;
use levada_harness::modules::of;
use levada_harness::processors::{called, failing, spec, transform};
use levada_harness::simulate;
use levada_processors::{ProcessorError, ProcessorInfo, ProcessorSpec, ProcessorState, Then};

use super::*;

pub(super) const NEEDS: &str = "read topic in, read module m, write topic out, write topic in.dead-letter";

/// Creates the processor `p`, from `in` through `m` to `out`.
pub(super) async fn put(node: &Node, who: &Principal) -> Result<ProcessorInfo, ProcessorError> {
    Ok(node.processors.put_processor(who, &called("p"), spec(vec![transform("m")])).await?.0)
}

pub(super) async fn info(node: &Node, who: &Principal) -> ProcessorInfo {
    node.processors.processor(who, &called("p")).await.expect("the processor is there")
}

/// Checks that the processor has stopped within a second, and does not process a new record.
pub(super) async fn assert_stopped(node: &Node, text: &str) {
    pass(MOMENT).await;
    let state = info(node, &operator()).await.state;
    let before = stored(node, "out").await;
    assert_matches!(&state, ProcessorState::Failed { reason, .. } if reason.contains(text));
    send(node, &operator(), "in", "v").await.expect("it is stored");
    pass(MOMENT).await;
    assert_eq!(stored(node, "out").await, before);
}

/// Checks that the processor has processed each record once.
pub(super) async fn assert_running(node: &Node) {
    pass(MOMENT).await;
    assert_eq!(info(node, &operator()).await.state, ProcessorState::Running);
    assert_eq!(stored(node, "out").await, stored(node, "in").await);
}

#[test]
fn a_processor_stops_while_its_owner_lacks_a_permission_and_continues_by_itself() {
    simulate(1, async {
        let (node, _) = open(&["in", "out"]).await;
        grant(&node, "a", &format!("{NEEDS}, create processor p")).await;
        let (info, secret) = token(&node, "a", None).await;
        put(&node, &log_in(&node, &secret).expect("a login")).await.expect("the processor is taken");
        node.revoke_token(&operator(), info.id).await.expect("the processor needs no token");
        for lost in NEEDS.split(", ") {
            revoke(&node, "a", lost).await;
            assert_stopped(&node, &format!("its owner a may not {lost}")).await;
            grant(&node, "a", lost).await;
            assert_running(&node).await;
        }
    });
}

#[test]
fn a_disabled_or_deleted_owner_stops_its_processor_until_an_operator_names_another() {
    simulate(1, async {
        let (node, _) = open(&["in", "out"]).await;
        grant(&node, "everyone", NEEDS).await;
        put(&node, &grant(&node, "a", "create processor p").await).await.expect("the processor is taken");
        change(&node, vec![AccessChange::PutPrincipal { name: subject("a"), groups: None, disabled: Some(true) }])
            .await;
        assert_stopped(&node, "its owner a is disabled").await;
        change(&node, vec![AccessChange::DeleteSubject(subject("a"))]).await;
        assert_stopped(&node, "its owner a was deleted").await;
        for wrong in ["a", "group:g", "everyone", "anonymous", "broker", ""] {
            let set = node.processors.set_owner(&operator(), &called("p"), wrong).await;
            assert_matches!(&set, Err(ProcessorError::Document(fields)) if fields[0].0 == "/owner",
                "{wrong}: {set:?}");
        }
        token(&node, "b", None).await;
        let set = node.processors.set_owner(&operator(), &called("p"), "b").await.expect("it is changed");
        assert_eq!(set.owner.as_str(), "b");
        assert_running(&node).await;
    });
}

#[test]
fn what_anonymous_owns_passes_to_the_operator_and_keeps_running() {
    simulate(1, async {
        let (node, _) = open(&["in", "out"]).await;
        let anonymous = &Principal::anonymous();
        let wasm = module(&["transform"], json!({}));
        node.put_module(anonymous, &named("own"), wasm, true).await.expect("the module is taken");
        assert_eq!(put(&node, anonymous).await.expect("the processor is taken").owner, *anonymous);
        token(&node, "first", None).await;
        send(&node, &operator(), "in", "v").await.expect("it is stored");
        assert_running(&node).await;
        assert_eq!(info(&node, &operator()).await.owner, operator());
        assert_eq!(node.module(&operator(), &named("own")).await.expect("it exists").owner, operator());
    });
}

#[test]
fn a_put_needs_the_permissions_of_the_owner_and_the_groups_of_a_jwt_do_not_count() {
    simulate(1, async {
        let (node, _) = open(&["in", "out", "other"]).await;
        grant(&node, "group:dev", &format!("{NEEDS}, create processor p")).await;
        let identity = ExternalIdentity {
            principal: subject("jwt:u"),
            lacks_groups: false,
            issued_at: None,
            display_name: None,
            groups: vec![subject("group:dev")],
            expires: None,
        };
        let who = node.authenticate(Presented::External(&identity), RequestSource::default()).expect("a login");
        assert_denied(put(&node, &who).await, "the groups of a JWT do not count");
        grant(&node, "jwt:u", NEEDS).await;
        put(&node, &who).await.expect("the processor is taken");
        let changed = ProcessorSpec { sink: name("other"), ..spec(vec![]) };
        assert_denied(
            node.processors.put_processor(&operator(), &called("p"), changed).await,
            "jwt:u may not write topic other",
        );
    });
}

#[test]
fn the_status_of_a_failed_processor_quotes_its_record_only_to_a_reader_of_the_source() {
    simulate(1, async {
        let (node, _) = open(&["in", "out"]).await;
        let who = grant(&node, "a", "read processor p, read module m").await;
        send(&node, &operator(), "in", "reject-4711").await.expect("it is stored");
        let spec = failing(Then::Pause, spec(vec![transform("m")]));
        node.processors.put_processor(&operator(), &called("p"), spec).await.expect("the processor is taken");
        pass(MOMENT).await;
        for is_reader in [false, true] {
            let one = info(&node, &who).await;
            let list = node.processors.processors(&who, None, 1).await;
            let log = node.processors.processor_logs(&who, &called("p"), 0, 100).await.expect("a page");
            assert_matches!(one.state, ProcessorState::Failed { .. });
            for shown in [format!("{one:?}"), format!("{list:?}"), format!("{log:?}")] {
                assert_eq!(shown.contains("reject-4711"), is_reader, "{shown}");
            }
            grant(&node, "a", "read topic in").await;
        }
    });
}

/// Lets the module `m` filter one record of `t`, two of `u` and three of `t`, each time at the next of these nodes.
pub(super) async fn write_log_lines(nodes: &[Node]) {
    for ((topic, count, from), node) in [("t", 1, 0), ("u", 2, 0), ("t", 3, 1)].into_iter().zip(nodes.iter().cycle()) {
        for _ in 0..count {
            send(node, &operator(), topic, "v").await.expect("it is stored");
        }
        pass(MOMENT).await;
        let filter = node.record_filter(&operator(), &of("m"), "{}").await.ok();
        let request = FetchRequest { filter, ..read_from(StartPosition::Offset(levada_model::Offset(from))) };
        node.fetch(&operator(), &name(topic), p(0), request).await.expect("a read");
    }
}

/// The numbers of records in the lines of the log of `m`, read one line at a time.
pub(super) async fn log_lines(node: &Node, who: &Principal) -> String {
    let mut next = 0;
    let mut counts = Vec::new();
    loop {
        let page = node.processors.module_logs(who, &of("m"), next, 1).await.expect("a page");
        let Some(line) = page.lines.first() else { break };
        counts.extend(line.message.chars().last());
        next = page.next;
    }
    counts.sort_unstable();
    counts.into_iter().collect()
}

#[test]
fn a_line_of_a_shared_module_is_shown_only_to_the_readers_of_its_topic() {
    simulate(1, async {
        let (node, _) = open(&["t", "u"]).await;
        write_log_lines(std::slice::from_ref(&node)).await;
        assert_eq!(log_lines(&node, &grant(&node, "a", "read module m").await).await, "");
        assert_eq!(log_lines(&node, &grant(&node, "a", "read topic t").await).await, "13");
        assert_eq!(log_lines(&node, &grant(&node, "a", "read topic u").await).await, "123");
    });
}
