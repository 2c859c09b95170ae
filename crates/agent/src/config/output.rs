//! The tables `[[render]]`, `[copy]` and `[dns]` of the agent's configuration.

use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use hickory_proto::rr::Name;

use crate::config::section::Section;
use crate::records::names;
use crate::template::Template;
use crate::template::target::{Target, parse_mode};

/// The default listen address of the DNS server.
pub(crate) const DNS_LISTEN: SocketAddr = SocketAddr::new(std::net::IpAddr::V4(std::net::Ipv4Addr::LOCALHOST), 8153);

/// The settings for passing the ensemble's data to applications: as rendered templates, as a copy in local files, and as a DNS zone.
pub(crate) struct Outputs {
    pub renders: Vec<Render>,
    pub copy: Option<LocalCopy>,
    pub dns: Option<Dns>,
}

/// What to do with a rendered file when the agent loses the quorum and the file's data becomes stale.
#[derive(Clone)]
pub(crate) enum WhenStale {
    Keep,
    Fallback(Box<Template>),
    Remove,
}

impl WhenStale {
    pub(crate) const WORDS: [&str; 3] = ["keep", "fallback", "remove"];

    /// Parses `word`, the value of the key `stale`, which says what to do with a rendered file without a quorum. If `word` is `"fallback"`
    /// and `fallback` is `None`, the main template serves as the fallback.
    pub(crate) fn new(word: Option<&str>, template: &Template, fallback: Option<Template>) -> Result<Self, String> {
        match (word, fallback) {
            (None | Some("fallback"), Some(fallback)) => Ok(Self::Fallback(fallback.into())),
            (Some(word), Some(_)) => Err(format!("{word:?} does not use the fallback; remove one of the two")),
            (Some("fallback"), None) => Ok(Self::Fallback(template.clone().into())),
            (Some("remove"), None) => Ok(Self::Remove),
            (_, None) => Ok(Self::Keep),
        }
    }
}

/// A `[[render]]` table: one template and its output file.
#[derive(Clone)]
pub(crate) struct Render {
    pub template: Template,
    pub target: Target,
    pub when_stale: WhenStale,
    /// The minimum time between the end of the application's `reload` command and the next rendering.
    pub interval: Duration,
}

/// The `[copy]` table: the subtrees that are mirrored to local files.
#[derive(Clone)]
pub(crate) struct LocalCopy {
    pub paths: Vec<String>,
    /// How many versions of the mirrored data are kept on disk.
    pub keep: usize,
    /// The permissions of the directory into which the subtrees are mirrored.
    pub mode: u32,
    pub interval: Duration,
}

/// The `[dns]` table: the zone that the agent serves.
#[derive(Clone)]
pub(crate) struct Dns {
    pub zone: Name,
    pub listen: SocketAddr,
    /// The TTL of all records, in seconds.
    pub ttl: u32,
    pub nameservers: Vec<Name>,
    /// The service whose addresses the zone's own name has.
    pub apex: Option<String>,
}

type ReadText = fn(&Path) -> Result<String, String>;

impl Outputs {
    pub(crate) fn parse(top: &Section<'_>, read: ReadText) -> Result<Self, String> {
        let mut renders = Vec::<Render>::new();
        for section in top.tables("render")? {
            let render = render(&section, read)?;
            if renders.iter().any(|other| other.target.path == render.target.path) {
                return Err(section.error("to", "another template writes this file already"));
            }
            renders.push(render);
        }
        Ok(Self {
            renders,
            copy: top.table("copy")?.as_ref().map(copy).transpose()?,
            dns: top.table("dns")?.as_ref().map(dns).transpose()?,
        })
    }
}

fn template(section: &Section<'_>, text_key: &str, file_key: &str, read: ReadText) -> Result<Option<Template>, String> {
    match section.path(file_key)? {
        Some(_) if section.has(text_key) => Err(section.error(file_key, format!("set either this key or {text_key}, not both"))),
        Some(file) => read(&file).and_then(|text| Template::parse(&text)).map(Some).map_err(|why| section.error(file_key, why)),
        None if section.path(text_key)?.is_some_and(|file| file.is_file()) => {
            Err(section.error(text_key, format!("expected the template text, found a file name; use {file_key} for a file")))
        }
        None => section.parsed(text_key, Template::parse),
    }
}

