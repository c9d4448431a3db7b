//! S3 and directories, through the library `object_store`.

use std::error::Error;
use std::iter;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures_util::{FutureExt, StreamExt, stream};
use levada_model::Principal;
use levada_threads::{CpuWork, run_for};
use levada_tls::HandshakeError;
use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey, AwsCredential, Checksum};
use object_store::client::HttpError;
use object_store::local::LocalFileSystem;
use object_store::path::Path;
use object_store::{
    Certificate, ClientOptions, GetOptions, GetRange, ObjectStore, PutOptions, PutPayload, RetryConfig,
    StaticCredentialProvider,
};

use crate::backend::{Answer, Backend, Failure, Listed};
use crate::error::OptionsError;
use crate::options::{AccessKeys, Environment, StoreOptions, variable};
use crate::signing::Hashes;
use crate::transfers::Transfers;
use crate::url::Location;

/// A read or a deletion fails after this time without a byte. On a slow link it may take any time. The caller limits a
/// PUT.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(20);
/// The library retries so often, within this time. After that, the caller backs off.
const RETRIES: usize = 2;
const RETRY_TIMEOUT: Duration = Duration::from_secs(30);
/// No object of a broker is larger, so a larger one is not loaded.
const GET_BYTES_MAX: u64 = 1 << 30;
const CAUSE_CHARS_MAX: usize = 300;
/// The variable that names a file with further certificate authorities, as for the tools of AWS.
const CA_BUNDLE: &str = "AWS_CA_BUNDLE";

/// The variables that select a web identity or the role of a container. Without them, the library uses the role of the
/// instance.
const PLATFORM_VARIABLES: [(&str, AmazonS3ConfigKey); 7] = [
    ("AWS_WEB_IDENTITY_TOKEN_FILE", AmazonS3ConfigKey::WebIdentityTokenFile),
    ("AWS_ROLE_ARN", AmazonS3ConfigKey::RoleArn),
    ("AWS_ROLE_SESSION_NAME", AmazonS3ConfigKey::RoleSessionName),
    ("AWS_ENDPOINT_URL_STS", AmazonS3ConfigKey::StsEndpoint),
    ("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI", AmazonS3ConfigKey::ContainerCredentialsRelativeUri),
    ("AWS_CONTAINER_CREDENTIALS_FULL_URI", AmazonS3ConfigKey::ContainerCredentialsFullUri),
    ("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", AmazonS3ConfigKey::ContainerAuthorizationTokenFile),
];

/// What an operator can do about an error code of S3.
const REMEDIES: [(&str, &str); 8] = [
    ("NoSuchBucket", "create the bucket, or correct --store-url"),
    ("InvalidAccessKeyId", "check AWS_ACCESS_KEY_ID"),
    ("SignatureDoesNotMatch", "check AWS_SECRET_ACCESS_KEY"),
    ("ExpiredToken", "restart the node with a new AWS_SESSION_TOKEN, or use --store-credentials platform"),
    ("AccessDenied", "allow these keys to list the bucket, and to get, put and delete its objects"),
    ("AuthorizationHeaderMalformed", "check --store-region"),
    ("PermanentRedirect", "check --store-region"),
    ("RequestTimeTooSkewed", "correct the clock of this machine"),
];

/// A bucket or a directory.
pub(crate) struct Library {
    /// Uploads have connections of their own, with other time-outs than reads.
    uploads: Arc<dyn ObjectStore>,
    /// A bucket with Object Lock accepts only PUTs with a checksum. Other servers may reject one, and it costs time.
    uploads_with_checksum: Arc<dyn ObjectStore>,
    needs_checksum: AtomicBool,
    reads: Arc<dyn ObjectStore>,
    /// The prefix in the bucket, or the directory.
    prefix: PathBuf,
    transfers: Transfers,
}

