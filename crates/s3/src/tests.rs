//! The client against a server that gives prepared answers. The stage `archive` runs it against a real one.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpListener;
use std::thread::{self, JoinHandle};

use super::*;

const SECRETS: [&str; 2] = ["the-secret", "the-token"];

fn objects(location: &str, variables: &[(&str, &str)]) -> Result<Objects, Error> {
    Objects::new(location, &|name| variables.iter().find(|(known, _)| *known == name).map(|(_, value)| (*value).to_owned()))
}

/// The thread returns the heads of the requests.
fn serve(answers: Vec<String>) -> (Objects, JoinHandle<Vec<String>>) {
    let port = TcpListener::bind("127.0.0.1:0").expect("a port");
    let endpoint = format!("http://{}", port.local_addr().expect("an address"));
    let answer = move |answer: String| {
        let mut stream = BufReader::new(port.accept().expect("a connection").0);
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") {
            assert_ne!(stream.read_line(&mut head).expect("readable"), 0);
        }
        let length = head.lines().find_map(|line| line.strip_prefix("content-length: ")).map_or(0, |text| text.parse().expect("a number"));
        stream.read_exact(&mut vec![0; length]).expect("the body");
        let _ = stream.get_mut().write_all(answer.as_bytes());
        head
    };
    let keys = [("AWS_ACCESS_KEY_ID", "key"), ("AWS_SECRET_ACCESS_KEY", SECRETS[0]), ("AWS_SESSION_TOKEN", SECRETS[1])];
    let objects = objects("s3://bucket/a b//", &[&keys[..], &[("AWS_ENDPOINT_URL", &endpoint)]].concat()).expect("valid");
    (objects, thread::spawn(move || answers.into_iter().map(answer).collect()))
}

fn answer(status: u16, body: &str) -> String {
    format!("HTTP/1.1 {status} X\r\nContent-Length: {}\r\n\r\n{body}", body.len())
}

#[test]
fn a_list_is_read_page_by_page() {
    let page = |key: &str, more: &str| {
        let entry = format!("<Contents><Key>a b/{key}</Key><Size>7</Size></Contents>");
        format!(r#"<ListBucketResult xmlns="http://s3.amazonaws.com/doc/2006-03-01/">{entry}{more}</ListBucketResult>"#)
    };
    let (first, second) = (page("x", "<NextContinuationToken>next</NextContinuationToken>"), page("y", ""));
    let (begin, end) = second.split_at(10);
    let chunked = format!("HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\na\r\n{begin}\r\n{:x}\r\n{end}\r\n0\r\n\r\n", end.len());
    let (objects, server) = serve(vec![answer(200, &first), chunked, answer(200, &first), answer(200, &first)]);
    assert_eq!(objects.list("").expect("listed"), [("x".to_owned(), 7), ("y".to_owned(), 7)]);
    assert!(objects.list("").expect_err("the token repeats").to_string().contains("without an end"));
    assert!(server.join().expect("no panic")[1].contains("continuation-token=next"));
}

#[test]
fn only_create_is_conditional() {
    let (objects, server) = serve(vec![answer(200, ""), answer(412, ""), format!("HTTP/1.1 100 Continue\r\n\r\n{}", answer(200, ""))]);
    assert!(objects.create("x", b"1").expect("written") && !objects.create("x", b"2").expect("it exists"));
    objects.replace("x", b"3").expect("written");
    let heads = server.join().expect("no panic");
    assert!(heads[0].starts_with("PUT /bucket/a%20b/x?") && heads[0].contains("content-md5: xMpCOKC5I4INzFCab3WEmw=="), "{}", heads[0]);
    assert_eq!(heads.iter().map(|head| head.contains("if-none-match: *")).collect::<Vec<_>>(), [true, true, false]);
}

#[test]
fn a_failure_names_its_cause_and_no_secret() {
    let error = |status, code: &str| answer(status, &format!("<Error><Code>{code}</Code><Message>{}</Message></Error>", SECRETS[1]));
    let cases = [
        (error(403, "SignatureDoesNotMatch"), "Check the access key", false),
        (error(404, "NoSuchBucket"), "Create the bucket", false),
        ("HTTP/1.1 307 X\r\nLocation: /elsewhere\r\n\r\n".to_owned(), "AWS_REGION", false),
        (error(503, "SlowDown"), "503 (SlowDown)", true),
        ("HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\nshort".to_owned(), "before the answer was complete", true),
        ("HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\nffffffffffffffff\r\n".to_owned(), "more than", true),
        (answer(200, &"x".repeat(200_000)), "more than", true),
        ("SSH-2.0\r\n".to_owned(), "not HTTP", true),
    ];
    let (objects, _server) = serve(cases.iter().map(|case| case.0.clone()).chain([error(404, "NoSuchKey")]).collect());
    for (_, expected, may_pass) in cases {
        let error = objects.get("x", 100).expect_err(expected);
        let text = error.to_string();
        assert!(text.contains(expected) && !text.contains("X-Amz") && !SECRETS.iter().any(|secret| text.contains(secret)), "{text}");
        assert_eq!(matches!(error, Error::Unavailable(_)), may_pass, "{text}");
    }
    assert_eq!(objects.get("x", 100).expect("an answer"), None);
}

#[test]
fn nothing_has_a_default_that_leads_elsewhere() {
    let refusal = |location, variables: &[_]| objects(location, variables).err().expect("refused").to_string();
    assert!(refusal("s3://bucket", &[("AWS_REGION", "eu-central-1")]).contains("set AWS_ENDPOINT_URL"));
    assert!(refusal("s3://bucket", &[("AWS_ENDPOINT_URL", "localhost:1")]).contains("not a URL"));
    assert!(refusal("s3://bucket", &[("AWS_ENDPOINT_URL", "http://127.0.0.1:1")]).contains("set AWS_ACCESS_KEY_ID"));
    for location in ["s3://", "s3:///a", "s3://../a", "s3://key:the-secret@bucket", "s3://bucket/a/../b", "s3://bucket/a\r\nb"] {
        let text = refusal(location, &[]);
        assert!(text.contains("looks like") && !text.contains(SECRETS[0]), "{text}");
    }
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
    let path = file.path().to_str().expect("text");
    let open = |profile| {
        objects("s3://b", &[("AWS_ENDPOINT_URL", "http://127.0.0.1:1"), ("AWS_SHARED_CREDENTIALS_FILE", path), ("AWS_PROFILE", profile)])
    };
    let objects = open("zk").expect("valid");
    write("second");
    let credentials = objects.settings.credentials().expect("readable");
    assert_eq!((credentials.key(), credentials.secret()), ("second", "a=b"));
    assert!(open("").err().expect("no secret").to_string().contains("no section [default] with"));
}
