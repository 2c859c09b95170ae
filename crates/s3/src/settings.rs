//! The endpoint and the credentials, from the environment variables of AWS's own tools.

use std::io::Read;
use std::path::{Path, PathBuf};

use paddock_client::servers::Host;
use paddock_client::tls_args::TlsArguments;
use paddock_client::transport::Transport;
use rusty_s3::{Bucket, Credentials, UrlStyle};

const FILE_VARIABLE: &str = "AWS_SHARED_CREDENTIALS_FILE";
const FILE_BYTES_MAX: u64 = 1 << 20;
/// What servers without regions expect.
const DEFAULT_REGION: &str = "us-east-1";

pub(crate) struct Settings {
    pub(crate) bucket: Bucket,
    pub(crate) host: Host,
    pub(crate) transport: Transport,
    source: CredentialSource,
}

enum CredentialSource {
    Variables(Credentials),
    File { path: PathBuf, profile: String },
}

impl Settings {
    pub(crate) fn new(bucket: &str, variable: &dyn Fn(&str) -> Option<String>) -> Result<Self, String> {
        let get = |name: &str| variable(name).map(|value| value.trim().to_owned()).filter(|value| !value.is_empty());
        let example = "such as https://s3.eu-central-1.amazonaws.com";
        let endpoint = get("AWS_ENDPOINT_URL_S3").or_else(|| get("AWS_ENDPOINT_URL"));
        let endpoint = endpoint.ok_or_else(|| format!("set AWS_ENDPOINT_URL to the address of the S3 server, {example}"))?;
        let region = get("AWS_REGION").or_else(|| get("AWS_DEFAULT_REGION")).unwrap_or_else(|| DEFAULT_REGION.to_owned());
        let style = match get("AWS_S3_ADDRESSING_STYLE").as_deref() {
            None | Some("path" | "auto") => UrlStyle::Path,
            Some("virtual") => UrlStyle::VirtualHost,
            Some(other) => return Err(format!("AWS_S3_ADDRESSING_STYLE is {other:?}: write path or virtual")),
        };
        let bucket = endpoint.parse().ok().and_then(|url| Bucket::new(url, style, bucket.to_owned(), region).ok());
        let bucket = bucket.ok_or_else(|| format!("AWS_ENDPOINT_URL is not a URL with http:// or https:// and a host name, {example}"))?;
        let url = bucket.base_url();
        let name = url.host_str().unwrap_or_default().trim_matches(['[', ']']).to_owned();
        let host = Host { name, port: url.port_or_known_default().unwrap_or_default() };
        let tls = TlsArguments { tls: Some(url.scheme() == "https"), tls_ca: get("AWS_CA_BUNDLE").map(Into::into), ..Default::default() };
        let transport = tls.transport().map_err(|why| format!("the CAs for the S3 server (AWS_CA_BUNDLE) cannot be used: {why}"))?;
        let source = match (credentials_of(&|key| get(&key.to_ascii_uppercase())), get(FILE_VARIABLE)) {
            (Some(credentials), _) => CredentialSource::Variables(credentials),
            (None, Some(path)) => CredentialSource::File { path: path.into(), profile: get("AWS_PROFILE").unwrap_or("default".to_owned()) },
            (None, None) => return Err(format!("set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or {FILE_VARIABLE}")),
        };
        let settings = Self { bucket, host, transport, source };
        settings.credentials()?;
        Ok(settings)
    }

    /// A file is read for each request, so that credentials can be renewed without a restart.
    pub(crate) fn credentials(&self) -> Result<Credentials, String> {
        match &self.source {
            CredentialSource::Variables(credentials) => Ok(credentials.clone()),
            CredentialSource::File { path, profile } => read_profile(path, profile),
        }
    }
}

fn credentials_of(get: &dyn Fn(&str) -> Option<String>) -> Option<Credentials> {
    let (key, secret) = (get("aws_access_key_id")?, get("aws_secret_access_key")?);
    Some(match get("aws_session_token") {
        Some(token) => Credentials::new_with_token(key, secret, token),
        None => Credentials::new(key, secret),
    })
}

fn read_profile(path: &Path, profile: &str) -> Result<Credentials, String> {
    let mut text = String::new();
    let read = std::fs::File::open(path).and_then(|file| file.take(FILE_BYTES_MAX).read_to_string(&mut text));
    read.map_err(|error| format!("cannot read {} ({FILE_VARIABLE}): {error}", path.display()))?;
    let is_head = |line: &str| line.strip_prefix('[').and_then(|rest| rest.split_once(']')).is_some_and(|(name, _)| name.trim() == profile);
    let lines = text.trim_start_matches('\u{feff}').lines().map(str::trim);
    let section = lines.skip_while(|line| !is_head(line)).skip(1).take_while(|line| !line.starts_with('['));
    let pairs: Vec<_> = section.filter_map(|line| line.split_once('=')).map(|(key, value)| (key.trim(), value.trim())).collect();
    let get =
        |key: &str| pairs.iter().find(|(name, value)| name.eq_ignore_ascii_case(key) && !value.is_empty()).map(|pair| pair.1.to_owned());
    credentials_of(&get)
        .ok_or_else(|| format!("{} has no section [{profile}] with aws_access_key_id and aws_secret_access_key", path.display()))
}
