//! The load: connections that each send one prepared request after another and wait for each response.
//!
//! The client uses raw bytes. So it needs little of the shared processors, and the same for every server.

use std::borrow::Cow;
use std::io;
use std::ops::Range;
use std::sync::Arc;
use std::time::{Duration, Instant};

use levada_tls::Stream;
use levada_tls::testing::TestAuthority;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use super::process::Server;

pub(crate) struct Measurement {
    /// Requests answered with a 2xx.
    pub(crate) requests: u64,
    /// Wall time.
    pub(crate) seconds: f64,
    /// Processor time that the server spent on one request, in microseconds.
    pub(crate) server_cpu_us: f64,
    /// Latency of each request in microseconds, sorted.
    latencies_us: Vec<f64>,
}

impl Measurement {
    /// Ends a load that began at a time, when the server had used so much processor time.
    fn since((start, cpu): (Instant, f64), server: &Server, mut latencies_us: Vec<f64>) -> Self {
        let seconds = start.elapsed().as_secs_f64();
        let cpu = server.cpu_seconds() - cpu;
        latencies_us.sort_by(f64::total_cmp);
        let requests = latencies_us.len() as u64;
        Self { requests, seconds, server_cpu_us: cpu * 1e6 / requests as f64, latencies_us }
    }

    /// Requests a second.
    pub(crate) fn rate(&self) -> f64 {
        self.requests as f64 / self.seconds
    }

    /// The latency that `percent` of the requests did not exceed, in microseconds.
    pub(crate) fn percentile_us(&self, percent: f64) -> f64 {
        let last = self.latencies_us.len() - 1;
        self.latencies_us[((last as f64) * percent / 100.0).round() as usize]
    }
}

pub(crate) fn request(method: &str, path: &str, headers: &[(&str, &str)], body: &[u8]) -> Vec<u8> {
    let mut head = format!("{method} {path} HTTP/1.1\r\nHost: 127.0.0.1\r\n");
    for (name, value) in headers {
        head.push_str(&format!("{name}: {value}\r\n"));
    }
    if !body.is_empty() {
        head.push_str(&format!("Content-Length: {}\r\n", body.len()));
    }
    head.push_str("\r\n");
    [head.as_bytes(), body].concat()
}

/// The requests of one connection.
pub(crate) trait RequestSource: Send {
    fn next(&mut self) -> Cow<'_, [u8]>;

    /// Receives the body of a response. Returns whether this request is measured.
    fn answered(&mut self, body: &[u8]) -> bool;
}

struct RepeatedRequest(Vec<u8>);

impl RequestSource for RepeatedRequest {
    fn next(&mut self) -> Cow<'_, [u8]> {
        Cow::Borrowed(&self.0)
    }

    fn answered(&mut self, _: &[u8]) -> bool {
        true
    }
}

/// Sends `requests[i % len]` on connection `i`, repeatedly, for `duration` after a warm-up of a fifth of it.
pub(crate) fn run(server: &Server, requests: &[Vec<u8>], connections: usize, duration: Duration) -> Measurement {
    let sources = (0..connections)
        .map(|i: usize| Box::new(RepeatedRequest(requests[i % requests.len()].clone())) as Box<dyn RequestSource>);
    run_sources(server, sources.collect(), duration)
}

/// Lets each source of requests have a connection, for `duration` after a warm-up of a fifth of it.
pub(crate) fn run_sources(server: &Server, sources: Vec<Box<dyn RequestSource>>, duration: Duration) -> Measurement {
    measure(server, None, sources, duration)
}

/// Like [`run`], with one request, over TLS.
pub(crate) fn run_over_tls(
    server: &Server,
    authority: &Arc<TestAuthority>,
    request: &[u8],
    connections: usize,
    duration: Duration,
) -> Measurement {
    let sources = (0..connections).map(|_| Box::new(RepeatedRequest(request.to_vec())) as Box<dyn RequestSource>);
    measure(server, Some(authority), sources.collect(), duration)
}

