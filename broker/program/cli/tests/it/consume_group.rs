//! `levada consume --group`.

use std::fs;
use std::io::{BufRead as _, BufReader, Read as _};
use std::process::{Child, Command, Stdio};

use levada_api::{GroupState, JoinGroup};
use rustix::process::Signal;
use tempfile::{NamedTempFile, TempDir};

use crate::group_support::{Member, describe, expel, find};
use crate::program::{ReservedPort, Running, Server, slowly};

/// A number of 4 KB records that does not fit into a pipe.
const LARGE: usize = 100;

/// Writes large records, each beginning with its number, to a topic with one partition.
fn fill(server: &Server, topic: &str) -> Vec<String> {
    let lines: Vec<_> = (0..LARGE).map(|n| format!("{n} {}", "x".repeat(4000))).collect();
    server.pipe(&["produce", topic, "--format", "text"], lines.join("\n") + "\n").ok();
    lines
}

/// Writes numbers to one partition.
fn numbers(server: &Server, partition: u32, range: std::ops::Range<u32>) {
    let lines: String = range.map(|n| format!("{n}\n")).collect();
    server.pipe(&["produce", "t", "--partition", &partition.to_string()], lines).ok();
}

/// The instance id and the partitions of a member.
type Share = (Option<String>, Vec<u32>);

/// Waits until group `g` is stable and has so many members. Returns their partitions in order.
fn shares_of(server: &Server, members: usize) -> Vec<Share> {
    let mut shares = Vec::new();
    slowly().block_until("the group is stable", || {
        let Some(group) = find(server, "g") else { return false };
        shares = group
            .members
            .into_iter()
            .map(|member: levada_api::GroupMember| -> Share {
                (member.instance_id, member.assignment.iter().map(|place| place.partition).collect())
            })
            .collect();
        group.state == GroupState::Stable && shares.len() == members
    });
    shares.sort();
    shares
}

fn committed(server: &Server, group: &str) -> u64 {
    let offsets = find(server, group).map(|group| group.offsets).unwrap_or_default();
    offsets.iter().map(|offset| offset.committed).sum()
}

/// Starts a consumer, and reads only the first line, so that the consumer waits while it prints.
fn stuck(command: &mut Command) -> (Child, String) {
    let mut child = command.stdout(Stdio::piped()).spawn().expect("the program starts");
    let mut line = String::new();
    let out = child.stdout.as_mut().expect("it is piped");
    // Without a buffer the next reader starts at the second line.
    BufReader::with_capacity(1, out).read_line(&mut line).expect("a line comes");
    (child, line)
}

fn kill(mut child: Child) {
    child.kill().expect("it is our child");
    child.wait().expect("it ends");
}

#[test]
fn with_commit_after_a_killed_consumer_loses_no_record() {
    let server = Server::new(&[]);
    let lines = fill(&server, "t");
    // With an instance id the next run gets the partition at once.
    let args = ["consume", "t", "--group", "g", "--instance-id", "one"];
    let (child, first) = stuck(server.command(&args).stderr(Stdio::null()));
    assert_eq!(first.trim_end(), lines[0]);
    kill(child);
    let again = server.levada(&args).ok();
    assert!(again.lines().eq(&lines), "all of it again, from the first record that was not committed");
    assert_eq!(server.levada(&args).ok(), "", "and now it is committed");
}

#[test]
fn with_commit_before_a_killed_consumer_repeats_no_record() {
    let server = Server::new(&[]);
    let lines = fill(&server, "t");
    let args = ["consume", "t", "--group", "g", "--instance-id", "one", "--commit", "before"];
    let (child, first) = stuck(server.command(&args).stderr(Stdio::null()));
    assert_eq!(first.trim_end(), lines[0]);
    kill(child);
    assert_eq!(
        server.levada(&args).ok(),
        "",
        "the records that the killed consumer had not printed are lost, and none is repeated"
    );
    server.pipe(&["produce", "t"], "1\n").ok();
    assert_eq!(server.levada(&args).ok(), "1\n");
}

