//! URLs and options as people type them. No test here opens a store.

use levada_object_store::{Credentials, StoreOptions, StoreUrl};

#[test]
fn a_url_has_one_form() {
    let cases = [
        ("s3://logs", "s3://logs"),
        ("S3://logs/eu/Prod_1//", "s3://logs/eu/Prod_1"),
        ("\u{feff}s3://logs/\u{a0}\r\n", "s3://logs"),
        ("file:///mnt//my store/./", "file:///mnt/my store"),
        ("file:///no-such/a/../100%", "file:///no-such/100%"),
    ];
    for (text, expected) in cases {
        assert_eq!(text.parse::<StoreUrl>().map(|url| url.to_string()).as_deref(), Ok(expected));
    }
}

#[test]
fn a_wrong_url_gets_its_remedy_and_no_secret_is_repeated() {
    let long = format!("s3://logs/{}", "a".repeat(701));
    let cases = [
        ("", "expected file:///PATH or s3://BUCKET/PREFIX"),
        ("gs://logs", "expected file:///PATH or s3://BUCKET/PREFIX"),
        ("/mnt/store", "write a directory as file:///"),
        ("file://mnt/store", "three slashes"),
        ("file:///", "below the root"),
        ("file:///my%20store", "write the character itself"),
        ("https://logs.example/x?signature=hunter2", "belongs in --store-endpoint"),
        ("s3://127.0.0.1:9000/logs", "belongs in --store-endpoint"),
        ("s3://name:hunter2@logs", "a URL has no keys"),
        ("s3://name:hun/hunter2@logs", "--store-url"),
        ("s3://", "3 to 63"),
        ("s3://Logs", "lower-case"),
        ("s3://logs//a", "single slashes"),
        ("s3://logs/../other", "expected a prefix"),
        (&long, "at most 700"),
        ("“s3://logs”", "quotation marks"),
        ("s3://logs/a\u{a0}b", "U+00A0"),
    ];
    for (text, expected) in cases {
        let message = text.parse::<StoreUrl>().expect_err(text).to_string();
        assert!(message.contains("for --store-url: ") && message.contains(expected), "{message}");
        assert!(!message.contains("hunter2"), "{message}");
    }
}

#[test]
fn an_endpoint_is_checked_before_the_first_call() {
    let cases = [
        ("HTTP://127.0.0.1:9000/\r", None),
        ("https://s3.example./base", None),
        ("http://[::1]", None),
        ("http://[::1]:9000", None),
        ("s3.example:9000", Some("expected https://HOST")),
        ("http://name:hunter2@s3.example", Some("an endpoint has no keys")),
        ("http://", Some("expected a host name")),
        ("http://s3 example", Some("expected a host name")),
        ("http://s3.example:99999", Some("a port from 1")),
        ("http://127.0.0.256", Some("an IP address")),
        ("http://[::1", Some("an IP address")),
        ("http://s3.example/?hunter2", Some("without a query")),
    ];
    for (endpoint, expected) in cases {
        let message = StoreOptions { endpoint: Some(endpoint.into()), ..at("s3://logs") }.check().err();
        match (message.map(|error| error.to_string()), expected) {
            (None, None) => (),
            (Some(message), Some(expected)) => {
                assert!(message.contains(expected) && !message.contains("hunter2"), "{message}")
            }
            (message, _) => panic!("{endpoint}: {message:?}"),
        }
    }
}

#[test]
fn an_option_that_is_wrong_or_has_no_effect_is_named() {
    let cases = [
        (StoreOptions { cache_bytes: 256, ..at("s3://logs") }, "--store-cache-bytes: expected 4194304 or more"),
        (StoreOptions { region: Some("EU (Frankfurt)".into()), ..at("s3://logs") }, "--store-region: expected"),
        (StoreOptions { region: Some("eu-west-1".into()), ..at("file:///mnt") }, "--store-region is only for S3"),
        (
            StoreOptions { endpoint: Some("http://[::1]".into()), ..at("file:///mnt") },
            "--store-endpoint is only for S3",
        ),
    ];
    for (options, expected) in cases {
        let message = options.check().expect_err(expected).to_string();
        assert!(message.contains(expected), "{message}");
    }
    assert_eq!("env\r".parse(), Ok(Credentials::Env));
    assert!(!"name:hunter2".parse::<Credentials>().expect_err("no source").to_string().contains("hunter2"));
}

fn at(url: &str) -> StoreOptions {
    StoreOptions::new(url.parse().expect("a URL"))
}
