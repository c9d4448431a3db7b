//! The settings of a node's Kafka listeners, as operators write them. Not here: what a listener does (`levada_kafka`).

use levada_http::OptionError;
use levada_kafka::{InvalidAddress, KafkaEndpoint};
use levada_model::limits::{KAFKA_LISTENER_NAME_BYTES_MAX, KAFKA_LISTENERS_MAX};

const LISTEN: &str = "--kafka-listen";
const ADVERTISE: &str = "--kafka-advertise";

/// The settings of the Kafka listeners. They share the TLS, the login, and the limit of connections and the time-outs
/// of the HTTP server. Each setting is a list of `ADDRESS` or `NAME=ADDRESS`, separated by commas.
#[derive(Clone, Debug, Default)]
pub struct KafkaSettings {
    /// The addresses to listen on; none: there is no Kafka listener.
    pub listen: Option<String>,
    /// The `host:port` that the clients of a listener get for this node; without one, the address to which they have
    /// connected.
    pub advertise: Option<String>,
}

/// One element of a list.
struct Entry<'a> {
    text: &'a str,
    /// The listener's name in lower case, since Kafka's users often write it in upper case.
    name: Option<String>,
    address: &'a str,
}

impl KafkaSettings {
    /// The checked listeners, in order.
    pub(crate) fn endpoints(&self) -> Result<Vec<KafkaEndpoint>, OptionError> {
        let mut endpoints = Vec::new();
        for Entry { text, name, address } in entries(LISTEN, self.listen.as_deref())? {
            let rule = "expected an IP address and a port, such as 127.0.0.1:9092 or inside=0.0.0.0:19092";
            let listen = address.parse().map_err(|_| OptionError::new(LISTEN, text, rule))?;
            endpoints.push(KafkaEndpoint { name, listen, advertise: None });
        }
        for Entry { text, name, address } in entries(ADVERTISE, self.advertise.as_deref())? {
            let Some(endpoint) = endpoints.iter_mut().find(|endpoint| endpoint.name == name) else {
                let which = name.map_or("without a name".to_owned(), |name| format!("with the name {name}"));
                return Err(OptionError::new(ADVERTISE, text, format!("it needs {LISTEN} {which}")));
            };
            let parsed =
                address.parse().map_err(|error: InvalidAddress| OptionError::new(ADVERTISE, text, error.to_string()));
            endpoint.advertise = Some(parsed?);
        }
        Ok(endpoints)
    }
}

fn entries<'a>(flag: &'static str, list: Option<&'a str>) -> Result<Vec<Entry<'a>>, OptionError> {
    let mut entries: Vec<Entry<'a>> = Vec::new();
    for text in list.into_iter().flat_map(|list| list.split(',')).map(str::trim) {
        let (name, address) = match text.split_once('=') {
            Some((name, address)) => (Some(name.trim().to_ascii_lowercase()), address.trim()),
            None => (None, text),
        };
        let rule = if address.contains("://") {
            "write NAME=ADDRESS:PORT; all listeners have the same TLS and authentication".to_owned()
        } else if name.as_deref().is_some_and(|name| !is_name(name)) {
            format!("expected a name of 1 to {KAFKA_LISTENER_NAME_BYTES_MAX} letters, digits, - and _ before the =")
        } else if !address.is_empty() && entries.iter().any(|other| other.name == name) {
            "each listener needs its own name, as in inside=ADDRESS:PORT; only one can have none".to_owned()
        } else if entries.len() == KAFKA_LISTENERS_MAX {
            format!("a node has at most {KAFKA_LISTENERS_MAX} listeners")
        } else {
            entries.push(Entry { text, name, address });
            continue;
        };
        return Err(OptionError::new(flag, text, rule));
    }
    Ok(entries)
}

fn is_name(name: &str) -> bool {
    (1..=KAFKA_LISTENER_NAME_BYTES_MAX).contains(&name.len())
        && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn endpoints(listen: &str, advertise: Option<&str>) -> Result<Vec<KafkaEndpoint>, OptionError> {
        KafkaSettings { listen: Some(listen.to_owned()), advertise: advertise.map(str::to_owned) }.endpoints()
    }

    #[test]
    fn each_listener_gets_the_advertised_address_of_its_name() {
        let found =
            endpoints("0.0.0.0:1,\u{a0}Inside = [::]:2, other=127.0.0.1:3", Some("INSIDE=a:4,b:5")).expect("valid");
        let expected =
            [(None, "0.0.0.0:1", "b:5"), (Some("inside"), "[::]:2", "a:4"), (Some("other"), "127.0.0.1:3", "")];
        let expected = expected.map(|(name, listen, advertise)| KafkaEndpoint {
            name: name.map(str::to_owned),
            listen: listen.parse().expect("an address"),
            advertise: advertise.parse().ok(),
        });
        assert_eq!(found, expected);
    }

    #[test]
    fn a_wrong_list_is_rejected_with_its_element_and_the_rule() {
        let many =
            (0..=KAFKA_LISTENERS_MAX).map(|number| format!("n{number}=127.0.0.1:0")).collect::<Vec<_>>().join(",");
        for (listen, advertise, words) in [
            ("localhost:1", None, "expected an IP address"),
            ("127.0.0.1:1,", None, "expected an IP address"),
            ("PLAINTEXT://0.0.0.0:1", None, "write NAME=ADDRESS:PORT"),
            ("=127.0.0.1:1", None, "expected a name"),
            ("a b=127.0.0.1:1", None, "expected a name"),
            ("127.0.0.1:1,127.0.0.1:2", None, "its own name"),
            ("a=127.0.0.1:1", Some("a=h:1,A=h:2"), "its own name"),
            ("a=127.0.0.1:1", Some("b=h:1"), "with the name b"),
            ("a=127.0.0.1:1", Some("h:1"), "without a name"),
            ("a=127.0.0.1:1", Some("a=0.0.0.0:1"), "expected the host and the port"),
            (&many, None, "at most 8"),
        ] {
            let error = endpoints(listen, advertise).expect_err(listen).to_string();
            assert!(error.contains(words), "{listen}: {error}");
        }
    }
}