#[test]
fn a_member_with_a_slow_reader_stays_in_the_group() {
    // A stall of the machine can outlast a short session. Without heartbeats, the member loses its partition in each of
    // these.
    let server = Server::new(&[]);
    let lines = fill(&server, "t");
    let is_kept =
        [4_000, 16_000, 64_000].into_iter().any(|session_ms| keeps_its_partition(&server, &lines, session_ms));
    assert!(is_kept, "the group has removed the member with each session time-out");
}

/// Whether a member of a new group still has `t` when its reader has read nothing for two sessions.
fn keeps_its_partition(server: &Server, lines: &[String], session_ms: u64) -> bool {
    const WAIT_MS: u64 = 2_000;
    let group = format!("g-{session_ms}");
    let args = ["consume", "t", "--group", &group, "--session-timeout-ms", &session_ms.to_string()];
    let log = NamedTempFile::new().expect("a temporary file");
    let (mut slow, first) = stuck(server.command(&args).stderr(log.reopen().expect("it exists")));
    let other = Member::join(server, &group, JoinGroup::new(vec!["t".into()]));
    let is_kept = (0..2 * session_ms / WAIT_MS).all(|_| other.fetch(WAIT_MS).records.is_empty());
    other.leave();
    let mut rest = String::new();
    slow.stdout.take().expect("it is piped").read_to_string(&mut rest).expect("it is text");
    assert!(slow.wait().expect("it ends").success());
    if !is_kept || fs::read_to_string(log).expect("it is text").contains("not committed") {
        return false;
    }
    assert!((first + &rest).lines().eq(lines), "each once");
    assert_eq!(committed(server, &group), LARGE as u64);
    true
}

#[test]
fn others_get_the_partitions_of_a_killed_member_after_its_session_time_out() {
    let server = Server::new(&[]);
    let lines = fill(&server, "t");
    let args = ["consume", "t", "--group", "g", "--follow", "--max", "100", "--session-timeout-ms", "4000"];
    let (child, _) = stuck(server.command(&args).stderr(Stdio::null()));
    kill(child);
    assert!(server.levada(&args).ok().lines().eq(&lines));
}

#[test]
fn members_share_the_partitions_and_get_those_of_one_that_leaves() {
    let server = Server::new(&[]);
    server.levada(&["topic", "create", "t", "--partitions", "4"]).ok();
    let mut one = start_member(&server);
    let other = start_member(&server);
    let shares = shares_of(&server, 2);
    assert!(shares.iter().all(|(_, partitions)| partitions.len() == 2), "{shares:?}");
    for partition in 0..4 {
        numbers(&server, partition, partition * 25..partition * 25 + 25);
    }
    let mut read: Vec<Vec<u32>> = Vec::new();
    for member in [&one, &other] {
        let mut lines: Vec<u32> = (0..50).map(|_| member.line().parse().expect("a number")).collect();
        lines.sort_unstable();
        read.push(lines);
    }
    let mut expected: Vec<_> = shares
        .iter()
        .map(|(_, partitions): &Share| -> Vec<u32> {
            partitions.iter().flat_map(|partition| partition * 25..partition * 25 + 25).collect()
        })
        .collect();
    expected.sort();
    read.sort();
    assert_eq!(read, expected, "each reads its own");
    // After a signal, a member waits only a few seconds for its commit.
    slowly().block_until("all records are committed", || committed(&server, "g") == 100);
    one.signal(Signal::TERM);
    assert_eq!(one.rest(), Vec::<String>::new(), "nothing twice");
    assert!(one.wait().success());
    assert_eq!(shares_of(&server, 1)[0].1.len(), 4);
    for partition in 0..4 {
        numbers(&server, partition, 100 + partition..101 + partition);
    }
    let mut lines: Vec<_> = (0..4).map(|_| other.line()).collect();
    lines.sort_unstable();
    assert_eq!(lines, ["100", "101", "102", "103"], "and nothing that the other one had committed");
}

fn start_member(server: &Server) -> Running {
    let args = ["consume", "t", "--group", "g", "--follow"];
    Running::start(server.command(&args).stderr(Stdio::null()))
}