impl Library {
    /// Calls nothing and creates nothing.
    pub(crate) fn open(options: &StoreOptions, environment: Environment<'_>) -> Result<Self, OptionsError> {
        let (clients, prefix): ([Arc<dyn ObjectStore>; 3], _) = match &options.url.0 {
            Location::Directory(directory) => {
                let files = Arc::new(LocalFileSystem::new().with_fsync(true));
                ([files.clone(), files.clone(), files], directory.clone())
            }
            Location::Bucket { name, prefix } => {
                let (builder, http) = configure_s3(options, environment)?;
                let builder = builder.with_bucket_name(name);
                let uploads = builder.clone().with_crypto_provider(Arc::new(Hashes));
                let clients = [
                    build_s3(uploads.clone(), http.clone())?,
                    build_s3(uploads.with_checksum_algorithm(Checksum::SHA256), http.clone())?,
                    build_s3(builder, http.with_read_timeout(SILENCE_TIMEOUT))?,
                ];
                (clients, prefix.into())
            }
        };
        let [uploads, uploads_with_checksum, reads] = clients;
        let (needs_checksum, transfers) = Default::default();
        Ok(Self { uploads, uploads_with_checksum, needs_checksum, reads, prefix, transfers })
    }

    fn put_with(&self, uploads: Arc<dyn ObjectStore>, path: &str, payload: PutPayload) -> Answer<'_, ()> {
        let path = self.locate(path);
        self.transfers.run(Box::pin(async move {
            let path = path?;
            let bytes = payload.content_length();
            let mut put = async move { uploads.put_opts(&path, payload, PutOptions::default()).await }.boxed();
            // The first poll hashes all bytes for the signature. On a thread of the transfers, that would stop other
            // calls.
            let (early, put) =
                run_for(&Principal::broker(), CpuWork::Parse, bytes, move || ((&mut put).now_or_never(), put)).await;
            match early {
                Some(result) => result?,
                None => put.await?,
            };
            Ok(())
        }))
    }

    fn locate(&self, path: &str) -> Result<Path, Failure> {
        let joined = self.prefix.join(path);
        joined.to_str().and_then(|joined| Path::parse(joined).ok()).ok_or_else(|| {
            Failure::new("the path is not UTF-8, or has a control character; set --store-url to another directory")
        })
    }
}

impl Backend for Library {
    fn put<'a>(&'a self, path: &'a str, pieces: Vec<Bytes>) -> Answer<'a, ()> {
        Box::pin(async move {
            let payload: PutPayload = pieces.into_iter().collect();
            if !self.needs_checksum.load(Ordering::Relaxed) {
                match self.put_with(self.uploads.clone(), path, payload.clone()).await {
                    // AWS and MinIO have different codes for this, and both name the header.
                    Err(failure) if failure.cause.to_ascii_lowercase().contains("content-md5") => {
                        self.needs_checksum.store(true, Ordering::Relaxed);
                    }
                    result => return result,
                }
            }
            self.put_with(self.uploads_with_checksum.clone(), path, payload).await
        })
    }

    fn get<'a>(&'a self, path: &'a str, range: Option<Range<u64>>) -> Answer<'a, Bytes> {
        let reads = self.reads.clone();
        let path = self.locate(path);
        self.transfers.run(Box::pin(async move {
            let options = GetOptions { range: range.map(GetRange::Bounded), ..GetOptions::default() };
            let found = match reads.get_opts(&path?, options).await {
                // The library has no public type for a range that begins after the end. S3 and directories both have
                // this word.
                Err(error) if format!("{error:?}").contains("InvalidRange") => return Ok(Bytes::new()),
                found => found?,
            };
            if found.range.end.saturating_sub(found.range.start) > GET_BYTES_MAX {
                return Err(Failure::new("the object is larger than 1 GiB, so no broker wrote it"));
            }
            Ok(found.bytes().await?)
        }))
    }

    fn list<'a>(&'a self, directory: &'a str) -> Answer<'a, Vec<Listed>> {
        let reads = self.reads.clone();
        let directory = self.locate(directory);
        self.transfers.run(Box::pin(async move {
            let directory = directory?;
            let mut objects = reads.list(Some(&directory));
            let mut listed = Vec::new();
            while let Some(object) = objects.next().await.transpose()? {
                let rest = object.location.as_ref().strip_prefix(directory.as_ref());
                if let Some(key) = rest.and_then(|rest| rest.strip_prefix('/')) {
                    listed.push(Listed { key: key.to_owned(), bytes: object.size });
                }
            }
            Ok(listed)
        }))
    }

