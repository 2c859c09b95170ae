//! Reads a ZooKeeper client properties file (`-client-configuration`). Known keys configure the session, and Java-specific keys are
//! ignored.

use std::path::Path;
use std::time::Duration;

use paddock_client::session::Options;
use paddock_console::bounded::SETTINGS_BYTES_MAX;
use paddock_properties::file::{Entry, parse};

use super::failure::Failure;

/// Reads a properties file and applies it to `options`. Returns all properties, so that the caller can configure TLS and SASL.
///
/// # Errors
/// When the file cannot be read or parsed, or a numeric property has an invalid value.
pub(crate) fn apply(file: &Path, options: &mut Options) -> Result<Vec<(String, String)>, Failure> {
    let wrong = |why: String| Failure::Message(format!("--client-configuration {}: {why}", file.display()));
    let text = paddock_console::named_files::read_settings(file, SETTINGS_BYTES_MAX).map_err(|error| wrong(error.to_string()))?;
    let entries = parse(text.strip_prefix("\u{feff}".as_bytes()).unwrap_or(&text)).map_err(|error| wrong(error.to_string()))?;
    for Entry { line, key, value, .. } in &entries {
        set(key, value.trim(), options).map_err(|why| wrong(format!("line {line}: {key}={value}: {why}")))?;
    }
    Ok(entries.into_iter().map(|entry| (entry.key, entry.value)).collect())
}

fn set(key: &str, value: &str, options: &mut Options) -> Result<(), &'static str> {
    let number = || value.parse::<u32>().map_err(|_| "takes a whole number");
    match key {
        "jute.maxbuffer" => options.frame_bytes_max = number()? as usize,
        "zookeeper.request.timeout" if number()? > 0 => options.request_timeout = Duration::from_millis(number()?.into()),
        _ => {}
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn known_keys_change_the_session() {
        let file = tempfile::NamedTempFile::new().expect("a file");
        let apply = |text: &str| {
            fs::write(file.path(), text).expect("is written");
            let mut options = Options::default();
            apply(file.path(), &mut options).map(|_| (options.frame_bytes_max, options.request_timeout.as_millis()))
        };
        let read = apply("\u{feff}# client\r\njute.maxbuffer = 5\r\nzookeeper.request.timeout: 70\r\nother\r\n");
        assert_eq!(read.expect("is read"), (5, 70));
        for (text, part) in
            [("\njute.maxbuffer=x", "line 2: jute.maxbuffer=x: takes a whole number"), ("a=\\u1", "four hexadecimal digits")]
        {
            assert!(apply(text).expect_err(text).to_string().contains(part), "{text}");
        }
    }
}