#[test]
fn a_stopped_static_member_keeps_its_partitions_until_it_is_removed() {
    let server = Server::new(&[]);
    server.levada(&["topic", "create", "t", "--partitions", "4"]).ok();
    let mut a = start_instance(&server, "a");
    let _b = start_instance(&server, "b");
    let shares = shares_of(&server, 2);
    let generation = describe(&server, "g").generation;
    a.signal(Signal::TERM);
    assert!(a.wait().success());
    assert_eq!(shares_of(&server, 2), shares, "it has not left");
    let a = start_instance(&server, "a");
    let partition = shares.iter().find(|(name, _)| name.as_deref() == Some("a")).expect("it is there").1[0];
    numbers(&server, partition, 7..8);
    assert_eq!(a.line(), "7");
    assert_eq!((shares_of(&server, 2), describe(&server, "g").generation), (shares, generation), "nothing was moved");
    drop(a);
    let members = describe(&server, "g").members;
    let a = members.iter().find(|member| member.instance_id.as_deref() == Some("a")).expect("it is there");
    expel(&server, "g", &a.member_id);
    let shares = shares_of(&server, 1);
    assert_eq!((shares[0].0.as_deref(), shares[0].1.len()), (Some("b"), 4));
}

fn start_instance(server: &Server, name: &str) -> Running {
    let args = ["consume", "t", "--group", "g", "--follow", "--instance-id", name];
    Running::start(server.command(&args).stderr(Stdio::null()))
}

#[test]
fn each_run_continues_at_the_committed_offsets() {
    let server = Server::new(&[]);
    numbers(&server, 0, 0..10);
    assert_eq!(consume_in_group(&server, &["--max", "3"]), "0\n1\n2\n");
    assert_eq!(consume_in_group(&server, &["--max", "2", "--commit", "before"]), "3\n4\n");
    assert_eq!(committed(&server, "g"), 5);
    assert_eq!(
        consume_in_group(&server, &["--from", "latest"]),
        "5\n6\n7\n8\n9\n",
        "what is committed wins over --from"
    );
    assert_eq!(consume_from(&server, "i", "latest"), "");
    assert_eq!(consume_from(&server, "j", "time:0").lines().count(), 10);
    let objects = server.levada(&["consume", "t", "--group", "h", "--output", "json"]).json();
    assert_eq!((&objects[9]["topic"], &objects[9]["value"]), (&"t".into(), &9.into()));
}

fn consume_in_group(server: &Server, args: &[&str]) -> String {
    server.levada(&[&["consume", "t", "--group", "g"], args].concat()).ok()
}

fn consume_from(server: &Server, group: &str, from: &str) -> String {
    server.levada(&["consume", "t", "--group", group, "--from", from]).ok()
}

#[test]
fn several_topics_are_read_by_one_member() {
    let server = Server::new(&[]);
    server.pipe(&["produce", "a"], "1\n").ok();
    server.pipe(&["produce", "b"], "2\n").ok();
    let printed = server.levada(&["consume", "a", "b", "--group", "g", "--assignor", "range"]);
    assert!(printed.err.contains("owns a 0, b 0"), "{printed:?}");
    let mut lines: Vec<_> = printed.out.lines().collect();
    lines.sort_unstable();
    assert_eq!(lines, ["1", "2"]);
    assert_eq!(describe(&server, "g").assignor.as_deref(), Some("range"));
}

#[test]
fn after_an_interrupt_a_member_commits_and_leaves() {
    let server = Server::new(&[]);
    numbers(&server, 0, 0..3);
    for signal in [Signal::INT, Signal::TERM] {
        slowly().block_until("the broker responds to a last commit in time", || interrupt_a_member(&server, signal));
    }
}

/// Returns false if the member has given up its last commit, for which it waits only some seconds.
fn interrupt_a_member(server: &Server, signal: Signal) -> bool {
    let before = committed(server, "g");
    let log = NamedTempFile::new().expect("a temporary file");
    let args = ["consume", "t", "--group", "g", "--follow"];
    let mut member = Running::start(server.command(&args).stderr(log.reopen().expect("it exists")));
    numbers(server, 0, 3..4);
    slowly().block_until("more is committed", || committed(server, "g") > before);
    member.signal(signal);
    let status = member.wait();
    assert!(describe(server, "g").members.is_empty(), "it has left");
    let errors = fs::read_to_string(log).expect("it is text");
    if errors.contains("the last commit failed: no response") {
        return false;
    }
    assert!(status.success(), "{errors}");
    let written = u64::try_from(member.rest().len()).expect("few");
    assert_eq!(committed(server, "g"), before + written);
    true
}

