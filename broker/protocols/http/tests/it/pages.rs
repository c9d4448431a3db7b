//! The files for browsers, with and without a dashboard.

use std::io::read_to_string;

use flate2::read::GzDecoder;
use http::Method;
use levada_http::WebFiles;

use crate::harness::{Answer, Harness};

const SCRIPT: &str = "/assets/main-1a2b.js";
const FILES: WebFiles = &[("/index.html", b"index"), (SCRIPT, &[b';'; 1_000]), ("/examples/index.html", b"example")];

async fn get_with(harness: &Harness, path: &str, header: &str, value: &str) -> Answer {
    harness.send(harness.request(Method::GET, path).header(header, value)).await
}

#[tokio::test]
async fn each_screen_gets_the_index_under_a_strict_policy_and_other_paths_do_not() {
    let harness = Harness::start(|options| options.server.dashboard = FILES).await;
    for path in ["/", "/ui", "/ui/", "/ui/topics/a.b?record=2:104", "/ui/groups/a%2Fb"] {
        let page = harness.get(path).await.expect(200);
        assert_eq!((&page.body[..], page.header("cache-control")), (&b"index"[..], "no-cache"));
        let policy = page.header("content-security-policy");
        assert!(policy.starts_with("default-src 'none'; script-src 'self';") && !policy.contains("unsafe"));
    }
    assert_eq!(harness.get("/examples/").await.expect(200).body, "example");
    for path in ["/assets/main-old.js", "/v1/nowhere", "/plain.js"] {
        assert_eq!(harness.get(path).await.expect(404).code(), "not-found");
    }
}

#[tokio::test]
async fn files_are_compressed_on_request_and_not_sent_again_for_their_etag() {
    let harness = Harness::start(|options| options.server.dashboard = FILES).await;
    let plain = get_with(&harness, SCRIPT, "accept-encoding", "br, gzip;q=0").await.expect(200);
    assert_eq!((plain.body.len(), plain.header("content-type")), (1_000, "text/javascript; charset=utf-8"));
    assert!(plain.header("cache-control").contains("immutable") && plain.header("vary").contains("accept-encoding"));
    let gzip = get_with(&harness, SCRIPT, "accept-encoding", "br, gzip").await.expect(200);
    assert_eq!(gzip.header("content-encoding"), "gzip");
    assert_eq!(read_to_string(GzDecoder::new(&gzip.body[..])).expect("gzip"), plain.body);
    let tags = format!("\"other\", {}", plain.header("etag"));
    assert_eq!(
        get_with(&harness, SCRIPT, "if-none-match", &tags).await.expect(304).header("etag"),
        plain.header("etag")
    );
    get_with(&harness, "/", "if-none-match", &tags).await.expect(200);
}

#[tokio::test]
async fn without_a_dashboard_a_plain_page_says_how_to_get_it() {
    let harness = Harness::start(|_| {}).await;
    let page = String::from_utf8(harness.get("/").await.expect(200).body.to_vec()).expect("text");
    assert!(page.contains("Live records") && page.contains("Install Node.js 26"), "{page}");
    assert!(!page.contains("<script>") && !page.contains("<style>"), "the policy forbids them");
    let links: Vec<_> = page.split('"').filter(|part| part.starts_with('/')).collect();
    assert!(links.contains(&"/plain.js"), "{links:?}");
    for link in links {
        harness.get(link).await.expect(200);
    }
}