    fn list_directories<'a>(&'a self, directory: &'a str) -> Answer<'a, Vec<String>> {
        let reads = self.reads.clone();
        let directory = self.locate(directory);
        self.transfers.run(Box::pin(async move {
            let listing = reads.list_with_delimiter(Some(&directory?)).await?;
            Ok(listing.common_prefixes.iter().filter_map(Path::filename).map(str::to_owned).collect())
        }))
    }

    fn delete(&self, paths: Vec<String>) -> Answer<'_, ()> {
        let client = self.reads.clone();
        let paths: Result<Vec<_>, _> = paths.iter().map(|path| self.locate(path)).collect();
        self.transfers.run(Box::pin(async move {
            let mut results = client.delete_stream(stream::iter(paths?).map(Ok).boxed());
            while let Some(result) = results.next().await {
                match result.map_err(Failure::from) {
                    Err(failure) if !failure.is_not_found => return Err(failure),
                    _ => (),
                }
            }
            Ok(())
        }))
    }
}

impl From<object_store::Error> for Failure {
    fn from(error: object_store::Error) -> Self {
        let text = innermost(&error).to_string();
        // The rest of S3's answer can repeat the request, with its token.
        let code = element(&text, "Code");
        let mut cause = match code {
            Some(code) => format!("{code}: {}", element(&text, "Message").unwrap_or_default().trim_end_matches('.')),
            None => text.clone(),
        };
        cause = cause.chars().take(CAUSE_CHARS_MAX).map(|c| if c.is_control() { ' ' } else { c }).collect();
        if let Some((_, remedy)) = REMEDIES.iter().find(|(known, _)| Some(*known) == code) {
            cause = format!("{cause}; {remedy}");
        } else if let Some(handshake) = HandshakeError::find(&error) {
            cause = format!("{handshake}; {}", handshake.remedy(CA_BUNDLE, "--store-endpoint"));
        } else if causes(&error).any(|cause| cause.is::<HttpError>()) {
            cause = format!("{cause}; check the network, and --store-endpoint, --store-region and --store-credentials");
        }
        let is_not_found = matches!(error, object_store::Error::NotFound { .. }) && code != Some("NoSuchBucket");
        Self { is_not_found, cause }
    }
}

fn configure_s3(
    options: &StoreOptions,
    environment: Environment<'_>,
) -> Result<(AmazonS3Builder, ClientOptions), OptionsError> {
    let endpoint = options.find_endpoint(environment)?;
    let is_plain = endpoint.as_ref().is_some_and(|endpoint| endpoint.starts_with("http:"));
    let keys = options.find_keys(environment)?;
    let http = ClientOptions::new()
        .with_timeout_disabled()
        .with_allow_http(is_plain)
        .with_no_system_certificates(is_plain && keys.is_some());
    let http = read_authorities(environment)?.into_iter().fold(http, ClientOptions::with_root_certificate);
    let mut builder = AmazonS3Builder::new()
        .with_region(options.find_region(environment)?)
        .with_retry(RetryConfig { max_retries: RETRIES, retry_timeout: RETRY_TIMEOUT, ..RetryConfig::default() })
        // TLS protects the bytes already, and a hash of them costs more than all the rest of an upload.
        .with_unsigned_payload(!is_plain);
    if let Some(endpoint) = endpoint {
        builder = builder.with_endpoint(endpoint);
    }
    if let Some(AccessKeys { id, secret, token }) = keys {
        // With a provider, the library never asks a metadata service.
        let provider = StaticCredentialProvider::new(AwsCredential { key_id: id, secret_key: secret, token });
        return Ok((builder.with_credentials(Arc::new(provider)), http));
    }
    for (name, key) in PLATFORM_VARIABLES {
        if let Some(value) = variable(environment, name) {
            builder = builder.with_config(key, value);
        }
    }
    Ok((builder, http))
}

