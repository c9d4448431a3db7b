//! The serialized form, byte by byte. It is read by other nodes and later versions: a change of these bytes needs a new
//! format number.

use std::assert_matches;
use std::collections::BTreeMap;
use std::sync::Arc;

use levada_metadata::{
    Applied, Command, Guarantee, ModuleSetting, ModuleVersionImage, OnError, ProcessorSpec, ProcessorStep, Refusal,
    SerializedError, SourceSpec, SqlSpec, StartPosition, Then, decode_result, encode_result,
};
use levada_model::{
    FEATURE_LEVEL, JsonTest, LeaderEpoch, ModuleDigest, ModuleName, ModuleRef, ModuleWorld, Offset, PartitionIndex,
    Principal, ProcessorName, ProducerId, Timestamp, TopicId, TopicName,
};
use serde_json::json;
use uuid::Uuid;

/// The same bytes with the format of 0.4.0, which every command has that 0.4.0 can read.
fn as_written_today(earlier: &(impl AsRef<[u8]> + ?Sized)) -> Vec<u8> {
    let earlier = earlier.as_ref();
    let comma = earlier.iter().position(|byte| *byte == b',').expect("the format comes first");
    [br#"{"format":19"#, &earlier[comma..]].concat()
}

fn topic(name: &str) -> TopicName {
    TopicName::new(name).expect("a name")
}

fn module() -> ModuleName {
    ModuleName::new("keep").expect("a name")
}

fn processor() -> ProcessorName {
    ProcessorName::new("copy").expect("a name")
}

fn spec() -> ProcessorSpec {
    let filter = ProcessorStep::Filter { pointer: "/n".to_owned(), tests: vec![JsonTest::Less(json!(1.5))] };
    let module = ModuleRef { name: module(), version: Some(2) };
    let transform = ProcessorStep::Transform { module, config: "{}".to_owned() };
    let start = SourceSpec::new;
    ProcessorSpec {
        sources: vec![
            start(topic("orders"), StartPosition::Earliest),
            start(topic("old"), StartPosition::Offset(Offset(7))),
        ],
        timestamp: Some("/at".to_owned()),
        time_unit: None,
        steps: vec![filter, transform],
        operator: None,
        sink: topic("large"),
        keeps_null_keys: false,
        sink_format: None,
        on_error: OnError { attempts: 3, then: Then::DeadLetter(None) },
        guarantee: Guarantee::ExactlyOnce,
        commit_interval_ms: 100,
        sql: SqlSpec::default(),
        document: r#"{"any": 1e2}"#.to_owned(),
    }
}

/// One example of each command, with its bytes.
fn commands() -> Vec<(Command, &'static str)> {
    let id = TopicId(Uuid::from_u128(1));
    let owner = Principal::named("ann");
    let version = ModuleVersionImage {
        digest: ModuleDigest([1; 32]),
        size_bytes: 9,
        worlds: vec![ModuleWorld::Transform],
        config_schema: Some(json!({"type": "object"})),
        created_at: Timestamp(5),
        chunks: Vec::new(),
        interpreter: None,
    };
    let config = BTreeMap::from([("retention.ms".to_owned(), json!(-1))]);
    let change = BTreeMap::from([("retention.ms".to_owned(), None), ("segment.bytes".to_owned(), Some(json!(1024)))]);
    let create = Command::CreateTopic {
        name: topic("orders"),
        id,
        partitions: 3,
        config,
        follows_confluent: false,
        assignments: Vec::new(),
    };
    let alter = Command::AlterTopic {
        name: topic("orders"),
        if_version: Some(2),
        partitions: None,
        config: change,
        assignments: Vec::new(),
    };
    let ends = vec![(PartitionIndex(2), LeaderEpoch(4), Offset(7))];
    vec![
        (
            create,
            r#"{"create_topic":{"name":"orders","id":"00000000-0000-0000-0000-000000000001","partitions":3,"config":{"retention.ms":-1}}}"#,
        ),
        (
            alter,
            r#"{"alter_topic":{"name":"orders","if_version":2,"partitions":null,"config":{"retention.ms":null,"segment.bytes":1024}}}"#,
        ),
        (
            Command::DropPartitions { name: topic("orders"), id, ends },
            r#"{"drop_partitions":{"name":"orders","id":"00000000-0000-0000-0000-000000000001","ends":[[2,4,7]]}}"#,
        ),
        (Command::DeleteTopic { name: topic("orders") }, r#"{"delete_topic":{"name":"orders"}}"#),
        (Command::ForgetDeletion { id }, r#"{"forget_deletion":{"id":"00000000-0000-0000-0000-000000000001"}}"#),
        (Command::TakeProducerIds { count: 1000 }, r#"{"take_producer_ids":{"count":1000}}"#),
        (
            Command::PutModule { name: module(), owner: owner.clone(), version, activate: true },
            r#"{"put_module":{"name":"keep","owner":"ann","version":{"digest":"sha256:0101010101010101010101010101010101010101010101010101010101010101","size_bytes":9,"worlds":["transform"],"config_schema":{"type":"object"},"created_at":5},"activate":true}}"#,
        ),
        (Command::ActivateModule { name: module(), version: 2 }, r#"{"activate_module":{"name":"keep","version":2}}"#),
        (Command::DeleteModule { name: module() }, r#"{"delete_module":{"name":"keep"}}"#),
        (
            Command::PutProcessor {
                name: processor(),
                owner,
                spec: Arc::new(spec()),
                layout: None,
                processors_max: None,
            },
            r#"{"put_processor":{"name":"copy","owner":"ann","spec":{"sources":[{"topic":"orders","start":"earliest"},{"topic":"old","start":{"offset":7}}],"timestamp":"/at","steps":[{"filter":{"pointer":"/n","tests":[{"less":1.5}]}},{"transform":{"module":"keep@2","config":"{}"}}],"sink":"large","on_error":{"attempts":3,"then":{"dead_letter":null}},"guarantee":"exactly_once","commit_interval_ms":100,"document":"{\"any\": 1e2}"}}}"#,
        ),
        (
            Command::PauseProcessor { name: processor(), paused: true },
            r#"{"pause_processor":{"name":"copy","paused":true}}"#,
        ),
        (Command::DeleteProcessor { name: processor(), keep_state: false }, r#"{"delete_processor":{"name":"copy"}}"#),
    ]
}

#[test]
fn the_bytes_of_each_command_stay_as_they_are() {
    for (command, bytes) in commands() {
        let bytes = format!(r#"{{"format":3,"command":{bytes}}}"#);
        assert_eq!(command.to_bytes(), as_written_today(&bytes));
        assert_eq!(Command::from_bytes(bytes.as_bytes()), Ok(command));
    }
}

#[test]
fn the_bytes_of_commands_about_state_stay_as_they_are() {
    let layout = r#"{"task_count":2,"change_log":"00000000-0000-0000-0000-000000000001","groups":"00000000-0000-0000-0000-000000000002","positions":[{"topic":"00000000-0000-0000-0000-000000000003","partition":1,"next":7}]}"#;
    let spec = r#"{"sources":[{"topic":"a","start":"latest"}],"timestamp":null,"steps":[{"map":{"pick":["/a"],"set":[["/b",{"constant":"1"}],["/c",{"pointer":"/d"}]]}},{"rekey":{"one":"/a"}}],"aggregation":{"group_by":{"several":["/a","/b"]},"window":{"shape":{"hopping":{"size_ms":10,"advance_ms":5}},"grace_ms":1},"aggregate":{"avg":"/c"},"emit":"final","idle_ms":2,"late":"late","sink_key":"group"},"sink":"b","on_error":{"attempts":3,"then":"pause"},"guarantee":"exactly_once","commit_interval_ms":100,"document":"{}"}"#;
    for (command, fields) in [
        ("put_processor", format!(r#""owner":"ann","spec":{spec},"layout":{layout}"#)),
        ("reset_processor", format!(r#""layout":{layout}"#)),
        (
            "reset_positions",
            r#""reset":{"epoch":2,"positions":[]},"with":{"delete_processor":{"name":"p"}}"#.to_owned(),
        ),
        ("regroup_processor", format!(r#""layout":{layout}"#)),
        ("delete_processor", r#""keep_state":true"#.to_owned()),
    ] {
        let bytes = format!(r#"{{"format":3,"command":{{"{command}":{{"name":"p",{fields}}}}}}}"#);
        let read = Command::from_bytes(bytes.as_bytes()).expect("this version knows it");
        assert_eq!(read.to_bytes(), as_written_today(&bytes));
    }
}

#[test]
fn the_bytes_of_the_later_fields_of_a_processor_stay_as_they_are() {
    let spec = r#"{"sources":[{"topic":"a","start":"latest"SOURCE}],"timestamp":null,"steps":[],"aggregation":{"group_by":null,"window":null,"aggregate":AGGREGATE,"emit":"changes","idle_ms":null,"late":null,"sink_key":"window"},"sink":"b","on_error":{"attempts":3,"then":"pause"},"guarantee":"exactly_once","commit_interval_ms":100,"document":"{}"}"#;
    let count = r#""count""#;
    let stateful = r#"{"stateful":{"module":"m@2","config":"{}","clock":"wall","grace_ms":1,"ttl_ms":2,"outputs":[["more","c"]]}}"#;
    for (source, aggregate, format) in [
        ("", count, 3),
        ("", stateful, 12),
        ("", &stateful.replace(r#""ttl_ms""#, r#""sorted":true,"ttl_ms""#), 16),
        ("", &stateful.replace(r#""ttl_ms""#, r#""shared_time":true,"ttl_ms""#), 16),
        ("", &stateful.replace(r#""ttl_ms""#, r#""state_bytes_max":9,"ttl_ms""#), 16),
        ("", r#"{"rank":"{}"}"#, 13),
        ("", r#"{"over":"{}"}"#, 13),
        (r#","name":"n""#, count, 12),
        (r#","group_by":"key""#, count, 12),
        (r#","group_by":{"json":{"one":"/k"}}"#, count, 12),
        (r#","timestamp":"record""#, count, 12),
        (r#","timestamp":{"json":{"pointer":"/t","unit":"s"}}"#, count, 12),
    ] {
        let spec = spec.replace("SOURCE", source).replace("AGGREGATE", aggregate);
        let put = format!(r#"{{"put_processor":{{"name":"p","owner":"ann","spec":{spec}}}}}"#);
        let bytes = format!(r#"{{"format":{format},"command":{put}}}"#);
        let read = Command::from_bytes(bytes.as_bytes()).expect("this version knows it");
        assert_eq!(read.to_bytes(), as_written_today(&bytes));
    }
}

#[test]
fn the_bytes_of_the_upload_of_a_stateful_module_stay_as_they_are() {
    let (_, put) =
        commands().into_iter().find(|(command, _)| matches!(command, Command::PutModule { .. })).expect("an example");
    let bytes = format!(r#"{{"format":12,"command":{}}}"#, put.replace("transform", "stateful"));
    let read = Command::from_bytes(bytes.as_bytes()).expect("this version knows it");
    assert_eq!(read.to_bytes(), as_written_today(&bytes));
}

#[test]
fn the_bytes_of_keys_and_times_in_a_definition_stay_as_they_are_also_within_a_reset() {
    let spec = r#"{"sources":[],"timestamp":"/t",UNIT"steps":[],"aggregation":{"group_by":KEY,"window":{"shape":{"tumbling":{"size_ms":10}},"grace_ms":1OFFSET},"aggregate":"count","emit":"final","idle_ms":null,"late":null,"sink_key":"group"},"sink":"b","on_error":{"attempts":3,"then":"pause"},"guarantee":"exactly_once","commit_interval_ms":100,"document":"{}"}"#;
    for (unit, key, offset, format) in [
        ("", "null", "", 3),
        (r#""time_unit":"s","#, "null", "", 5),
        ("", r#"{"of_key":{"one":"/id"}}"#, "", 5),
        ("", r#"{"several":[]}"#, "", 5),
        ("", "null", r#","offset_ms":3"#, 5),
    ] {
        let spec = spec.replace("UNIT", unit).replace("KEY", key).replace("OFFSET", offset);
        let put = format!(r#"{{"put_processor":{{"name":"p","owner":"ann","spec":{spec}}}}}"#);
        let reset =
            format!(r#"{{"reset_positions":{{"name":"p","reset":{{"epoch":2,"positions":[]}},"with":{put}}}}}"#);
        for command in [put, reset] {
            let bytes = format!(r#"{{"format":{format},"command":{command}}}"#);
            let read = Command::from_bytes(bytes.as_bytes()).expect("this version knows it");
            assert_eq!(read.to_bytes(), as_written_today(&bytes));
        }
    }
}

#[test]
fn the_bytes_of_commands_about_nodes_and_replicas_stay_as_they_are() {
    for command in [
        r#"{"add_node":{"directory":ID,DETAILS}}"#,
        r#"{"register_node":{"node":2,"incarnation":3,"id":ID,DETAILS,"kept":true}}"#,
        r#"{"end_node":{"node":2,"incarnation":3}}"#,
        r#"{"drain_node":{"node":2,"draining":true}}"#,
        r#"{"remove_node":{"node":2}}"#,
        r#"{"change_replicas":[{ROW:{"elect":2}},{ROW:{"elect_unclean":2}},{ROW:{"reassign":[2,1]}},{ROW:"complete"}]}"#,
        r#"{"alter_isr":[{ROW:{"epoch":4,"members":[[2,3]]}}]}"#,
        r#"{"alter_isr":[{ROW:{"epoch":4,"members":[[2,3]],"epoch_start":9}}]}"#,
        r#"{"resign":[{ROW:2}]}"#,
        r#"{"create_topic":{"name":"a","id":ID,"partitions":1,"config":{},"assignments":[[2,1]]}}"#,
    ] {
        let format = if command.contains("epoch_start") { 4 } else { 3 };
        let bytes = format!(r#"{{"format":{format},"command":{command}}}"#)
            .replace("ROW", r#""topic":ID,"partition":0,"version":7,"change""#)
            .replace("DETAILS", r#""details":{"address":"a:1","kafka_address":"a:2","rack":null,"feature_level":1}"#)
            .replace("ID", r#""00000000-0000-0000-0000-000000000001""#);
        let read = Command::from_bytes(bytes.as_bytes()).expect("this version knows it");
        assert_eq!(read.to_bytes(), as_written_today(&bytes));
    }
}

#[test]
fn the_bytes_of_the_listeners_of_a_node_stay_as_they_are() {
    let bytes = r#"{"format":9,"command":{"set_listeners":{"node":2,"kafka":{"inside":"a:1"}}}}"#;
    assert_eq!(
        Command::from_bytes(bytes.as_bytes()).expect("this version knows it").to_bytes(),
        as_written_today(bytes)
    );
}

#[test]
fn the_bytes_of_a_raised_level_stay_as_they_are() {
    let bytes = r#"{"format":17,"command":{"raise_level":{"level":16,"nodes":[[2,5]]}}}"#;
    assert_eq!(
        Command::from_bytes(bytes.as_bytes()).expect("this version knows it").to_bytes(),
        as_written_today(bytes)
    );
}

#[test]
fn the_bytes_of_the_restore_of_a_topic_stay_as_they_are() {
    let id = "00000000-0000-0000-0000-000000000001";
    let tier = r#"{"version":0,"start":2,"end":5,"last_epoch":1,"bytes":70,"manifest":"m","has_dead_entries":false}"#;
    let partitions = format!(r#"[{{"stage":"active","leader_epoch":2,"start_at":0,"tier":{tier}}}]"#);
    let mismatches = r#""misfits":[["p",{"restored_sink":"b"}],["q",{"restored_source":"b"}]]"#;
    let origin = r#""source":"a","backup":"0000000001-0000000002-0000000000000003""#;
    for command in [
        format!(r#"{{"change_store":{{"reserve_topic":{{"store":"{id}","topic":"{id}"}}}}}}"#),
        format!(
            r#"{{"restore_topic":{{"name":"b","id":"{id}",{origin},"config":{{}},"partitions":{partitions},"holder":[2,3],{mismatches}}}}}"#
        ),
    ] {
        let bytes = format!(r#"{{"format":11,"command":{command}}}"#);
        let read = Command::from_bytes(bytes.as_bytes()).expect("this version knows it");
        assert_eq!(read.to_bytes(), as_written_today(&bytes));
    }
}

#[test]
fn the_bytes_of_a_trial_stay_as_they_are() {
    let trial = r#""version":2,"previous":1,"ends_at":9"#;
    let failure = r#"{"failure":{"by":{"processor":"copy"},"topics":["a"],"message":"it trapped"}}"#;
    for command in [
        format!(r#"{{"try_module":{{"name":"keep",{trial}}}}}"#),
        format!(r#"{{"roll_back_module":{{"name":"keep","trial":{{{trial}}},"at":5,"cause":"activation"}}}}"#),
        format!(r#"{{"roll_back_module":{{"name":"keep","trial":{{{trial}}},"at":5,"cause":{failure}}}}}"#),
    ] {
        let bytes = format!(r#"{{"format":12,"command":{command}}}"#);
        let read = Command::from_bytes(bytes.as_bytes()).expect("this version knows it");
        assert_eq!(read.to_bytes(), as_written_today(&bytes));
    }
}

#[test]
fn the_bytes_of_an_inlet_stay_as_they_are() {
    let fields = r#""owner":"ada","created_at":1,"topic":"a","document":"{}","decoder":["m@2","{}"]"#;
    for login in [r#""token""#, r#""missing_secret""#, r#"{"secret":{"current":"new","old":["old",5]}}"#] {
        let bytes =
            format!(r#"{{"format":17,"command":{{"put_inlet":{{"name":"i","inlet":{{{fields},"login":{login}}}}}}}}}"#);
        let read = Command::from_bytes(bytes.as_bytes()).expect("this version knows it");
        assert_eq!(read.to_bytes(), as_written_today(&bytes));
    }
}

#[test]
fn the_bytes_of_a_mirror_stay_as_they_are() {
    let id = "00000000-0000-0000-0000-000000000001";
    let puts = [r#""unused""#, r#""missing""#, r#"{"secret":"s"}"#]
        .map(|password| format!(r#"{{"put":{{"owner":"ada","document":"{{}}","password":{password}}}}}"#));
    let copied = format!(r#"{{"copied":{{"cluster":"{id}","elections":[["{id}",0,3]],"losses":1}}}}"#);
    let others = [
        r#"{"pause":true}"#,
        r#""request_copy""#,
        r#"{"put_table":{"name":"a","declaration":"{}"}}"#,
        r#"{"depart":"a"}"#,
        r#""note_loss""#,
        r#""delete""#,
        &copied,
    ];
    for change in puts.iter().map(String::as_str).chain(others) {
        let bytes = format!(r#"{{"format":18,"command":{{"change_mirror":{{"name":"m","change":{change}}}}}}}"#);
        let read = Command::from_bytes(bytes.as_bytes()).expect("this version knows it");
        assert_eq!(read.to_bytes(), as_written_today(&bytes));
    }
}

#[test]
fn the_bytes_of_a_webhook_stay_as_they_are() {
    let request =
        r#""url":"https://a.example/","concurrency":8,"timeout_ms":9,"steps":[],"steps_text":"[]","body":"value""#;
    let secrets = r#""headers":{"X-Key":"k"},"secret":"new","old_secret":["old",5]"#;
    let trial = r#"{"version":2,"previous":1,"ends_at":9}"#;
    let failure = r#"{"failure":{"by":{"webhook":"jobs"},"topics":["a"],"message":"it trapped"}}"#;
    let put = format!(r#"{{"put_webhook":{{"queue":"jobs","webhook":{{"owner":"ada","topic":"a",{request},{secrets}"#);
    for (format, command) in [
        (15, put.clone() + "}}}"),
        (16, put + r#","replies":{"topic":"b","with_record":true}}}}"#),
        (15, r#"{"delete_webhook":{"queue":"jobs"}}"#.to_owned()),
        (15, format!(r#"{{"roll_back_module":{{"name":"keep","trial":{trial},"at":5,"cause":{failure}}}}}"#)),
    ] {
        let bytes = format!(r#"{{"format":{format},"command":{command}}}"#);
        let read = Command::from_bytes(bytes.as_bytes()).expect("this version knows it");
        assert_eq!(read.to_bytes(), as_written_today(&bytes));
    }
}

#[test]
fn the_bytes_of_a_topic_that_follows_confluent_stay_as_they_are() {
    let topic = r#""name":"a","id":"00000000-0000-0000-0000-000000000001","partitions":1,"config":{}"#;
    let bytes = format!(r#"{{"format":16,"command":{{"create_topic":{{{topic},"follows_confluent":true}}}}}}"#);
    let read = Command::from_bytes(bytes.as_bytes()).expect("this version knows it");
    assert_eq!(read.to_bytes(), as_written_today(&bytes));
}

#[test]
fn the_bytes_of_results_stay_as_they_are() {
    let missing = ModuleRef { name: module(), version: None };
    let results = [
        (Ok(Applied::Done), r#"{"applied":"done"}"#),
        (Ok(Applied::ProducerIds { first: ProducerId(7) }), r#"{"applied":{"producer_ids":{"first":7}}}"#),
        (Ok(Applied::Processor { is_new: true }), r#"{"applied":{"processor":{"is_new":true}}}"#),
        (Err(Refusal::Exists(topic("a"))), r#"{"refused":{"exists":"a"}}"#),
        (
            Err(Refusal::VersionMismatch { name: topic("a"), version: 3 }),
            r#"{"refused":{"version_mismatch":{"name":"a","version":3}}}"#,
        ),
        (
            Err(Refusal::MissingModule { setting: ModuleSetting::Partitioner, module: missing }),
            r#"{"refused":{"missing_module":{"setting":"partitioner","module":"keep"}}}"#,
        ),
        (Err(Refusal::TooManyModules), r#"{"refused":"too_many_modules"}"#),
    ];
    for (result, bytes) in results {
        let bytes = format!(r#"{{"format":3,"result":{bytes}}}"#);
        assert_eq!(encode_result(&result), as_written_today(&bytes));
        assert_eq!(decode_result(bytes.as_bytes()), Ok(result));
    }
}

#[test]
fn the_bytes_of_the_note_of_page_writes_stay_as_they_are() {
    let bytes = br#"{"format":17,"command":{"note_page_writes":{"topic":"00000000-0000-0000-0000-000000000007"}}}"#;
    assert_eq!(Command::from_bytes(bytes).expect("a command").to_bytes(), as_written_today(bytes));
}

#[test]
fn an_unknown_form_is_an_error() {
    // The newest format is the level plus 1.
    let format = FEATURE_LEVEL + 2;
    let newer = Command::from_bytes(json!({ "format": format, "anything": [] }).to_string().as_bytes());
    assert_eq!(newer, Err(SerializedError::NewerFormat { format }));
    for unknown in [
        r#"{"format":3,"command":{"rename_topic":{"name":"a"}}}"#,
        r#"{"format":3,"command":{"delete_topic":{"name":"a","force":true}}}"#,
        r#"{"format":3,"command":{"delete_topic":{"name":"a"}},"then":{}}"#,
        r#"{"format":0,"command":{"delete_topic":{"name":"a"}}}"#,
        r#"{"command":{"delete_topic":{"name":"a"}}}"#,
        "",
    ] {
        let read = Command::from_bytes(unknown.as_bytes());
        assert_matches!(read, Err(SerializedError::Invalid(_)), "{unknown}: {read:?}");
    }
}

#[test]
fn a_topic_of_0_4_0_is_read_with_its_page_writes_and_written_without_readers() {
    let earlier = json!({"id": Uuid::nil(), "version": 1, "config": {}, "partitions": []});
    let mut with_page_writes = earlier.clone();
    with_page_writes["has_page_writes"] = json!(true);
    let topic: levada_metadata::TopicImage = serde_json::from_value(with_page_writes).expect("it is read");
    assert_eq!(json!(topic), earlier);
}
