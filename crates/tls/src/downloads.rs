//! Downloads revocation lists from the distribution points of certificates in background threads, and keeps them in a bounded cache.
//!
//! A distribution point is contacted only after its certificate has been verified, so only a trusted CA can choose the URLs.

use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use rustls::CertificateError;

use crate::asn1::now;
use crate::certificate::Certificate;
use crate::crl::{Crl, distribution_points};
use crate::fetch::Url;
use crate::options::one_line;
use crate::refusal::Refusal;
use crate::store::Contents;

/// A cached list that is older than this is downloaded again when it is next needed, as in Java.
const REFRESH_AGE: Duration = Duration::from_secs(30);
/// The delay before a failed download is retried, if no valid list is cached.
const RETRY: Duration = Duration::from_secs(2);
/// How long a handshake waits for a newer list if the cached list is still valid.
const REFRESH_WAIT: Duration = Duration::from_secs(1);
const URLS_PER_CERTIFICATE_MAX: usize = 4;
const THREADS_MAX: usize = 8;
const POINTS_MAX: usize = 1024;
const BYTES_MAX: usize = 64 << 20;

/// The cache entry for one distribution point URL of one CA.
#[derive(Debug)]
struct Point {
    url: String,
    issuer: Vec<u8>,
    /// The newest list that was verified.
    list: Option<Arc<Crl>>,
    /// The error of the last download, if it failed.
    failure: Option<String>,
    is_running: bool,
    /// When the running download started, or when the last download ended.
    since: Instant,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Downloads(Arc<Mutex<Vec<Point>>>);

impl Downloads {
    /// Succeeds if a current list from `issuer` shows that `certificate` is not revoked. Never blocks. If `can_wait` is set, it also
    /// returns [`Refusal::Pending`] for a short time while a valid list is being refreshed.
    pub(crate) fn clear(&self, certificate: &Certificate<'_>, issuer: &Certificate<'_>, can_wait: bool) -> Result<(), Refusal> {
        let subject = &certificate.subject.text;
        let named = distribution_points(certificate);
        let mut refusal = match named.first() {
            None => Refusal::UnknownStatus(format!(
                "cannot be checked: \"{subject}\" names no distribution point; name the list of \"{}\" in crl.location",
                issuer.subject.text
            )),
            Some(url) => Refusal::Unsupported(format!(
                "cannot be checked: only http: and file: distribution points are followed, not {url}; name the list in crl.location"
            )),
        };
        for url in named.into_iter().filter(|url| Url::parse(url).is_some()).take(URLS_PER_CERTIFICATE_MAX) {
            let failure = match self.list(url, issuer, can_wait) {
                Ok(Some(list)) if list.revokes(certificate) => return Err(CertificateError::Revoked.into()),
                Ok(Some(list)) if list.covers(certificate) => return Ok(()),
                Ok(Some(_)) => format!("the list is not the complete one for \"{subject}\""),
                Ok(None) => {
                    refusal = Refusal::Pending;
                    continue;
                }
                Err(failure) => failure,
            };
            if refusal != Refusal::Pending {
                refusal = Refusal::DownloadFailed(format!("cannot be checked without the revocation list at {url}: {failure}"));
            }
        }
        Err(refusal)
    }

    /// Returns the valid list for `url`, `None` if the caller should wait, or the download error. Starts a download if one is due.
    fn list(&self, url: &str, issuer: &Certificate<'_>, can_wait: bool) -> Result<Option<Arc<Crl>>, String> {
        let mut points = self.0.lock();
        let has_free_thread = points.iter().filter(|point| point.is_running).count() < THREADS_MAX;
        let known = points.iter().position(|point| point.url == url && point.issuer == issuer.encoded);
        if known.is_none() {
            if !has_free_thread {
                return Ok(None);
            }
            let issuer = issuer.encoded.to_vec();
            points.push(Point { url: url.to_owned(), issuer, list: None, failure: None, is_running: false, since: Instant::now() });
        }
        let at = known.unwrap_or(points.len() - 1);
        let point = &mut points[at];
        let valid = point.list.clone().filter(|list| list.check_current(now()).is_ok());
        let is_due = known.is_none() || point.since.elapsed() > if valid.is_some() { REFRESH_AGE } else { RETRY };
        if is_due && has_free_thread && !point.is_running {
            self.start(point);
        }
        match (valid, &point.failure) {
            (Some(_), _) if can_wait && point.is_running && point.since.elapsed() < REFRESH_WAIT => Ok(None),
            (None, Some(failure)) if !point.is_running => Err(failure.clone()),
            (valid, _) => Ok(valid),
        }
    }