fn render(section: &Section<'_>, read: ReadText) -> Result<Render, String> {
    section.allow(&[
        "template",
        "source",
        "to",
        "mode",
        "check",
        "reload",
        "timeout",
        "interval",
        "stale",
        "fallback",
        "fallback_source",
    ])?;
    let fallback = template(section, "fallback", "fallback_source", read)?;
    let template = template(section, "template", "source", read)?;
    let template = template.ok_or_else(|| section.error("template", "missing; give the text here, or a file as source"))?;
    let target = Target {
        path: section
            .path("to")?
            .filter(|path| !path.is_dir())
            .ok_or_else(|| section.error("to", "must be the path of the output file, and not a directory"))?,
        mode: section.parsed("mode", parse_mode)?,
        new_mode: None,
        check: section.program("check")?,
        reload: section.program("reload")?,
        timeout: section.duration("timeout")?.unwrap_or(Duration::from_secs(30)),
    };
    if section.path("source")?.as_ref() == Some(&target.path) {
        return Err(section.error("to", "the output file would overwrite its own template; choose another path"));
    } else if target.timeout.is_zero() {
        return Err(section.error("timeout", "must be more than 0s"));
    }
    let when_stale = WhenStale::new(section.choice("stale", &WhenStale::WORDS)?, &template, fallback);
    Ok(Render { template, target, when_stale: when_stale.map_err(|why| section.error("stale", why))?, interval: interval(section)? })
}

fn interval(section: &Section<'_>) -> Result<Duration, String> {
    Ok(section.duration("interval")?.unwrap_or(Duration::from_secs(1)))
}

fn copy(section: &Section<'_>) -> Result<LocalCopy, String> {
    section.allow(&["paths", "keep", "mode", "interval"])?;
    let paths = section.strings("paths")?.unwrap_or_default();
    let keep = section.number("keep")?.unwrap_or(10);
    if paths.is_empty() {
        return Err(section.error("paths", "list the subtrees to mirror, such as [\"/shop\"]"));
    } else if let Some(why) = paths.iter().find_map(|path| names::znode(path).err()) {
        return Err(section.error("paths", why));
    } else if !(2..=10_000).contains(&keep) {
        return Err(section.error("keep", "must be between 2 and 10000"));
    }
    Ok(LocalCopy { paths, keep: keep as usize, mode: section.parsed("mode", parse_mode)?.unwrap_or(0o750), interval: interval(section)? })
}

/// Parses an absolute domain name other than the root, with or without its last dot.
pub(crate) fn domain(text: &str) -> Result<Name, String> {
    let name = Name::from_ascii(format!("{}.", text.strip_suffix('.').unwrap_or(text))).ok().filter(|name| !name.is_root());
    name.map(|name| name.to_lowercase()).ok_or_else(|| format!("{text:?} is not a domain name in ASCII, such as ha.example.org"))
}

fn dns(section: &Section<'_>) -> Result<Dns, String> {
    section.allow(&["zone", "listen", "ttl", "nameservers", "apex"])?;
    let listen = |text: &str| text.parse().map_err(|_| format!("{text:?} is not an IP address and a port, such as 10.0.0.21:53"));
    let nameservers: Result<_, _> = section.strings("nameservers")?.unwrap_or_default().iter().map(|name| domain(name)).collect();
    Ok(Dns {
        zone: section.parsed("zone", domain)?.ok_or_else(|| section.error("zone", "missing; write zone = \"ha.example.org\""))?,
        listen: section.parsed("listen", listen)?.unwrap_or(DNS_LISTEN),
        ttl: section.duration("ttl")?.map_or(2, |ttl| ttl.as_secs() as u32),
        nameservers: nameservers.map_err(|why| section.error("nameservers", why))?,
        apex: section.parsed("apex", names::name)?,
    })
}
