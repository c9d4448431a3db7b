//! Many windows and many tasks. `LEVADA_SOAK=10` makes it a million windows and 1,000 tasks.

use levada_model::limits;

use super::*;

#[tokio::test]
async fn more_windows_than_one_plan_has_rows_are_restored_and_closed_by_one_record() {
    let mut broker = Broker::new(1).await;
    let batches = limits::WINDOW_PLAN_ROWS_MAX as u64 / 1_000 * u64::from(soak()) + 1;
    for batch in 0..batches {
        produce(&broker, "in", (0..1_000).map(|n| event(&format!("{batch}-{n}"), 1)).collect()).await;
    }
    put(&broker, aggregating(final_count())).await;
    broker.catch_up().await;
    broker.cut_power();
    broker.process("z@100").await;
    let rows = out(&broker, "out", 0).await;
    assert_eq!(rows.len() as u64, batches * 1_000);
    assert!(rows.is_sorted_by(|a, b| a < b) && rows.iter().all(|row| row.ends_with(r#""value":1}"#)));
    assert_eq!(broker.total(|task| task.state_entries).await, 1);
}

#[tokio::test]
async fn the_change_log_stays_small_while_keys_come_and_go_and_keeps_a_window_that_never_changes() {
    let mut broker = Broker::running(ProcessorSpec { timestamp: Some("/t".to_owned()), ..aggregating(count()) }).await;
    produce(&broker, "in", vec![event("kept", START.0 + 1_800_000)]).await;
    for round in 0..20 * i64::from(soak()) {
        broker.bench.clock.advance(100);
        let value = format!(r#"{{"t":{}}}"#, START.0 + (round + 1) * 100);
        let records = (0..100).map(|n| record(&format!("{round}-{n}{}", "x".repeat(10_000)), &value));
        produce(&broker, "in", records.collect()).await;
        broker.catch_up().await;
    }
    pause(&broker, true).await;
    let blocks = broker.read(STATE).await;
    let bytes: usize = blocks.iter().map(|(_, block)| block.size_bytes()).sum();
    assert!(bytes < 17 << 20, "{bytes} bytes of 20 MB are left for a state of 1 MB");
    let before = broker.state().await;
    broker.cut_power();
    assert_eq!(before.len(), 101);
    assert!(broker.state().await == before, "the restored state differs");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn many_tasks_count_and_are_restored() {
    let tasks: u32 = quick_or_full(25, 100) * soak().min(10);
    let mut broker = Broker::new(tasks).await;
    put(&broker, aggregating(count())).await;
    let text = (0..tasks * 5).map(|n| format!("k{n}@1")).collect::<Vec<_>>().join(" ");
    broker.process(&text).await;
    broker.cut_power();
    broker.process(&text).await;
    let rows = broker.rows().await;
    let counts = ["=1", "=2"].map(|end| rows.iter().filter(|row| row.ends_with(end)).count());
    assert_eq!((counts, rows.len()), ([tasks as usize * 5; 2], tasks as usize * 10));
    assert_eq!(info(&broker).await.tasks.len(), tasks as usize);
}
