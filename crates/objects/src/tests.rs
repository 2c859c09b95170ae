//! Tests the client against mock servers on loopback. The `archive` stage tests it against real servers.
//!
//! Each test that sends a request sets every endpoint explicitly, so that no test contacts a cloud or its metadata service.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpListener;
use std::sync::mpsc::{self, Receiver};
use std::thread;
use std::time::SystemTime;

use super::*;

const SECRETS: [&str; 2] = ["the-secret", "the-token"];
const KEYS: [(&str, &str); 3] = [("AWS_ACCESS_KEY_ID", "key"), ("AWS_SECRET_ACCESS_KEY", SECRETS[0]), ("AWS_SESSION_TOKEN", SECRETS[1])];
const IMPATIENT: Limits = Limits { patience: Duration::ZERO, bytes_max: 100_000, notice: |_| {} };

fn environment(variables: &[(&str, &str)]) -> Vec<(String, String)> {
    variables.iter().map(|&(name, value)| (name.to_owned(), value.to_owned())).collect()
}

fn objects(location: &str, variables: &[(&str, &str)]) -> Result<Objects, String> {
    Objects::new(location, environment(variables), IMPATIENT)
}

struct Mock {
    url: String,
    /// The head of each request, and the number of its connection.
    requests: Receiver<(String, usize)>,
}

impl Mock {
    /// Starts a server that sends `answers` in order. It keeps the connection open after each response built by [`answer`].
    fn new(answers: Vec<String>) -> Self {
        let port = TcpListener::bind("127.0.0.1:0").expect("a port");
        let (url, (sender, requests)) = (format!("http://{}", port.local_addr().expect("an address")), mpsc::channel());
        thread::spawn(move || {
            let mut answers = answers.into_iter();
            for (number, link) in port.incoming().flatten().enumerate() {
                let mut link = BufReader::new(link);
                while let Some(head) = read_request(&mut link) {
                    let _ = sender.send((head, number));
                    let Some(answer) = answers.next() else { return };
                    if link.get_mut().write_all(answer.as_bytes()).is_err() || !answer.contains("ETag") {
                        break;
                    }
                }
            }
        });
        Self { url, requests }
    }

    fn s3(&self, more: &[(&str, &str)]) -> Objects {
        objects("s3://bucket/a b+//", &[&KEYS[..], &[("AWS_ENDPOINT_URL", &self.url)], more].concat()).expect("valid")
    }

    fn heads(&self) -> Vec<String> {
        self.requests.try_iter().map(|(head, _)| head).collect()
    }
}

fn read_request(link: &mut impl BufRead) -> Option<String> {
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        link.read_line(&mut head).ok().filter(|count| *count > 0)?;
    }
    let length = head.lines().find_map(|line| line.strip_prefix("content-length: ")).map_or(0, |text| text.parse().expect("a number"));
    link.take(length).read_to_string(&mut head).ok().map(|_| head)
}

fn answer(status: u16, body: &str) -> String {
    let headers = "ETag: \"1\"\r\nLast-Modified: Mon, 21 Dec 2026 09:30:00 GMT";
    format!("HTTP/1.1 {status} X\r\n{headers}\r\nContent-Length: {}\r\n\r\n{body}", body.len())
}

fn error(status: u16, code: &str) -> String {
    answer(status, &format!("<Error><Code>{code}</Code><Message>{}</Message></Error>", SECRETS[1]))
}

