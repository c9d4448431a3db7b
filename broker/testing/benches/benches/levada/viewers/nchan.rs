//! The baseline: nginx with Nchan, as one process. Further workers would only add messages between them to its CPU
//! time.

use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use crate::measuring::process::Server;

/// The file of the module.
pub(super) fn module() -> PathBuf {
    let named = std::env::var_os("LEVADA_BENCH_NCHAN");
    let path = PathBuf::from(named.unwrap_or_else(|| "/usr/lib/nginx/modules/ngx_nchan_module.so".into()));
    assert!(path.exists(), "{} is missing: install Nchan, or set LEVADA_BENCH_NCHAN", path.display());
    path
}

/// Starts it with the routes `POST /pub/CHANNEL` and `GET /sub/CHANNEL`. Each event stream gets a ping after so many
/// seconds, as it gets a heartbeat from Levada.
#[expect(clippy::disallowed_methods, reason = "nginx reads a file, and does not say when it listens")]
pub(super) fn start(module: &Path, dir: &Path, ping_seconds: u64) -> Server {
    let port = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))
        .and_then(|listener| listener.local_addr())
        .expect("a free port")
        .port();
    let module = module.display();
    let config = format!(
        "load_module {module};
        daemon off;
        master_process off;
        pid nginx.pid;
        error_log stderr error;
        events {{ worker_connections 16384; }}
        http {{
            access_log off;
            keepalive_requests 1000000;
            client_body_temp_path body;
            proxy_temp_path proxy;
            fastcgi_temp_path fastcgi;
            uwsgi_temp_path uwsgi;
            scgi_temp_path scgi;
            server {{
                listen 127.0.0.1:{port} backlog=4096;
                location ~ ^/pub/(\\w+)$ {{
                    nchan_publisher;
                    nchan_channel_id $1;
                }}
                location ~ ^/sub/(\\w+)$ {{
                    nchan_subscriber eventsource;
                    nchan_channel_id $1;
                    nchan_subscriber_first_message newest;
                    nchan_eventsource_ping_interval {ping_seconds};
                }}
            }}
        }}"
    );
    std::fs::write(dir.join("nginx.conf"), config).expect("the disk takes it");
    let mut command = Command::new("sh");
    let script = r#"echo; PATH="$PATH:/usr/sbin" exec nginx -e stderr -p "$0/" -c nginx.conf"#;
    let server = Server::spawn(command.args(["-c", script]).arg(dir), |_| Some(port));
    let began = Instant::now();
    while TcpStream::connect((Ipv4Addr::LOCALHOST, port)).is_err() {
        assert!(began.elapsed() < Duration::from_secs(10), "nginx does not listen");
        std::thread::sleep(Duration::from_millis(10));
    }
    server
}
