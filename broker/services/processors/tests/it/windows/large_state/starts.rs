//! The start of a task from its state file: the files that it uses, those that it rebuilds, and those that are removed.

use super::*;

/// Starts on a disk, and checks that all windows have this count. Returns whether the task has read its whole change
/// log.
async fn reads_whole_log(broker: &Broker, disk: SimStorage, count: usize) -> bool {
    let broker = broker.start_on(disk, LIMIT_BYTES);
    check_state(&broker, count).await;
    broker.total(|task| task.restored_bytes).await == log_bytes(&broker).await
}

/// The path and the content of the only file, while no checkpoint runs.
async fn file_of(broker: &Broker) -> (String, Vec<u8>) {
    pause(broker, true).await;
    let disk = broker.disk.restart();
    pause(broker, false).await;
    let [path] = &state_files(&disk)[..] else { panic!("one file") };
    (path.clone(), disk.contents(path))
}

#[tokio::test]
async fn after_a_power_cut_a_task_reads_only_the_end_of_its_log() {
    let first = with_large_state(1, None).await;
    let broker = first.start_on(first.disk.crash(&CrashPlan::all_lost()), LIMIT_BYTES);
    check_state(&broker, 1).await;
    assert!(broker.total(|task| task.restored_bytes).await < log_bytes(&broker).await / 4);
    produce(&broker, "in", records(LAST_RECORD)).await;
    check_final_rows(&broker, 1).await;
}

#[tokio::test]
async fn a_file_that_is_missing_cut_or_of_another_log_is_rebuilt() {
    let broker = with_large_state(1, None).await;
    let other = with_large_state(1, None).await;
    let (path, own) = file_of(&broker).await;
    let (_, foreign) = file_of(&other).await;
    for content in [None, Some(&[][..]), Some(&own[..10_000]), Some(&foreign)] {
        let disk = broker.disk.restart();
        content.map_or_else(|| disk.remove(&path), |content| disk.overwrite(&path, content));
        assert!(reads_whole_log(&broker, disk, 1).await, "{:?}", content.map(<[u8]>::len));
    }
}

#[tokio::test]
async fn a_file_that_is_damaged_under_a_task_or_a_paused_processor_is_rebuilt() {
    let first = with_large_state(1, None).await;
    let (path, content) = file_of(&first).await;
    for is_paused in [false, true] {
        let broker = first.start_on(first.disk.restart(), LIMIT_BYTES);
        broker.catch_up().await;
        pause(&broker, is_paused).await;
        (0..content.len() as u64).step_by(1_000).for_each(|position| broker.disk.corrupt(&path, position, 1));
        let query = StateQuery { limit: KEYS * WINDOWS, ..StateQuery::default() };
        let answers = async || broker.processors.processor_state(&me(), &called(P), query.clone()).await.is_ok();
        assert!(!answers().await);
        long_wait().until("the state is rebuilt", answers).await;
        assert_eq!(broker.query(query).await.0, windows(1));
    }
}

/// The files of a data directory were copied at different times, or its logs were restored.
#[tokio::test]
async fn an_older_file_is_continued_and_one_from_another_history_of_the_log_is_rebuilt() {
    let first = with_large_state(1, None).await;
    let (path, older) = file_of(&first).await;
    let continued = first.start_on(first.disk.restart(), LIMIT_BYTES);
    add_to_all_windows(&continued).await;
    check_state(&continued, 2).await;
    let (_, newer) = file_of(&continued).await;

    let disk = continued.disk.restart();
    disk.overwrite(&path, &older);
    assert!(!reads_whole_log(&continued, disk, 2).await);

    let disk = first.disk.restart();
    disk.overwrite(&path, &newer);
    assert!(reads_whole_log(&first, disk, 1).await, "the log ends before the file's place");

    // Both histories have one commit for each record, so the logs have blocks at the same offsets.
    let mut histories = Vec::new();
    for key in ["a", "b"] {
        let broker = first.start_on(first.disk.restart(), u64::MAX);
        broker.process(&format!("{key}@0")).await;
        // With this limit, the restore ends with a checkpoint.
        let broker = broker.start_on(broker.disk.restart(), 100);
        broker.catch_up().await;
        histories.push((file_of(&broker).await.1, broker.disk.restart()));
    }
    let disk = histories[1].1.clone();
    disk.overwrite(&path, &histories[0].0);
    assert_eq!(first.start_on(disk, LIMIT_BYTES).state().await[..2], ["b[0,10)=1", "k000[0,10)=1"]);
}

#[tokio::test]
async fn a_sweep_keeps_the_file_usable_and_a_file_from_before_it_is_rebuilt() {
    let first = with_large_state(1, None).await;
    let (path, older) = file_of(&first).await;
    // With this limit, only the sweep makes a checkpoint due.
    let broker = first.start_on(first.disk.restart(), u64::MAX);
    let long_keys: Vec<_> = (0..250).map(|key| event(&format!("z{key:04000}"), 0)).collect();
    while broker.describe_topic(&me(), &name(STATE)).expect("it exists").partitions[0].log_start_offset == Offset(0) {
        produce(&broker, "in", long_keys.clone()).await;
        broker.catch_up().await;
    }
    let expected = broker.query(StateQuery { limit: 10_000, ..StateQuery::default() }).await;
    for has_older_file in [false, true] {
        let disk = broker.disk.restart();
        if has_older_file {
            disk.overwrite(&path, &older);
        }
        let started = broker.start_on(disk, u64::MAX);
        assert!(started.query(StateQuery { limit: 10_000, ..StateQuery::default() }).await == expected);
        assert_eq!(started.total(|task| task.restored_bytes).await == log_bytes(&started).await, has_older_file);
        assert_eq!(state_files(&started.disk).is_empty(), has_older_file, "a state that fits gets no new file");
    }
}

#[tokio::test]
async fn a_file_outlives_a_pause_and_the_change_to_repartitioned_records_but_not_a_reset() {
    let broker = with_large_state(1, None).await;
    broker.resize_source(2).await;
    add_to_all_windows(&broker).await;
    check_state(&broker, 2).await;
    assert!(broker.has_topic(GROUPS));
    assert!(broker.total(|task| task.restored_bytes).await < log_bytes(&broker).await / 4);
    pause(&broker, true).await;
    assert_eq!(state_files(&broker.disk).len(), 1);
    broker.reset(StartPosition::Latest, false).await.expect("reset");
    assert_eq!(state_files(&broker.disk), [""; 0]);
}

#[tokio::test]
async fn a_start_removes_the_files_without_a_task_and_the_scratch_folder_of_earlier_versions() {
    let broker = Broker::new(1).await;
    let disk = broker.disk.restart();
    for folder in ["data/state", "data/state/scratch", "data/scratch"].map(Path::new) {
        disk.create_dir(folder).expect("created");
        disk.open(&folder.join("old.redb")).expect("created");
    }
    let broker = broker.start_on(disk, LIMIT_BYTES);
    let has_old_files = || broker.disk.paths().iter().any(|path| path.contains("old.redb") || path.contains("scratch"));
    long_wait().until("the files are removed", async || !has_old_files()).await;
}
