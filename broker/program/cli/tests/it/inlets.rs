//! `levada inlet`, and a script as a decoder.

use serde_json::{Value, json};

use crate::compiled::{interpreter_or_assert_rejection, share_interpreter};
use crate::module_proofs::broker::{Broker, header, texts};
use crate::program::http_client;

const DECODER: &str = "transform({
  fields: ['text', 'headers'],
  transform({ text, headers }) {
    if (text === 'bad') throw new Error('not a greeting');
    const type = text === 'page' ? 'text/html' : 'text/xml;Charset=utf-8';
    const response = { to: 'response', value: headers, headers: [['content-type', type]] };
    return { emit: [...text.split(' ').map((word) => ({ text: word })), response] };
  },
});";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_script_decodes_requests_without_their_credentials_and_the_command_shows_why_one_failed() {
    if interpreter_or_assert_rejection().is_none() {
        return;
    }
    let broker = Broker::new(&[]);
    let server = &broker.server;
    share_interpreter(&server.dir);
    broker.client.put_script("words", DECODER.to_owned(), true).await.expect("it is a transform");
    assert!(server.levada(&["inlet", "set", "a"]).failed(2).contains("--topic"));
    server.levada(&["inlet", "set", "a", "--topic", "t", "--secret", "31415926"]).ok();
    let address = format!("{}/in/a", server.url.trim_end_matches('/'));
    assert!(server.levada(&["inlet", "set", "a", "--decoder", "words"]).ok().contains(&address));

    let mut responses = Vec::new();
    for body in ["good day", "good day", "bad", "page"] {
        let request = http_client().post(format!("{address}/31415926/v1/greet?lang=en")).bearer_auth("31415926");
        let request = request.header("content-type", "application/x-greeting").header("idempotency-key", body);
        let response = request.body(body).send().await.expect("a response");
        let media = if body == "good day" { "text/xml; charset=utf-8" } else { "application/json" };
        assert_eq!(response.headers()["content-type"], media);
        responses.push(response.json::<Value>().await.expect("JSON"));
    }
    let seen = responses[1].to_string();
    assert!(["POST", "\"/v1/greet", "lang=en", "x-greeting"].iter().all(|part| seen.contains(part)), "{seen}");
    assert!(!seen.contains("31415926"), "{seen}");
    assert_eq!(responses[3], json!({ "stored": 0, "repeated": 0, "dead_letters": 1 }));
    assert_eq!(json!(texts(&broker.all("t").await)), json!(["good", "day"]));
    let letters = broker.all("t.dead-letter").await;
    assert_eq!(json!(texts(&letters)), json!(["bad", "page"]));
    assert!(header(&letters[1], "error").contains("text/html"));
    assert!(server.levada(&["inlet", "show", "a"]).ok().contains("not a greeting"));

    let mended = "transform({ fields: ['text', 'headers'], transform: ({ text, headers }) => \
                  ({ emit: [{ text: `${text.length} ${JSON.stringify(headers).includes('/v1/greet')}` }] }) });";
    broker.client.put_script("words", mended.to_owned(), true).await.expect("it is a transform");
    assert!(server.levada(&["dlq", "redrive", "t.dead-letter"]).ok().contains("sent back to t through inlet a"));
    assert_eq!(json!(texts(&broker.all("t").await)), json!(["good", "day", "3 true", "4 true"]));

    let list = server.levada(&["inlet", "list"]).ok();
    assert!(list.contains(&address) && list.contains("dead letters"), "{list}");
    server.levada(&["inlet", "delete", "a", "--yes"]).ok();
    assert!(!server.levada(&["inlet", "list"]).ok().contains(&address));
}