/// The certificates that count beside those of the system.
fn read_authorities(environment: Environment<'_>) -> Result<Vec<Certificate>, OptionsError> {
    let Some(path) = variable(environment, CA_BUNDLE) else { return Ok(Vec::new()) };
    let pem = std::fs::read(&path)
        .map_err(|error| OptionsError::invalid(CA_BUNDLE, &path, &format!("the file cannot be read: {error}")))?;
    match Certificate::from_pem_bundle(&pem) {
        Ok(certificates) if !certificates.is_empty() => Ok(certificates),
        _ => Err(OptionsError::invalid(CA_BUNDLE, &path, "expected a PEM file with BEGIN CERTIFICATE")),
    }
}

fn build_s3(builder: AmazonS3Builder, http: ClientOptions) -> Result<Arc<dyn ObjectStore>, OptionsError> {
    match builder.with_client_options(http).build() {
        Ok(client) => Ok(Arc::new(client)),
        Err(error) => Err(OptionsError(format!("cannot create the client for S3: {}", innermost(&error)))),
    }
}

/// The error, and then its sources.
fn causes<'a>(error: &'a (dyn Error + 'static)) -> impl Iterator<Item = &'a (dyn Error + 'static)> {
    iter::successors(Some(error), |error| (*error).source())
}

fn innermost<'a>(error: &'a (dyn Error + 'static)) -> &'a (dyn Error + 'static) {
    causes(error).last().unwrap_or(error)
}

/// The text of the first XML element with this name.
fn element<'a>(xml: &'a str, name: &str) -> Option<&'a str> {
    let (_, rest) = xml.split_once(&format!("<{name}>"))?;
    rest.split('<').next()
}

#[cfg(test)]
mod tests {
    use levada_tls::testing::TestAuthority;
    use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
    use tokio::net::TcpListener;

    use super::*;
    use crate::Credentials;

    /// Answers each request with 404.
    async fn serve(listener: TcpListener, acceptor: levada_tls::Acceptor) {
        while let Ok((stream, _)) = listener.accept().await {
            let Ok(stream) = acceptor.accept(stream).await else { continue };
            let mut lines = BufReader::new(stream).lines();
            while lines.next_line().await.is_ok_and(|line| line.is_some_and(|line| !line.is_empty())) {}
            _ = lines.get_mut().write_all(b"HTTP/1.1 404 No\r\nconnection: close\r\ncontent-length: 0\r\n\r\n").await;
            _ = lines.get_mut().shutdown().await;
        }
    }

    fn open(options: &StoreOptions, bundle: Option<PathBuf>) -> Result<Library, OptionsError> {
        Library::open(options, &|name| {
            if name == CA_BUNDLE { Some(bundle.as_ref()?.display().to_string()) } else { None }
        })
    }

    #[expect(clippy::disallowed_methods, reason = "not a file of the broker")]
    #[tokio::test]
    async fn a_private_authority_counts_if_the_variable_names_it_and_the_error_says_so() {
        let folder = tempfile::tempdir().expect("a directory");
        let authority = TestAuthority::open(folder.path());
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let options = StoreOptions {
            endpoint: Some(format!("https://{}", listener.local_addr().expect("it is bound"))),
            credentials: Credentials::Keys(AccessKeys { id: "test".into(), secret: "test".into(), token: None }),
            ..StoreOptions::new("s3://logs".parse().expect("a URL"))
        };
        tokio::spawn(serve(listener, authority.acceptor()));

        let failure = open(&options, None).expect("valid").get("one", None).await.expect_err("it is not trusted");
        assert!(failure.cause.ends_with("name the certificate of its authority with AWS_CA_BUNDLE"), "{failure:?}");
        let trusting = open(&options, Some(authority.file())).expect("valid");
        let failure = trusting.get("one", None).await.expect_err("the server has nothing");
        assert!(failure.is_not_found, "{failure:?}");

        std::fs::write(folder.path().join("text"), "no certificate").expect("the folder takes it");
        for (file, rule) in [("text", "expected a PEM file"), ("absent", "the file cannot be read")] {
            let error = open(&options, Some(folder.path().join(file))).err().expect(rule).to_string();
            assert!(error.contains(CA_BUNDLE) && error.contains(rule), "{error}");
        }
    }
}
