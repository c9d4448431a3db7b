//! A client that reads one partition in order, with one request at a time and the default `max_bytes`.

use tokio::runtime::Runtime;

use super::node::Node;

pub(crate) struct Reader {
    runtime: Runtime,
    client: reqwest::Client,
    url: String,
    media_type: &'static str,
    offset: u64,
}

impl Reader {
    pub(crate) fn new(node: &Node, topic: &str, partition: u64, media_type: &'static str) -> Self {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
        let port = node.0.server.port;
        let url = format!("http://127.0.0.1:{port}/v1/topics/{topic}/partitions/{partition}/records?max_records=10000");
        Self { runtime, client: reqwest::Client::new(), url, media_type, offset: 0 }
    }

    /// Sends one request, and returns the number of its records. After the last record, the reader begins again.
    pub(crate) fn read(&mut self) -> u64 {
        let request = self.client.get(format!("{}&offset={}", self.url, self.offset)).header("Accept", self.media_type);
        let [next, end] = self.runtime.block_on(async {
            let mut response = request.send().await.expect("it answers").error_for_status().expect("it succeeds");
            while response.chunk().await.expect("it answers whole").is_some() {}
            ["levada-next-offset", "levada-high-watermark"]
                .map(|name| response.headers()[name].to_str().expect("text").parse::<u64>().expect("an offset"))
        });
        next - std::mem::replace(&mut self.offset, next % end)
    }

    /// Reads a whole partition, which must have so many records.
    pub(crate) fn read_all(mut self, records: u64) {
        let mut read = 0;
        while read < records {
            read += self.read();
        }
        assert_eq!((read, self.offset), (records, 0));
    }
}
