//! Writes a page of metrics in the Prometheus text format 0.0.4, for the server, the archiver and the agent.

use std::fmt::Write;

/// The media type of a page.
pub const CONTENT_TYPE: &str = "text/plain; version=0.0.4; charset=utf-8";

/// The type of a metric family.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// A value that only grows.
    Counter,
    /// A value that can grow and shrink.
    Gauge,
    /// Quantiles, with `_count` and `_sum`.
    Summary,
    /// Cumulative buckets, with `_count` and `_sum`.
    Histogram,
}

impl Kind {
    /// The type of a plain metric by the naming convention: a counter ends in `_total`, and the rest are gauges.
    #[must_use]
    pub fn of_name(name: &str) -> Self {
        if name.ends_with("_total") { Self::Counter } else { Self::Gauge }
    }

    fn name(self) -> &'static str {
        match self {
            Self::Counter => "counter",
            Self::Gauge => "gauge",
            Self::Summary => "summary",
            Self::Histogram => "histogram",
        }
    }
}

/// How samples are spelled. Prometheus reads both forms alike, but scripts may depend on the exact text.
#[derive(Clone, Copy, Debug)]
pub enum Style {
    /// `name{key="a"} 1`
    Plain,
    /// `name{key="a",} 1.0`, as in Java's client library. The function formats the value.
    Java(fn(f64) -> String),
}

/// A page that is being written. Each sample belongs to the family that was begun last.
#[derive(Debug)]
pub struct Page<'a> {
    text: String,
    style: Style,
    prefix: &'a str,
    /// The full name of the current family.
    family: String,
}

impl<'a> Page<'a> {
    /// An empty page in the plain style. `prefix` is prepended to the name of each family.
    #[must_use]
    pub fn new(prefix: &'a str) -> Self {
        Self { prefix, ..Self::with_capacity(Style::Plain, 0) }
    }

    /// An empty page without a prefix, with space for `bytes` of text.
    #[must_use]
    pub fn with_capacity(style: Style, bytes: usize) -> Self {
        Self { text: String::with_capacity(bytes), style, prefix: "", family: String::new() }
    }

    /// Sets the prefix of the families that follow.
    pub fn set_prefix(&mut self, prefix: &'a str) {
        self.prefix = prefix;
    }

    /// Begins a family with its HELP and TYPE lines. `help` must contain no backslash or line break.
    pub fn family(&mut self, name: &str, kind: Kind, help: &str) {
        self.family.clear();
        self.family.extend([self.prefix, name]);
        self.text.extend(["# HELP ", &self.family, " ", help, "\n# TYPE ", &self.family, " ", kind.name(), "\n"]);
    }

    /// Writes a family that has one sample without labels.
    pub fn single(&mut self, name: &str, kind: Kind, help: &str, value: f64) {
        self.family(name, kind, help);
        self.sample(&[], value);
    }

    /// Writes a sample. `labels` are pairs of name and value, and the values are escaped.
    pub fn sample(&mut self, labels: &[(&str, &str)], value: f64) {
        self.sample_with_suffix("", labels, value);
    }

    /// Writes a sample whose name is the family's name and a suffix, such as `_count`.
    pub fn sample_with_suffix(&mut self, suffix: &str, labels: &[(&str, &str)], value: f64) {
        self.text.extend([&self.family, suffix]);
        for (index, &(name, text)) in labels.iter().enumerate() {
            self.text.extend([if index == 0 { "{" } else { "," }, name, "=\""]);
            self.push_escaped(text);
            self.text.push('"');
        }
        if !labels.is_empty() {
            self.text.push_str(if matches!(self.style, Style::Java(_)) { ",}" } else { "}" });
        }
        match self.style {
            Style::Plain => writeln!(self.text, " {value}").expect("writing to a string cannot fail"),
            Style::Java(format) => self.text.extend([" ", &format(value), "\n"]),
        }
    }

    /// Returns the text of the page.
    #[must_use]
    pub fn finish(self) -> String {
        self.text
    }

    fn push_escaped(&mut self, text: &str) {
        for character in text.chars() {
            match character {
                '\\' => self.text.push_str("\\\\"),
                '"' => self.text.push_str("\\\""),
                '\n' => self.text.push_str("\\n"),
                other => self.text.push(other),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_plain_page_has_short_numbers_and_no_comma_after_the_last_label() {
        let mut page = Page::new("p_");
        page.single("ready", Kind::of_name("ready"), "Ready.", 1.0);
        page.family("failures_total", Kind::of_name("failures_total"), "Failures.");
        page.sample(&[("task", "read"), ("store", "key")], 0.5);
        let expected = "# HELP p_ready Ready.\n# TYPE p_ready gauge\np_ready 1\n\
            # HELP p_failures_total Failures.\n# TYPE p_failures_total counter\np_failures_total{task=\"read\",store=\"key\"} 0.5\n";
        assert_eq!(page.finish(), expected);
    }

    #[test]
    fn a_java_page_has_a_comma_after_each_escaped_label() {
        let mut page = Page::with_capacity(Style::Java(|value| format!("{value:?}")), 0);
        page.family("t", Kind::Summary, "t");
        page.sample_with_suffix("_sum", &[("key", "\\\"\n"), ("id", "1")], 2.0);
        assert_eq!(page.finish(), "# HELP t t\n# TYPE t summary\nt_sum{key=\"\\\\\\\"\\n\",id=\"1\",} 2.0\n");
    }
}
