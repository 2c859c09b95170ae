//! The set-up of S3: endpoint, encryption and credentials, from the environment variables of AWS's own tools.

use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use md5::{Digest, Md5};
use object_store::aws::{AmazonS3, AmazonS3Builder, AmazonS3ConfigKey as Key, AwsCredential};
use object_store::{ClientOptions, RetryConfig, StaticCredentialProvider};
use ureq::http::{HeaderMap, Uri};

use crate::credentials_file::{CredentialsFile, CredentialsFormat, Provider};
use crate::failure::Advice;
use crate::transport::Transport;
use crate::variables::{Variables, text_of};

const FILE_VARIABLE: &str = "AWS_SHARED_CREDENTIALS_FILE";
/// The region name that S3-compatible servers without regions expect.
const DEFAULT_REGION: &str = "us-east-1";
const ENCRYPTION: &str = "AWS_SERVER_SIDE_ENCRYPTION";
const KMS_KEY: &str = "AWS_SSE_KMS_KEY_ID";

pub(crate) const ADVICE: Advice = Advice {
    login: "Give the pod, the task or the machine a role, or set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or AWS_SHARED_CREDENTIALS_FILE",
    permission: "Check the credentials, their permissions for this prefix, the bucket's quota, and the clock of this machine. \
                 If a policy requires encryption, set AWS_SERVER_SIDE_ENCRYPTION",
    address: "AWS_ENDPOINT_URL and AWS_REGION",
};

pub(crate) struct S3 {
    pub(crate) store: AmazonS3,
    /// A builder that shares the credentials of `store`.
    builder: AmazonS3Builder,
}

impl S3 {
    pub(crate) fn open(bucket: &str, variables: &Variables, transport: Transport, retry: RetryConfig) -> Result<Self, String> {
        let region = variables.first(&["AWS_REGION", "AWS_DEFAULT_REGION"]);
        if let Some((name, _)) = region.filter(|(_, region)| !region.chars().all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c))) {
            return Err(format!("{name} is not the name of a region, such as eu-central-1"));
        }
        let region = region.map(|(_, region)| region);
        let (endpoint, is_virtual) = endpoint(bucket, region, variables)?;
        let builder = AmazonS3Builder::new().with_bucket_name(bucket).with_region(region.unwrap_or(DEFAULT_REGION));
        let builder = builder.with_endpoint(text_of(&endpoint)).with_virtual_hosted_style_request(is_virtual);
        let builder = with_encryption(builder.with_retry(retry).with_http_connector(transport), variables)?;
        let builder = with_credentials(builder, variables, &endpoint)?;
        let store = builder.clone().build().map_err(|error| format!("the AWS_* environment variables cannot be used: {error}"))?;
        Ok(Self { builder: builder.with_credentials(Arc::clone(store.credentials())), store })
    }

    /// Builds a store for a single write, with a `Content-MD5` header. Buckets with Object Lock require a checksum, and every server
    /// supports this one. `object_store` signs the header only if it is one of the store's default headers.
    pub(crate) fn with_checksum_of(&self, content: &[u8]) -> object_store::Result<AmazonS3> {
        let mut headers = HeaderMap::new();
        headers.insert("content-md5", STANDARD.encode(Md5::digest(content)).try_into().expect("Base64 fits into a header"));
        self.builder.clone().with_client_options(ClientOptions::new().with_default_headers(headers)).build()
    }
}

/// The URL of the server, and whether it has the bucket in its host name.
pub(crate) fn endpoint(bucket: &str, region: Option<&str>, variables: &Variables) -> Result<(Uri, bool), String> {
    let given = variables.url(&["AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL"])?;
    let is_virtual = match variables.get("AWS_S3_ADDRESSING_STYLE") {
        // Amazon's wildcard certificates do not cover bucket names that contain dots.
        None | Some("auto") => given.is_none() && !bucket.contains('.'),
        Some("path") => false,
        Some("virtual") => true,
        Some(other) => return Err(format!("AWS_S3_ADDRESSING_STYLE is {other:?}: write path or virtual")),
    };
    let url = match (given, region) {
        (Some(url), _) => text_of(&url),
        (None, Some(region)) => format!("https://s3.{region}.amazonaws.com{}", if region.starts_with("cn-") { ".cn" } else { "" }),
        (None, None) => return Err("set AWS_REGION for Amazon's S3, or set AWS_ENDPOINT_URL to the address of another server".to_owned()),
    };
    let url = if is_virtual { url.replacen("://", &format!("://{bucket}."), 1) } else { url };
    Ok((url.parse().map_err(|_| "the bucket and endpoint do not form a valid host name: set AWS_S3_ADDRESSING_STYLE=path")?, is_virtual))
}

fn with_encryption(builder: AmazonS3Builder, variables: &Variables) -> Result<AmazonS3Builder, String> {
    let key = variables.get(KMS_KEY);
    let kind = match (variables.get(ENCRYPTION), key) {
        (None, None) => return Ok(builder),
        (None, Some(_)) => "aws:kms",
        (Some(kind @ "AES256"), None) | (Some(kind @ ("aws:kms" | "aws:kms:dsse")), _) => kind,
        (Some("AES256"), Some(_)) => return Err(format!("{KMS_KEY} needs {ENCRYPTION}=aws:kms")),
        (Some(other), _) => return Err(format!("{ENCRYPTION} is {other:?}: write AES256, aws:kms or aws:kms:dsse")),
    };
    let values = [(ENCRYPTION, Some(kind)), (KMS_KEY, key), ("AWS_SSE_BUCKET_KEY_ENABLED", variables.get("AWS_SSE_BUCKET_KEY_ENABLED"))];
    Ok(values.into_iter().fold(builder, |builder, (name, value)| match value {
        Some(value) => builder.with_config(name.to_ascii_lowercase().parse().expect("a key of object_store"), value),
        None => builder,
    }))
}