#[test]
fn a_list_is_read_page_by_page_on_one_connection() {
    let page = |key: &str, more: &str| {
        let entry = format!("<Contents><Key>a b+/{key}</Key><Size>7</Size><LastModified>2026-12-21T09:30:00Z</LastModified></Contents>");
        format!(r#"<ListBucketResult xmlns="http://s3.amazonaws.com/doc/2006-03-01/">{entry}{more}</ListBucketResult>"#)
    };
    let (first, second) = (page("x", "<NextContinuationToken>next</NextContinuationToken>"), page("y", ""));
    let (begin, end) = second.split_at(10);
    let chunks = format!("a\r\n{begin}\r\n{:x}\r\n{end}\r\n0\r\n\r\n", end.len());
    let chunked = format!("HTTP/1.1 200 OK\r\nETag: 1\r\nTransfer-Encoding: chunked\r\n\r\n{chunks}");
    let server = Mock::new(vec![answer(200, &first), chunked, answer(200, &first), answer(200, &first)]);
    let objects = server.s3(&[]);
    assert_eq!(objects.list().expect("listed"), [("x".to_owned(), 7), ("y".to_owned(), 7)]);
    assert!(objects.list().expect_err("the token repeats").to_string().contains("repeats a page"));
    let (heads, connections): (Vec<_>, Vec<_>) = server.requests.try_iter().unzip();
    assert!(heads[1].contains("continuation-token=next") && connections == [0; 4], "{heads:?} {connections:?}");
}

/// Lists a store that returns 50 pages with distinct tokens, and then an empty last page. `key` names the object of a page, if it has one.
fn list_fifty_pages(key: fn(u32) -> Option<u32>) -> Result<usize, String> {
    let entry =
        |key| format!("<Contents><Key>a b+/{key:02}</Key><Size>7</Size><LastModified>2026-12-21T09:30:00Z</LastModified></Contents>");
    let page = |number| format!("{}<NextContinuationToken>t{number}</NextContinuationToken>", key(number).map(entry).unwrap_or_default());
    let pages = (0..50).map(page).chain([String::new()]);
    let server = Mock::new(pages.map(|page| answer(200, &format!("<ListBucketResult>{page}</ListBucketResult>"))).collect());
    server.s3(&[]).list().map(|names| names.len()).map_err(|error| error.to_string())
}

#[test]
fn a_listing_with_endless_page_tokens_fails_but_may_have_empty_pages() {
    assert!(list_fifty_pages(|_| None).is_err_and(|why| why.contains("10 pages had no new name")));
    assert!(list_fifty_pages(|number| Some(number % 2)).is_err_and(|why| why.contains("10 pages had no new name")));
    assert!(list_fifty_pages(Some).is_err_and(|why| why.contains("does not end after 30 names")));
    assert_eq!(list_fifty_pages(|number| (number % 10 == 9).then_some(number)), Ok(5));
}

#[test]
fn a_partial_listing_filters_for_a_store_that_ignores_the_offset_and_stops_early() {
    let entry = |key| format!("<Contents><Key>a b+/{key}</Key><Size>7</Size><LastModified>2026-12-21T09:30:00Z</LastModified></Contents>");
    let entries = ["x1", "x2", "x3", "x4"].map(entry).concat();
    let page = format!("<ListBucketResult>{entries}<NextContinuationToken>next</NextContinuationToken></ListBucketResult>");
    let server = Mock::new(vec![answer(200, &page)]);
    let mut names = Vec::new();
    let mut visit = |name: &str, _| {
        names.push(name.to_owned());
        name < "x3"
    };
    server.s3(&[]).visit("x", "x1", &mut visit).expect("listed");
    assert_eq!(names, ["x2", "x3"]);
    assert!(matches!(&server.heads()[..], [head] if head.contains("start-after=")));
}

#[test]
fn directories_are_found_in_a_store_that_ignores_the_delimiter() {
    let entry = |key| format!("<Contents><Key>a b+/{key}</Key><Size>7</Size><LastModified>2026-12-21T09:30:00Z</LastModified></Contents>");
    let entries = ["x1/a", "x1/b/c", "x2/a", "x3"].map(entry).concat();
    let server = Mock::new(vec![answer(200, &format!("<ListBucketResult>{entries}</ListBucketResult>"))]);
    assert_eq!(server.s3(&[]).dirs("x").expect("listed"), ["x1", "x2"]);
}

#[test]
fn only_create_is_conditional_and_each_write_has_its_checksum_and_encryption() {
    let server = Mock::new(vec![answer(200, ""), answer(412, ""), answer(200, "")]);
    let objects = server.s3(&[("AWS_SSE_KMS_KEY_ID", "mine")]);
    assert!(objects.create("x", b"1").expect("written") && !objects.create("x", b"2").expect("it exists"));
    objects.replace("x", b"3").expect("written");
    let heads = server.heads();
    let encryption = ["x-amz-server-side-encryption: aws:kms", "kms-key-id: mine"];
    for part in ["PUT /bucket/a%20b%2B/x ", "content-md5: xMpCOKC5I4INzFCab3WEmw==", "content-md5;"].into_iter().chain(encryption) {
        assert!(heads[0].contains(part), "{part} in {}", heads[0]);
    }
    assert_eq!(heads.iter().map(|head| head.contains("if-none-match: *")).collect::<Vec<_>>(), [true, true, false]);
}

#[test]
fn without_conditional_writes_existence_is_checked_first() {
    let server = Mock::new(vec![error(501, "NotImplemented"), error(404, "NoSuchKey"), answer(200, ""), answer(200, "1")]);
    let objects = server.s3(&[]);
    assert!(objects.create("x", b"1").expect("written") && objects.lacks_conditions() && !objects.create("x", b"2").expect("it exists"));
    assert_eq!(server.heads().iter().map(|head| &head[..3]).collect::<Vec<_>>(), ["PUT", "GET", "PUT", "GET"]);
}

#[test]
fn a_refused_listing_names_the_prefix_of_its_request() {
    let server = Mock::new(vec![error(403, "AccessDenied")]);
    let text = server.s3(&[]).dirs("line-").expect_err("refused").to_string();
    assert!(text.contains("cannot list s3://bucket/a b+/line-"), "{text}");
}

#[test]
fn a_failure_names_its_cause_and_no_secret() {
    let cases = [
        (error(403, "SignatureDoesNotMatch"), "Check the access key", false),
        (error(403, "AccessDenied"), "AWS_SERVER_SIDE_ENCRYPTION", false),
        (error(404, "NoSuchBucket"), "Create the bucket", false),
        (answer(404, "a web server"), "Check AWS_ENDPOINT_URL", false),
        (error(400, "AuthorizationHeaderMalformed"), "AWS_REGION", false),
        ("HTTP/1.1 307 X\r\nConnection: close\r\nLocation: /elsewhere\r\n\r\n".to_owned(), "AWS_REGION", false),
        (error(503, "SlowDown"), "503 (SlowDown)", true),
        ("HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\nshort".to_owned(), "truncated", true),
        (answer(200, &"x".repeat(200_000)), "more than", true),
        ("SSH-2.0\r\n\r\n".to_owned(), "not HTTP", true),
    ];
    let server = Mock::new(cases.iter().map(|case| case.0.clone()).chain([error(404, "NoSuchKey")]).collect());
    let objects = server.s3(&[]);
    for (_, expected, may_pass) in cases {
        let error = objects.get("x").expect_err(expected);
        let text = error.to_string();
        assert!(text.contains(expected) && !SECRETS.iter().any(|secret| text.contains(secret)), "{text}");
        assert_eq!(matches!(error, Error::Unavailable(_)), may_pass, "{text}");
    }
    assert_eq!(objects.get("x").expect("an answer"), None);
}

#[test]
fn requests_are_repeated_once_the_store_has_answered() {
    let lost = "HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\nshort".to_owned();
    let server = Mock::new(vec![lost.clone(), error(503, "SlowDown"), lost, error(409, "ConditionalRequestConflict"), answer(200, "")]);
    let variables = environment(&[&KEYS[..], &[("AWS_ENDPOINT_URL", &server.url)]].concat());
    let objects = Objects::new("s3://bucket", variables, Limits { patience: Duration::from_secs(120), ..IMPATIENT }).expect("valid");
    assert!(objects.create("x", b"1").is_err() && objects.create("x", b"1").expect("written"));
    assert_eq!(server.heads().len(), 5);
}

#[test]
fn a_proxy_gets_the_requests_that_are_not_exempt() {
    let (proxy, store) = (Mock::new(vec![answer(200, "far")]), Mock::new(vec![answer(200, "near")]));
    let login = proxy.url.replace("//", "//user:pass@");
    let get = |exempt| store.s3(&[("HTTP_PROXY", &login), ("NO_PROXY", exempt)]).get("x").expect("an answer");
    assert_eq!([get("example.com"), get("example.com, 127.0.0.0/8")], [Some(b"far".to_vec()), Some(b"near".to_vec())]);
    let head = proxy.heads().remove(0);
    assert!(head.starts_with(&format!("GET {}/bucket/", store.url)) && head.contains("Basic dXNlcjpwYXNz"), "{head}");

    let exempt = ["example.com", ".svc", "10.1.0.0/16", "host:9000"].map(str::to_owned);
    let is_exempt = |host: &str| transport::is_exempt(&format!("http://{host}/").parse().expect("a URL"), &exempt);
    for host in ["example.com", "a.Example.com", "minio.svc", "10.1.2.3", "host:9000", "169.254.1.1", "metadata.google.internal"] {
        assert!(is_exempt(host), "{host}");
    }
    assert!(!["myexample.com", "10.2.0.1", "host:9001", "[::1]"].into_iter().any(is_exempt));
}

/// Reads an object twice with credentials from a mock service, whose URL replaces `$URL`. Returns the requests to that service, and the
/// last request to the store.
fn with_role(location: &str, variables: &[(&str, &str)], answers: &[&str]) -> (Vec<String>, String) {
    let (service, store) = (Mock::new(answers.iter().map(|body| answer(200, body)).collect()), Mock::new(vec![answer(200, "1"); 2]));
    let token = tempfile::NamedTempFile::new().expect("a file");
    std::fs::write(&token, "of-the-pod").expect("writable");
    let fill = |value: String| value.replace("$URL", &service.url).replace("$FILE", &token.path().to_string_lossy());
    let endpoints = [("AWS_ENDPOINT_URL", &store.url), ("AZURE_STORAGE_ENDPOINT", &store.url)];
    let metadata = [("AWS_EC2_METADATA_SERVICE_ENDPOINT", &service.url), ("AZURE_MSI_ENDPOINT", &service.url)];
    let named = endpoints.into_iter().chain(metadata).map(|(name, url)| (name.to_owned(), url.clone()));
    let objects =
        Objects::new(location, named.chain(environment(variables).into_iter().map(|(name, value)| (name, fill(value)))), IMPATIENT);
    let objects = objects.expect("valid");
    assert_eq!([objects.get("x").expect("an answer"), objects.get("x").expect("an answer")], [Some(b"1".to_vec()), Some(b"1".to_vec())]);
    (service.heads(), store.heads().remove(1))
}

#[test]
fn credentials_on_eks_ecs_and_ec2_are_fetched_once() {
    const JSON: &str = r#"{"AccessKeyId":"role","SecretAccessKey":"s","Token":"of-the-role","Expiration":"2100-01-01T00:00:00Z"}"#;
    const XML: &str = "<AssumeRoleWithWebIdentityResponse><AssumeRoleWithWebIdentityResult><Credentials><AccessKeyId>role</AccessKeyId>\
        <SecretAccessKey>s</SecretAccessKey><SessionToken>of-the-role</SessionToken><Expiration>2100-01-01T00:00:00Z</Expiration>\
        </Credentials></AssumeRoleWithWebIdentityResult></AssumeRoleWithWebIdentityResponse>";
    let web_identity = [("AWS_WEB_IDENTITY_TOKEN_FILE", "$FILE"), ("AWS_ROLE_ARN", "arn"), ("AWS_ENDPOINT_URL_STS", "$URL")];
    let container = [("AWS_CONTAINER_CREDENTIALS_FULL_URI", "$URL/v2/task"), ("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", "$FILE")];
    for (variables, answers, asked) in [
        (&web_identity[..], &[XML][..], "WebIdentityToken=of-the-pod"),
        (&container, &[JSON], "authorization: of-the-pod"),
        (&container[..1], &[JSON], "GET /v2/task "),
        (&[], &["of-the-machine", "archiver", JSON], "GET /latest/meta-data/iam/security-credentials/archiver "),
    ] {
        let (requests, head) = with_role("s3://bucket", variables, answers);
        assert!(requests.len() == answers.len() && requests[answers.len() - 1].contains(asked), "{requests:?}");
        assert!(head.contains("Credential=role/") && head.contains("x-amz-security-token: of-the-role"), "{head}");
    }
}

#[test]
fn credentials_on_azure_are_fetched_once() {
    const TOKEN: &str = r#"{"access_token":"of-the-role","expires_in":3600,"expires_on":"4102444800"}"#;
    let account = [("AZURE_STORAGE_ACCOUNT_NAME", "account"), ("AZURE_AUTHORITY_HOST", "$URL")];
    let pod = [("AZURE_CLIENT_ID", "client"), ("AZURE_TENANT_ID", "tenant"), ("AZURE_FEDERATED_TOKEN_FILE", "$FILE")];
    for (more, asked) in [(&pod[..], "client_assertion=of-the-pod"), (&[], "metadata: true")] {
        let (requests, head) = with_role("az://container", &[&account[..], more].concat(), &[TOKEN]);
        assert!(requests.len() == 1 && requests[0].contains(asked) && head.contains("Bearer of-the-role"), "{requests:?} {head}");
    }
}

#[test]
fn missing_role_credentials_are_not_mistaken_for_a_missing_object() {
    let (service, store) = (Mock::new(vec![answer(200, "of-the-machine"), error(404, "NoSuchKey")]), Mock::new(Vec::new()));
    let objects = objects("s3://bucket", &[("AWS_ENDPOINT_URL", &store.url), ("AWS_EC2_METADATA_SERVICE_ENDPOINT", &service.url)]);
    let text = objects.expect("valid").get("x").expect_err("no credentials").to_string();
    assert!(text.contains("no credentials") && text.contains("a role") && store.heads().is_empty(), "{text}");
}

/// Nothing is sent here.
#[test]
fn wrong_settings_are_refused_before_any_request() {
    let refusal = |location, variables: &[_]| objects(location, variables).err().expect("refused");
    let (other, amazon) = (("AWS_ENDPOINT_URL", "http://127.0.0.1:1"), ("AWS_REGION", "eu-central-1"));
    for (variables, expected) in [
        (&KEYS[..], "set AWS_ENDPOINT_URL"),
        (&[("AWS_ENDPOINT_URL", "localhost:1")], "not a URL"),
        (&[("AWS_REGION", "a/b")], "not the name of a region"),
        (&[other], "set AWS_ACCESS_KEY_ID"),
        (&[amazon, ("AWS_EC2_METADATA_DISABLED", "TRUE")], "set AWS_ACCESS_KEY_ID"),
        (&[amazon, KEYS[0]], "alone is not enough"),
        (&[amazon, ("AWS_WEB_IDENTITY_TOKEN_FILE", "token")], "needs AWS_ROLE_ARN"),
        (&[other, KEYS[1], ("AWS_ACCESS_KEY_ID", "a\nb")], "control character"),
        (&[other, ("AWS_SERVER_SIDE_ENCRYPTION", "true")], "write AES256"),
        (&[other, ("HTTPS_PROXY", "socks5://user:the-secret@proxy")], "HTTPS_PROXY is not a URL"),
        (&[other, ("AWS_CA_BUNDLE", "missing.pem")], "AWS_CA_BUNDLE"),
    ] {
        let text = refusal("s3://bucket", variables);
        assert!(text.contains(expected) && !text.contains(SECRETS[0]), "{text}");
    }
    assert!(refusal("az://container", &[]).contains("AZURE_STORAGE_ACCOUNT_NAME"));
    for location in ["s3://", "s3:///a", "s3://../a", "s3://key:the-secret@bucket", "s3://bucket/a/../b", "s3://bucket/a\r\nb", "ftp://a"] {
        let text = refusal(location, &[]);
        assert!(text.contains("looks like") && !text.contains(SECRETS[0]), "{text}");
    }
}

#[test]
fn the_endpoint_follows_from_the_region_and_the_style() {
    let url = |bucket, variables: &[_]| s3::endpoint(bucket, Some("eu-west-1"), &Variables::new(environment(variables))).expect("valid").0;
    assert_eq!(url("b", &[]), "https://b.s3.eu-west-1.amazonaws.com");
    assert_eq!(url("b.c", &[]), "https://s3.eu-west-1.amazonaws.com");
    assert_eq!(url("b", &[("AWS_ENDPOINT_URL", "http://minio:9000")]), "http://minio:9000");
    assert_eq!(url("b", &[("AWS_ENDPOINT_URL_S3", "http://minio:9000"), ("AWS_S3_ADDRESSING_STYLE", "virtual")]), "http://b.minio:9000");
}

#[test]
fn a_file_of_credentials_is_read_again() {
    let file = tempfile::NamedTempFile::new().expect("a file");
    let write = |key: &str| {
        let text =
            format!("[default]\naws_access_key_id=other\n\n[ zk ]\r\n# note\r\nAWS_ACCESS_KEY_ID = {key}\r\naws_secret_access_key=a=b\r\n");
        std::fs::write(file.path(), text).expect("writable");
    };
    write("first");
    let (path, server) = (file.path().to_str().expect("text"), Mock::new(vec![answer(200, "")]));
    let open =
        |profile| objects("s3://b", &[("AWS_ENDPOINT_URL", &server.url), ("AWS_SHARED_CREDENTIALS_FILE", path), ("AWS_PROFILE", profile)]);
    let objects = open("zk").expect("valid");
    write("second");
    objects.replace("x", b"").expect("written");
    assert!(server.heads()[0].contains("Credential=second/"));
    assert!(open("").err().expect("no secret").contains("no section [default] with"));
}

#[test]
fn a_file_of_credentials_may_have_colons_and_the_old_name_of_the_token() {
    for (tokens, expected) in [("aws_security_token: old==", "old=="), ("aws_security_token=old\naws_session_token = new:er", "new:er")] {
        let file = tempfile::NamedTempFile::new().expect("a file");
        std::fs::write(file.path(), format!("[default]\naws_access_key_id: key\naws_secret_access_key:a=b\n{tokens}\n")).expect("writable");
        let server = Mock::new(vec![answer(200, "")]);
        let variables = [("AWS_ENDPOINT_URL", &*server.url), ("AWS_SHARED_CREDENTIALS_FILE", file.path().to_str().expect("text"))];
        objects("s3://b", &variables).expect("valid").replace("x", b"").expect("written");
        let head = server.heads().remove(0);
        assert!(head.contains("Credential=key/") && head.contains(&format!("x-amz-security-token: {expected}\r\n")), "{head}");
    }
}

#[test]
fn a_half_written_file_of_credentials_leaves_the_last_ones_in_use() {
    let file = tempfile::NamedTempFile::new().expect("a file");
    let text = |key: &str| format!("[default]\naws_access_key_id={key}\naws_secret_access_key=secret\naws_session_token=token\n");
    std::fs::write(file.path(), text("old")).expect("writable");
    let server = Mock::new(vec![answer(200, ""); 6]);
    let variables = [("AWS_ENDPOINT_URL", &*server.url), ("AWS_SHARED_CREDENTIALS_FILE", file.path().to_str().expect("text"))];
    let objects = objects("s3://b", &variables).expect("valid");
    let signs_with = |key: &str, text: &str, modified: SystemTime| {
        std::fs::write(file.path(), text).expect("writable");
        file.as_file().set_modified(modified).expect("its own file");
        objects.replace("x", b"").expect("written");
        assert!(server.heads()[0].contains(&format!("Credential={key}/")), "{text}");
    };
    let new = text("new");
    let without_token = &new[..new.find("aws_session").expect("a token")];
    for part in ["", &new[..35], without_token, &new[..new.len() - 3]] {
        signs_with("old", part, SystemTime::now() + Duration::from_secs(1));
    }
    signs_with("new", without_token.trim_end(), SystemTime::UNIX_EPOCH);
    signs_with("newest", &text("newest"), SystemTime::now());
}

#[test]
fn a_renewed_google_key_is_used_once_it_is_complete() {
    use base64::Engine;
    use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};

    let store = std::fs::read("../tls/fixtures/rsa.jks").expect("a fixture");
    let key = paddock_tls::store::Contents::decode(&store, "changeit", u32::MAX).expect("a store").keys.remove(0).expect("a key");
    let pem = format!(r"-----BEGIN PRIVATE KEY-----\n{}\n-----END PRIVATE KEY-----\n", STANDARD.encode(key));
    let text = |id: &str| format!(r#"{{"type":"service_account","private_key":"{pem}","private_key_id":"{id}","client_email":"a@b"}}"#);
    for variable in ["GOOGLE_APPLICATION_CREDENTIALS", "GOOGLE_SERVICE_ACCOUNT"] {
        let file = tempfile::NamedTempFile::new().expect("a file");
        std::fs::write(file.path(), text("old")).expect("writable");
        let server = Mock::new(vec![answer(200, ""); 2]);
        let objects =
            objects("gs://b", &[("GOOGLE_BASE_URL", &server.url), (variable, file.path().to_str().expect("text"))]).expect("valid");
        for (written, id) in [(&text("new")[..100], "old"), (&text("new"), "new")] {
            std::fs::write(file.path(), written).expect("writable");
            objects.replace("x", b"").expect("written");
            let head = server.heads().remove(0);
            let header = head.split_once("Bearer ").and_then(|(_, token)| token.split('.').next()).expect("a token");
            let header = String::from_utf8(URL_SAFE_NO_PAD.decode(header).expect("Base64")).expect("JSON");
            assert!(header.contains(&format!(r#""kid":"{id}""#)), "{header}");
        }
    }
}