/// Gives two servers the same load, in rounds of one request for each connection. So the machine disturbs both alike,
/// which shows differences of a few percent. Otherwise as [`run`].
pub(crate) fn alternate(loads: [(&Server, &[u8]); 2], connections: usize, duration: Duration) -> [Measurement; 2] {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    runtime.block_on(async {
        let mut streams = [Vec::new(), Vec::new()];
        let mut buffer = vec![0; 64 << 10];
        for (streams, (server, _)) in streams.iter_mut().zip(loads) {
            for _ in 0..connections {
                streams.push(TcpStream::connect(("127.0.0.1", server.port)).await.expect("it listens"));
            }
        }
        let mut go = async |duration| {
            let start = Instant::now();
            let mut latencies_us = [Vec::new(), Vec::new()];
            while start.elapsed() < duration {
                for ((streams, latencies_us), (_, request)) in streams.iter_mut().zip(&mut latencies_us).zip(loads) {
                    let sent = Instant::now();
                    for stream in &mut *streams {
                        stream.write_all(request).await.expect("it reads");
                    }
                    for stream in streams {
                        answer(stream, &mut buffer).await.expect("all is answered with 2xx");
                        latencies_us.push(sent.elapsed().as_secs_f64() * 1e6);
                    }
                }
            }
            latencies_us
        };
        go(duration / 5).await;
        let starts = loads.map(|(server, _)| (Instant::now(), server.cpu_seconds()));
        let [first, second] = go(duration).await;
        [Measurement::since(starts[0], loads[0].0, first), Measurement::since(starts[1], loads[1].0, second)]
    })
}

fn measure(
    server: &Server,
    tls: Option<&Arc<TestAuthority>>,
    sources: Vec<Box<dyn RequestSource>>,
    duration: Duration,
) -> Measurement {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    runtime.block_on(async {
        let go = |sources: Vec<Box<dyn RequestSource>>, until: Instant| async move {
            let tasks: Vec<_> = sources
                .into_iter()
                .map(|source| tokio::spawn(one_connection(server.port, tls.cloned(), source, until)))
                .collect();
            let mut sources = Vec::new();
            let mut all = Vec::new();
            for task in tasks {
                let (source, latencies) = task.await.expect("the task lives").expect("all is answered with 2xx");
                sources.push(source);
                all.extend(latencies);
            }
            (sources, all)
        };
        let (sources, _) = go(sources, Instant::now() + duration / 5).await;
        let start = (Instant::now(), server.cpu_seconds());
        Measurement::since(start, server, go(sources, start.0 + duration).await.1)
    })
}

async fn one_connection(
    port: u16,
    tls: Option<Arc<TestAuthority>>,
    mut source: Box<dyn RequestSource>,
    until: Instant,
) -> io::Result<(Box<dyn RequestSource>, Vec<f64>)> {
    let mut stream = match tls {
        Some(authority) => authority.connect(([127, 0, 0, 1], port).into(), None).await?,
        None => Stream::Plain(TcpStream::connect(("127.0.0.1", port)).await?),
    };
    stream.tcp().set_nodelay(true)?;
    let mut buffer = vec![0; 256 << 10];
    let mut latencies = Vec::new();
    while Instant::now() < until {
        let request = source.next();
        let sent = Instant::now();
        stream.write_all(&request).await?;
        stream.flush().await?;
        let body = answer(&mut stream, &mut buffer).await?;
        let latency = sent.elapsed().as_secs_f64() * 1e6;
        drop(request);
        if source.answered(buffer.get(body).unwrap_or_default()) {
            latencies.push(latency);
        }
    }
    Ok((source, latencies))
}

/// Reads one response with a Content-Length. Returns the range of its body in the buffer, if it fits.
///
/// # Errors
/// When the connection ends, or the status is not 2xx.
pub(crate) async fn answer(stream: &mut (impl AsyncRead + Unpin), buffer: &mut [u8]) -> io::Result<Range<usize>> {
    let mut have = 0;
    let (head, length) = loop {
        have += match stream.read(&mut buffer[have..]).await? {
            0 => return Err(io::ErrorKind::UnexpectedEof.into()),
            n => n,
        };
        if let Some(end) = buffer[..have].windows(4).position(|four| four == b"\r\n\r\n") {
            let head = std::str::from_utf8(&buffer[..end]).map_err(io::Error::other)?;
            if !head.starts_with("HTTP/1.1 2") {
                return Err(io::Error::other(String::from_utf8_lossy(&buffer[..have]).into_owned()));
            }
            let length = head.lines().find_map(|line| {
                let (name, value) = line.split_once(':')?;
                name.eq_ignore_ascii_case("content-length").then(|| value.trim().parse::<usize>().ok())?
            });
            break (end + 4, length.ok_or_else(|| io::Error::other("no Content-Length"))?);
        }
    };
    let mut missing = (head + length).saturating_sub(have);
    while missing > 0 {
        let most = missing.min(buffer.len());
        missing -= match stream.read(&mut buffer[..most]).await? {
            0 => return Err(io::ErrorKind::UnexpectedEof.into()),
            n => n,
        };
    }
    Ok(head..head + length)
}
