//! Properties file of a ZooKeeper client (`-client-configuration`). The keys that this shell knows change its session; the others concern
//! Java.

use std::fs;
use std::path::Path;
use std::time::Duration;

use paddock_client::session::Options;

use super::failure::Failure;

/// Reads a file and applies its properties.
///
/// # Errors
/// When it cannot be read, or asks for something that this client does not have.
pub fn apply(file: &Path, options: &mut Options) -> Result<(), Failure> {
    let wrong = |why: String| Failure::Message(format!("--client-configuration {}: {why}", file.display()));
    let text = fs::read(file).map_err(|error| wrong(error.to_string()))?;
    let text = String::from_utf8_lossy(&text);
    for (index, line) in text.trim_start_matches('\u{feff}').lines().enumerate() {
        let line = line.trim();
        if line.is_empty() || line.starts_with(['#', '!']) {
            continue;
        }
        let (key, value) = line.split_once(['=', ':']).map_or((line, ""), |(key, value)| (key.trim(), value.trim()));
        set(key, value, options).map_err(|why| wrong(format!("line {}: {key}={value}: {why}", index + 1)))?;
    }
    Ok(())
}

fn set(key: &str, value: &str, options: &mut Options) -> Result<(), &'static str> {
    let number = || value.parse::<u32>().map_err(|_| "takes a whole number");
    match key {
        "jute.maxbuffer" => options.frame_bytes_max = number()? as usize,
        "zookeeper.request.timeout" if number()? > 0 => options.request_timeout = Duration::from_millis(number()?.into()),
        "zookeeper.client.secure" if value.eq_ignore_ascii_case("true") => return Err("this shell has no TLS; use a port without it"),
        _ => {}
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn known_keys_change_the_session() {
        let file = tempfile::NamedTempFile::new().expect("a file");
        let apply = |text: &str| {
            fs::write(file.path(), text).expect("is written");
            let mut options = Options::default();
            apply(file.path(), &mut options).map(|()| (options.frame_bytes_max, options.request_timeout.as_millis()))
        };
        let read = apply("\u{feff}# client\r\njute.maxbuffer = 5\r\nzookeeper.request.timeout: 70\r\nother\r\n");
        assert_eq!(read.expect("is read"), (5, 70));
        for (text, part) in
            [("\njute.maxbuffer=x", "line 2: jute.maxbuffer=x: takes a whole number"), ("zookeeper.client.secure=true", "no TLS")]
        {
            assert!(apply(text).expect_err(text).to_string().contains(part), "{text}");
        }
    }
}