/// Selects the first credential source that the variables configure. Without one, `object_store` would query EC2's metadata service.
fn with_credentials(builder: AmazonS3Builder, variables: &Variables, endpoint: &Uri) -> Result<AmazonS3Builder, String> {
    let get = |name| variables.get(name);
    if let Some(credentials) = credentials_of(&|key| variables.get(&key.to_ascii_uppercase()))? {
        return Ok(builder.with_credentials(Arc::new(StaticCredentialProvider::new(credentials))));
    }
    if let Some(path) = get(FILE_VARIABLE) {
        let profile = AwsProfile { path: path.to_owned(), name: get("AWS_PROFILE").unwrap_or("default").to_owned() };
        return Ok(builder.with_credentials(Arc::new(CredentialsFile::open(path, FILE_VARIABLE, profile)?)));
    }
    // Incomplete credentials show that the operator did not intend to use a role, so do not fall back to one.
    if let Some((name, _)) = variables.first(&["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_PROFILE"]) {
        return Err(format!("{name} alone is not enough: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or {FILE_VARIABLE}"));
    }
    if let Some(file) = get("AWS_WEB_IDENTITY_TOKEN_FILE") {
        let role = get("AWS_ROLE_ARN").ok_or("AWS_WEB_IDENTITY_TOKEN_FILE needs AWS_ROLE_ARN")?;
        let builder = builder.with_config(Key::WebIdentityTokenFile, file).with_config(Key::RoleArn, role);
        let builder = builder.with_config(Key::RoleSessionName, get("AWS_ROLE_SESSION_NAME").unwrap_or("paddock-archive"));
        let service = variables.url(&["AWS_ENDPOINT_URL_STS"])?;
        return Ok(service.iter().fold(builder, |builder, url| builder.with_config(Key::StsEndpoint, url.to_string())));
    }
    if let Some(path) = get("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI") {
        return Ok(builder.with_config(Key::ContainerCredentialsRelativeUri, path));
    }
    if let Some(url) = variables.url(&["AWS_CONTAINER_CREDENTIALS_FULL_URI"])? {
        // `object_store` uses this source only if a token file is set, but ECS provides no token.
        let file = get("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE").unwrap_or("/dev/null");
        return Ok(builder
            .with_config(Key::ContainerCredentialsFullUri, url.to_string())
            .with_config(Key::ContainerAuthorizationTokenFile, file));
    }
    // By default, use the EC2 instance role only for Amazon's endpoints, so that its token is not sent to another server.
    let is_amazon = endpoint.host().is_some_and(|host| host.trim_end_matches(".cn").ends_with(".amazonaws.com"));
    let is_allowed = !get("AWS_EC2_METADATA_DISABLED").is_some_and(|value| value.eq_ignore_ascii_case("true"));
    match variables.url(&["AWS_EC2_METADATA_SERVICE_ENDPOINT"])? {
        Some(url) if is_allowed => Ok(builder.with_metadata_endpoint(text_of(&url))),
        None if is_allowed && is_amazon => Ok(builder),
        _ => Err(format!("set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or {FILE_VARIABLE}")),
    }
}

fn credentials_of<'a>(get: &dyn Fn(&str) -> Option<&'a str>) -> Result<Option<AwsCredential>, String> {
    let Some(key_id) = get("aws_access_key_id") else { return Ok(None) };
    let Some(secret_key) = get("aws_secret_access_key") else { return Ok(None) };
    let token = get("aws_session_token");
    if [key_id, token.unwrap_or_default()].concat().contains(|c: char| c.is_control() || !c.is_ascii()) {
        return Err("the access key or the session token contains a control character or a non-ASCII character".to_owned());
    }
    Ok(Some(AwsCredential { key_id: key_id.to_owned(), secret_key: secret_key.to_owned(), token: token.map(str::to_owned) }))
}

/// One profile of an AWS credentials file.
struct AwsProfile {
    path: String,
    name: String,
}

impl AwsProfile {
    fn read(&self, text: &str) -> Result<AwsCredential, String> {
        let Self { path, name: profile } = self;
        let is_head =
            |line: &str| line.strip_prefix('[').and_then(|rest| rest.split_once(']')).is_some_and(|(name, _)| name.trim() == profile);
        let lines = text.lines().map(str::trim);
        let section = lines.skip_while(|line| !is_head(line)).skip(1).take_while(|line| !line.starts_with('['));
        let pairs: Vec<_> = section.filter_map(|line| line.split_once(['=', ':'])).map(|(key, value)| (key.trim(), value.trim())).collect();
        let find = |key: &str| pairs.iter().find(|(name, value)| name.eq_ignore_ascii_case(key) && !value.is_empty()).map(|pair| pair.1);
        // Some credential helpers still write only the token's former name, which the AWS CLI accepts.
        let get = |key: &str| find(key).or_else(|| find("aws_security_token").filter(|_| key == "aws_session_token"));
        credentials_of(&get)?.ok_or_else(|| format!("{path} has no section [{profile}] with aws_access_key_id and aws_secret_access_key"))
    }
}

impl CredentialsFormat for AwsProfile {
    type Credential = AwsCredential;

    fn parse(&self, text: &str) -> Result<Provider<AwsCredential>, String> {
        Ok(Arc::new(StaticCredentialProvider::new(self.read(text)?)))
    }

    fn may_be_truncated(&self, old: &str, new: &str) -> bool {
        let has_token = |text| self.read(text).is_ok_and(|credentials| credentials.token.is_some());
        !new.ends_with('\n') || (has_token(old) && !has_token(new))
    }
}