    fn start(&self, point: &mut Point) {
        let downloads = self.clone();
        let url = point.url.clone();
        let issuer = point.issuer.clone();
        let work = move || downloads.finish(&url, &issuer, download(&url, &issuer));
        let started = std::thread::Builder::new().name("revocation".to_owned()).spawn(work);
        point.is_running = started.is_ok();
        point.failure = started.err().map(|error| format!("cannot start the download thread: {error}"));
        point.since = Instant::now();
    }

    fn finish(&self, url: &str, issuer: &[u8], downloaded: Result<Crl, String>) {
        let mut points = self.0.lock();
        let Some(point) = points.iter_mut().find(|point| point.url == url && point.issuer == issuer) else { return };
        point.is_running = false;
        point.since = Instant::now();
        match downloaded {
            Ok(new) if point.list.as_ref().is_some_and(|old| new.is_older_than(old)) => {
                point.failure = Some("the list is older than the one in use".to_owned());
            }
            Ok(new) if point.list.as_ref().is_some_and(|old| !new.is_same_series(old) && old.check_current(now()).is_ok()) => {
                point.failure = Some("the list is for other certificates than the one in use".to_owned());
            }
            Ok(new) => point.list = Some(Arc::new(new)),
            Err(failure) => point.failure = Some(failure),
        }
        if let Some(cause) = point.failure.as_deref().map(one_line) {
            tracing::warn!(url, cause, has_earlier_list = point.list.is_some(), "a revocation list cannot be downloaded");
        }
        // Sort the newest entries first, so that the oldest ones are evicted.
        points.sort_by_key(|point| std::cmp::Reverse(point.since));
        let mut count = 0;
        let mut bytes = 0;
        points.retain(|point| {
            count += 1;
            bytes += point.list.as_ref().map_or(0, |list| list.der.len());
            point.is_running || (count <= POINTS_MAX && bytes <= BYTES_MAX)
        });
    }
}

fn download(url: &str, issuer: &[u8]) -> Result<Crl, String> {
    let bytes = Url::parse(url).ok_or("the URL is not valid")?.fetch().map_err(|error| error.to_string())?;
    let list = Contents::decode(&bytes, "", 0).ok().and_then(|contents| contents.crls.into_iter().next());
    let list = list.ok_or("the response is not a revocation list")?;
    let issuer = Certificate::parse(issuer).ok_or("the certificate of the CA is damaged")?;
    list.verify(&issuer).map_err(|what| format!("the list {what}"))?;
    list.next_update.ok_or("the list has no date for its next update")?;
    list.check_current(now()).map_err(|what| format!("the list {what}"))?;
    Ok(list)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::asn1::INTEGER;
    use crate::tests::issuing::{DAY, DELTA, ca, extension, revocation_list};

    fn running(list: Option<Crl>) -> Point {
        Point {
            url: "url".to_owned(),
            issuer: Vec::new(),
            list: list.map(Arc::new),
            failure: None,
            is_running: true,
            since: Instant::now(),
        }
    }

    #[test]
    fn a_valid_list_is_replaced_only_by_a_newer_one_of_its_series() {
        let list = |age: i64, extensions: &[u8]| revocation_list(now() - age * DAY, &[], extensions).expect("decodes");
        let delta = extension(DELTA, true, &[INTEGER, 1, 1]);
        for (old, new, failure) in [
            (list(2, &[]), list(1, &[]), None),
            (list(2, &[]), list(3, &[]), Some("the list is older than the one in use")),
            (list(2, &[]), list(1, &delta), Some("the list is for other certificates than the one in use")),
            (list(20, &delta), list(1, &[]), None),
        ] {
            let expected = if failure.is_some() { old.this_update } else { new.this_update };
            let downloads = Downloads::default();
            downloads.0.lock().push(running(Some(old)));
            downloads.finish("url", &[], Ok(new));
            let point = downloads.0.lock().remove(0);
            assert_eq!(point.failure.as_deref(), failure);
            assert_eq!(point.list.expect("a list").this_update, expected, "{failure:?}");
        }
    }

    #[test]
    fn a_new_download_waits_for_a_free_thread() {
        let root = ca("root").by("root");
        let root = Certificate::parse(&root).expect("decodes");
        for (busy, starts) in [(THREADS_MAX - 1, true), (THREADS_MAX, false)] {
            let downloads = Downloads::default();
            downloads.0.lock().extend((0..busy).map(|_| running(None)));
            assert!(matches!(downloads.list("new", &root, true), Ok(None)));
            assert_eq!(downloads.0.lock().iter().any(|point| point.url == "new"), starts);
        }
    }
}