#[test]
fn records_that_a_closed_pipe_did_not_accept_are_not_committed() {
    let server = Server::new(&[]);
    let lines = fill(&server, "t");
    let mut reader = server
        .command(&["consume", "t", "--group", "g"])
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .spawn()
        .expect("it starts");
    let out = reader.stdout.take().expect("it is piped");
    let head = Command::new("head").arg("-n1").stdin(out).output().expect("head is there");
    assert_eq!(String::from_utf8_lossy(&head.stdout).trim_end(), lines[0]);
    assert!(reader.wait().expect("it ends").success());
    assert_eq!(committed(&server, "g"), 0);
    assert!(describe(&server, "g").members.is_empty(), "it has left");
    assert!(server.levada(&["consume", "t", "--group", "g"]).ok().lines().eq(&lines));
}

#[test]
fn a_removed_member_joins_again_and_continues() {
    let server = Server::new(&[]);
    numbers(&server, 0, 0..2);
    let member = Running::start(server.command(&["consume", "t", "--group", "g", "--follow"]).stderr(Stdio::null()));
    assert_eq!((member.line(), member.line()), ("0".to_owned(), "1".to_owned()));
    slowly().block_until("both records are committed", || committed(&server, "g") == 2);
    let id = describe(&server, "g").members[0].member_id.clone();
    expel(&server, "g", &id);
    numbers(&server, 0, 2..3);
    assert_eq!(member.line(), "2");
    assert_ne!(describe(&server, "g").members[0].member_id, id);
}

#[test]
fn a_second_member_with_the_same_instance_id_stops_the_first() {
    let server = Server::new(&[]);
    numbers(&server, 0, 0..1);
    let args = ["consume", "t", "--group", "g", "--follow", "--instance-id", "one"];
    let mut first = Running::start(server.command(&args).stderr(Stdio::null()));
    assert_eq!(first.line(), "0");
    slowly().block_until("the record is committed", || committed(&server, "g") == 1);
    let second = Running::start(server.command(&args).stderr(Stdio::null()));
    assert_eq!(first.wait().code(), Some(1));
    numbers(&server, 0, 1..2);
    assert_eq!(second.line(), "1");
}

#[test]
fn a_member_continues_after_a_restart_of_the_broker() {
    let dir = TempDir::new().expect("a temporary directory");
    let port = ReservedPort::new();
    let server = Server::on_port(dir.path(), &port, &[]);
    numbers(&server, 0, 0..1);
    let member = Running::start(server.command(&["consume", "t", "--group", "g", "--follow"]).stderr(Stdio::null()));
    assert_eq!(member.line(), "0");
    slowly().block_until("the record is committed", || committed(&server, "g") == 1);
    assert!(server.terminate().0.success());
    let server = Server::on_port(dir.path(), &port, &[]);
    numbers(&server, 0, 1..2);
    assert_eq!(member.line(), "1", "and nothing twice");
}

#[test]
fn conflicting_options_are_usage_errors() {
    let server = Server::new(&[]);
    numbers(&server, 0, 0..1);
    for (args, words) in [
        (&["consume", "t", "--commit", "before"][..], "--group"),
        (&["consume", "t", "--instance-id", "x"], "--group"),
        (&["consume", "t", "u"], "--group"),
        (&["consume", "t", "--group", "g", "--partition", "0"], "--partition"),
        (&["consume", "t", "--group", "g", "--from", "tail:3"], "earliest"),
        (&["consume", "t", "--group", "g", "--assignor", "fair"], "cooperative-sticky"),
    ] {
        let error = server.levada(args).failed(2);
        assert!(error.contains(words), "{args:?}: {error}");
    }
    let error = server.levada(&["consume", "nope", "--group", "g"]).failed(1);
    assert!(error.contains("topic-not-found"), "{error}");
}
