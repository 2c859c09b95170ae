//! Sizes in options, configuration files and messages: a number, which may have a fraction, and a unit.

use bytesize::ByteSize;

/// Formats a size in the binary unit that fits it, such as `900 B`, `1.5 KiB` or `512 MiB`.
#[must_use]
pub fn format(bytes: u64) -> String {
    ByteSize(bytes).to_string().replace(".0 ", " ")
}

/// Formats a need and the amount that falls short of it. Close sizes are rounded apart, so that the message does not contradict itself.
#[must_use]
pub fn format_shortage(needed: u64, available: u64) -> [String; 2] {
    match [needed, available].map(format) {
        texts if needed > available && texts[0] != texts[1] => texts,
        _ => [needed.div_ceil(1 << 20), available >> 20].map(|mib| format!("{mib} MiB")),
    }
}

/// Parses a size such as `4096`, `512MiB`, `512 MB` or `1.5g` into bytes. Units are powers of 1024 in every spelling, as in the JVM's `-Xmx`.
///
/// # Errors
/// A message with the text and the expected form.
pub fn parse(text: &str) -> Result<u64, String> {
    bytes(text.trim()).ok_or_else(|| format!("{text:?} is not a size; write bytes, or a number and a unit, such as 100KiB or 4GiB"))
}

fn bytes(text: &str) -> Option<u64> {
    let digits = text.trim_end_matches(|letter: char| letter.is_ascii_alphabetic());
    let unit = text[digits.len()..].to_ascii_lowercase();
    let factor: u64 = match unit.strip_suffix('b').unwrap_or(&unit) {
        "" => 1,
        "k" | "ki" => 1 << 10,
        "m" | "mi" => 1 << 20,
        "g" | "gi" => 1 << 30,
        "t" | "ti" => 1 << 40,
        _ => return None,
    };
    let digits = digits.trim_end();
    let bytes = match digits.parse::<u64>() {
        Ok(number) => number.checked_mul(factor)?,
        Err(_) if digits.bytes().all(|byte| byte.is_ascii_digit() || byte == b'.') => (digits.parse::<f64>().ok()? * factor as f64) as u64,
        Err(_) => return None,
    };
    i64::try_from(bytes).is_ok().then_some(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_size_is_formatted_in_a_fitting_unit() {
        let texts = [0, 900, 1536, 512 << 20, 3 << 29].map(format);
        assert_eq!(texts, ["0 B", "900 B", "1.5 KiB", "512 MiB", "1.5 GiB"]);
    }

    #[test]
    fn a_shortage_never_shows_equal_sizes() {
        assert_eq!(format_shortage(3 << 30, 900), ["3 GiB", "900 B"]);
        assert_eq!(format_shortage((2 << 30) + 1, 2 << 30), ["2049 MiB", "2048 MiB"]);
        assert_eq!(format_shortage(2060 << 10, 2100 << 10), ["3 MiB", "2 MiB"]);
    }

    #[test]
    fn a_number_with_a_unit_is_parsed() {
        for text in ["1610612736", "+1610612736", "1536m", "1536 MB", "1536Mi", "1.5GiB", " 1572864K "] {
            assert_eq!(parse(text), Ok(1536 << 20), "{text}");
        }
        assert_eq!(parse("9223372036854775807"), Ok(i64::MAX as u64));
        for text in ["", "MiB", "-1", "1,5g", "1e3", "inf", "4é", "50%", "1PiB", "9223372036854775808", "99999999999T"] {
            assert!(parse(text).is_err(), "{text}");
        }
    }
}
