//! Records and timers on which a stateful module fails, and emitted records that a topic refuses.

use super::*;

/// Sets a timer whose result is `then`.
fn with_timer(key: &str, time: i64, then: Value) -> ProduceRecord {
    step(key, time, json!({ "state": then, "timer": time + 1 }))
}

fn emitting(value: i64) -> Value {
    json!({ "emit": [{ "value": value }] })
}

#[test]
fn a_record_that_fails_changes_nothing_and_its_dead_letter_names_the_key_and_the_cause() {
    for sources in [&["in"][..], &["in", "silent"]] {
        simulate(1, async move {
            let broker = start(1).await;
            broker.create("silent", 1).await;
            let sources = sources.iter().map(|topic| from(topic, StartPosition::Earliest)).collect();
            put(&broker, ProcessorSpec { sources, ..running(scripted()) }).await;
            let failing = [
                (step("a", 90, json!("trap")), "it trapped"),
                (ProduceRecord { record: record("a", "{").record, ..event("a", 90) }, "JSON"),
                (step("a", 90, json!({ "state": 2, "emit": [{}, { "to": "other" }] })), r#"the output "other""#),
                (step("a", 90, json!({ "state": "x".repeat(70_000), "emit": [{}] })), "bytes of state"),
            ];
            let mut all = vec![step("a", 1, json!({ "state": 1 })), step("b", 1, json!({ "timer": 50 }))];
            all.extend(failing.iter().map(|(record, _)| record.clone()));
            all.push(step("a", 2, emitting(1)));
            feed(&broker, all).await;
            assert_eq!(keys(&broker).await, ["a=1", "b=null@50"], "their time has fired no timer");
            assert_eq!(texts(&broker, "out").await, "1");
            let letters = broker.read("in.dead-letter").await;
            assert_eq!(letters.len(), failing.len());
            for ((_, letter), (record, cause)) in letters.iter().zip(failing) {
                assert_eq!((&letter.value, header(letter, "original_topic")), (&record.record.value, "in"));
                let error = header(letter, "error");
                assert!(error.contains(r#"key "a""#) && error.contains(cause), "{error}");
            }
        });
    }
}

#[test]
fn each_timer_that_fails_has_a_dead_letter_with_its_key_and_state_and_is_gone() {
    simulate(1, async {
        let broker = start(1).await;
        put(&broker, running(scripted())).await;
        let all = vec![
            with_timer("a", 1, json!("trap")),
            with_timer("b", 1, emitting(1)),
            with_timer("a", 10, json!("trap")),
            with_timer("c", 10, Value::Null),
            step("z", 20, emitting(2)),
        ];
        feed(&broker, all).await;
        let mut values = out(&broker, "out", 0).await;
        values.sort();
        assert_eq!(values, ["1", "2"]);
        assert_eq!(
            keys_in(&broker, StateQuery { key: Some("a".to_owned()), limit: 1, ..StateQuery::default() }).await,
            [r#"a="trap""#]
        );
        let mut letters = Vec::new();
        assert!(
            broker.inspect_topic(&me(), &name("in.dead-letter")).await.is_err(),
            "the source's readers see no state"
        );
        for (_, letter) in broker.read("p.state-dead-letter").await {
            let headers = ["original_topic", "module", "attempts"].map(|name| header(&letter, name));
            assert_eq!(headers, [STATE, "scripted", "2"], "a redrive does not send it to the source");
            let key = String::from_utf8_lossy(letter.key.as_deref().expect("a key"));
            let error = header(&letter, "error");
            let what = error.split(" failed: ").next().expect("a text");
            let cause = error.rsplit(": ").next().expect("a text");
            letters.push(format!("{key}={}, {what}, {cause}", parsed(letter.value.as_deref())));
        }
        letters.sort();
        let wanted = [
            r#"a="trap", the timer at 11 of key "a", it trapped"#,
            r#"a="trap", the timer at 2 of key "a", it trapped"#,
            r#"c=null, the timer at 11 of key "c", it has no state"#,
        ];
        assert_eq!(letters, wanted);
        assert_eq!(broker.total(|task| task.errors).await, 3);
    });
}

#[test]
fn a_timer_that_pauses_the_processor_stays_until_another_rule_applies() {
    simulate(1, async {
        let mut broker = start(1).await;
        put(&broker, failing(Then::Pause, running(scripted()))).await;
        feed(&broker, vec![with_timer("a", 1, json!("trap")), step("b", 5, emitting(1))]).await;
        for _ in 0..2 {
            let (reason, _) = failed(&broker).await;
            assert!(reason.starts_with(r#"the timer at 2 of key "a" failed"#), "{reason}");
            assert_eq!(keys(&broker).await, [r#"a="trap"@2"#]);
            broker.cut_power();
        }
        put(&broker, failing(Then::Skip, running(scripted()))).await;
        feed(&broker, vec![step("b", 6, emitting(2))]).await;
        assert_eq!(
            (keys(&broker).await, texts(&broker, "out").await),
            (vec![r#"a="trap""#.to_owned()], "1 2".to_owned())
        );
        assert!(info(&broker).await.result_warnings[0].to_string().contains("skipped by on_error"));
    });
}

#[test]
fn a_record_that_an_output_refuses_follows_the_rule_and_the_others_stay_in_order() {
    simulate(1, async {
        let broker = start(1).await;
        modules::put(&broker, "v", module(&["transform"], json!({}))).await;
        broker.delete_topic(&me(), &name("late")).await.expect("deleted");
        create(&broker, "late", 1, &[("validator", json!("module:v")), ("retention.ms", json!(-1))]).await;
        put(&broker, failing(Then::Pause, running(scripted()))).await;
        let emit = ["1", "reject", "2", "trap", "3"].map(|value| json!({ "to": "side", "value": value }));
        feed(&broker, vec![step("a", 1, json!({ "state": 1, "emit": emit }))]).await;
        let (reason, _) = failed(&broker).await;
        assert!(reason.starts_with(r#"the record that key "a" emits to late failed"#), "{reason}");
        assert_eq!((keys(&broker).await, texts(&broker, "late").await), (vec![], String::new()));

        put(&broker, running(scripted())).await;
        pass(SETTLE_TIME).await;
        assert_eq!(
            [texts(&broker, "late").await, texts(&broker, "p.state-dead-letter").await],
            ["1 2 3", "reject trap"]
        );
        let task = info(&broker).await.tasks.remove(0);
        assert_eq!((task.records_out, task.errors, keys(&broker).await), (3, 2, vec!["a=1".to_owned()]));

        broker.delete_topic(&me(), &name("late")).await.expect("deleted");
        assert_eq!(failed(&broker).await.0, "the output topic late was deleted");
    });
}

#[test]
fn timers_without_end_get_a_dead_letter_and_the_other_keys_continue() {
    simulate(1, async {
        let broker = start(1).await;
        let endless = json_module(json!({}), |_, event| match event.key {
            "a" => Ok(json!({ "timer": event.time.0 + 1 })),
            _ => Ok(emitting(1)),
        });
        modules::put(&broker, "endless", endless).await;
        put(&broker, running(StatefulSpec { module: of("endless"), ..scripted() })).await;
        feed(&broker, vec![event("a", 1), event("b", START.0)]).await;
        let [(_, letter)] = &broker.read("p.state-dead-letter").await[..] else { panic!("one letter") };
        assert!(header(letter, "error").contains(r#"of key "a" failed"#), "{letter:?}");
        assert_eq!((texts(&broker, "out").await, broker.total(|task| task.lag).await), ("1".to_owned(), 0));
    });
}
