//! A blocking client for the objects under one prefix in S3, Google's Cloud Storage or Azure's Blob Storage.
//!
//! The `object_store` crate signs requests, fetches and renews role credentials, and retries with backoff. `s3` and `clouds` configure it
//! from the environment, `transport` sends its requests, and `failure` explains its errors.

mod clouds;
mod credentials_file;
mod failure;
mod paging;
mod s3;
mod transport;
mod variables;

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use object_store::list::PaginatedListOptions;
use object_store::path::Path;
use object_store::{BackoffConfig, ListResult, ObjectStoreExt, PutMode, RetryConfig};

use crate::clouds::Cloud;
pub use crate::credentials_file::report_credentials_to;
pub use crate::failure::Error;
use crate::failure::Failure;
use crate::paging::ListingProgress;
use crate::transport::Transport;
use crate::variables::Variables;

/// The forms of a location, for messages.
pub const FORMS: &str = "s3://BUCKET/PREFIX, gs://BUCKET/PREFIX or az://CONTAINER/PREFIX";
const PAUSE_FIRST: Duration = Duration::from_millis(200);
const PAUSE_MAX: Duration = Duration::from_secs(8);

/// The retry and size limits that the caller chooses.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// How long a request is retried while the store is overloaded or unreachable. A signature stays valid for at least five minutes.
    pub patience: Duration,
    /// Maximum size of an object.
    pub bytes_max: usize,
    /// Called with the cause of each failed attempt that can be retried.
    pub notice: fn(&str),
}

/// The objects under a prefix. Their names are relative to it.
pub struct Objects {
    cloud: Cloud,
    /// Scheme and bucket.
    origin: String,
    /// Empty, or with a slash at its end.
    prefix: String,
    lacks_conditions: AtomicBool,
}

impl Objects {
    /// Creates a client for a location in one of the [`FORMS`], without sending a request.
    ///
    /// # Errors
    /// When the location or a variable is missing or wrong.
    pub fn new(location: &str, environment: impl IntoIterator<Item = (String, String)>, limits: Limits) -> Result<Self, String> {
        let (scheme, rest) = location.split_once("://").unwrap_or_default();
        let (bucket, prefix) = rest.split_once('/').unwrap_or((rest, ""));
        // Do not quote the location in errors, because it may have the form key:secret@bucket.
        let wrong = |why: &str| format!("a location in an object store looks like {FORMS}, but {why}");
        let open = Cloud::opener(scheme).ok_or_else(|| wrong("this URL has an unsupported scheme"))?;
        if !bucket.starts_with(|c: char| c.is_ascii_alphanumeric())
            || !bucket.chars().all(|c| c.is_ascii_alphanumeric() || "-._".contains(c))
        {
            return Err(wrong("this URL has no valid bucket name. The endpoint and the credentials come from the environment"));
        }
        let parts = || prefix.split('/').filter(|part| !part.is_empty());
        if parts().any(|part| matches!(part, "." | "..") || part.contains(char::is_control)) {
            return Err(wrong("this prefix contains a `.` or `..` segment, or a control character"));
        }
        let variables = Variables::new(environment);
        variables.check_ignored(scheme)?;
        let backoff = BackoffConfig { init_backoff: PAUSE_FIRST, max_backoff: PAUSE_MAX, base: 2.0 };
        let retry = RetryConfig { backoff, max_retries: usize::MAX, retry_timeout: limits.patience };
        let cloud = open(bucket, &variables, Transport::new(scheme, &variables, limits)?, retry)?;
        let prefix = parts().flat_map(|part| [part, "/"]).collect();
        Ok(Self { cloud, origin: format!("{scheme}://{bucket}"), prefix, lacks_conditions: AtomicBool::new(false) })
    }

    /// The names and sizes of all objects.
    ///
    /// # Errors
    /// When the store cannot be reached, or refuses.
    #[cfg(test)]
    pub(crate) fn list(&self) -> Result<Vec<(String, u64)>, Error> {
        let mut found = Vec::new();
        self.visit("", "", &mut |name, bytes| {
            found.push((name.to_owned(), bytes));
            true
        })?;
        Ok(found)
    }

    /// Passes the name and size of each object to `visit` in ascending order, until `visit` returns false. Lists only the names that start
    /// with `prefix` and sort after `after`.
    ///
    /// # Errors
    /// As for `list`.
    pub fn visit(&self, prefix: &str, after: &str, visit: &mut dyn FnMut(&str, u64) -> bool) -> Result<(), Error> {
        let offset = (!after.is_empty()).then(|| format!("{}{after}", self.prefix));
        self.pages(prefix, PaginatedListOptions { offset, ..PaginatedListOptions::default() }, &mut |page| {
            let named = page.objects.iter().filter_map(|object| Some((object.location.as_ref().strip_prefix(&self.prefix)?, object.size)));
            // Some stores, such as Azure's emulator, ignore the offset.
            named.filter(|(name, _)| *name > after && name.starts_with(prefix)).all(|(name, bytes)| visit(name, bytes))
        })
    }

    /// The distinct parts before the first slash of the names that start with `prefix`. Some stores include directories that have become
    /// empty.
    ///
    /// # Errors
    /// As for `list`.
    pub fn dirs(&self, prefix: &str) -> Result<Vec<String>, Error> {
        let mut found = BTreeSet::new();
        self.pages(prefix, PaginatedListOptions { delimiter: Some("/".into()), ..PaginatedListOptions::default() }, &mut |page| {
            found.extend(page.common_prefixes.iter().filter_map(|path| path.as_ref().strip_prefix(&self.prefix)).map(str::to_owned));
            // A store that ignores the delimiter lists the objects instead. Its archive must not look empty.
            let names = page.objects.iter().filter_map(|object| object.location.as_ref().strip_prefix(&self.prefix));
            found.extend(names.filter_map(|name| name.split_once('/')).map(|(dir, _)| dir.to_owned()));
            true
        })?;
        Ok(found.into_iter().collect())
    }

    /// Passes the pages of a listing to `visit`, until it returns false.
    fn pages(&self, start: &str, mut options: PaginatedListOptions, visit: &mut dyn FnMut(ListResult) -> bool) -> Result<(), Error> {
        let prefix = format!("{}{start}", self.prefix);
        let mut progress = ListingProgress::default();
        loop {
            let request = self.cloud.pages().list_paginated(Some(prefix.as_str()).filter(|prefix| !prefix.is_empty()), options.clone());
            let page = self.run(request).map_err(|failure| self.error("list", start, &failure))?;
            progress.add(&page.result);
            let wants_more = visit(page.result);
            let Some(token) = page.page_token.filter(|token| wants_more && !token.is_empty()) else { return Ok(()) };
            progress.check_next(&token).map_err(|why| Error::Unavailable(format!("cannot list {}/{prefix}: {why}", self.origin)))?;
            options.page_token = Some(token);
            // The token includes the position.
            options.offset = None;
        }
    }

    /// The content of an object; `None` if there is none.
    ///
    /// # Errors
    /// As for `list`, and when it is too large.
    pub fn get(&self, name: &str) -> Result<Option<Vec<u8>>, Error> {
        match self.run(async { self.cloud.objects().get(&self.path(name)?).await?.bytes().await }) {
            Ok(content) => Ok(Some(content.into())),
            Err(failure) if failure.is_absence() => Ok(None),
            Err(failure) => Err(self.error("read", name, &failure)),
        }
    }

    /// Writes an object unless it exists. Returns whether it was written.
    ///
    /// # Errors
    /// As for `list`. The object may have been written even so.
    pub fn create(&self, name: &str, content: &[u8]) -> Result<bool, Error> {
        if !self.lacks_conditions() {
            match self.put(name, content, PutMode::Create) {
                Ok(()) => return Ok(true),
                Err(failure) if failure.is_presence() => return Ok(false),
                Err(failure) if failure.status() == Some(501) => self.lacks_conditions.store(true, Ordering::Relaxed),
                Err(failure) => return Err(self.error("write", name, &failure)),
            }
        }
        if self.get(name)?.is_some() { Ok(false) } else { self.replace(name, content).map(|()| true) }
    }

    /// Whether the store has rejected conditional writes as not implemented. `create` then checks and writes in two non-atomic steps.
    pub fn lacks_conditions(&self) -> bool {
        self.lacks_conditions.load(Ordering::Relaxed)
    }

    /// Writes an object, overwriting any existing one.
    ///
    /// # Errors
    /// As for `create`.
    pub fn replace(&self, name: &str, content: &[u8]) -> Result<(), Error> {
        self.put(name, content, PutMode::Overwrite).map_err(|failure| self.error("write", name, &failure))
    }

    /// Removes an object, if it exists.
    ///
    /// # Errors
    /// As for `list`.
    pub fn remove(&self, name: &str) -> Result<(), Error> {
        let remove = async {
            match self.cloud.objects().delete(&self.path(name)?).await {
                Err(object_store::Error::NotFound { .. }) => Ok(()),
                removed => removed,
            }
        };
        self.run(remove).map_err(|failure| self.error("remove", name, &failure))
    }

    fn put(&self, name: &str, content: &[u8], mode: PutMode) -> Result<(), Failure> {
        self.run(async { self.cloud.put(&self.path(name)?, content, mode).await })
    }

    fn path(&self, name: &str) -> object_store::Result<Path> {
        Ok(Path::parse(format!("{}{name}", self.prefix))?)
    }

    /// Runs a request on this thread, because `transport` blocks and records its last attempt in a thread-local variable.
    fn run<T>(&self, request: impl Future<Output = object_store::Result<T>>) -> Result<T, Failure> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().expect("a runtime without IO needs no resource");
        let failed = |is_login, error| Failure { is_login, attempt: transport::take_last_attempt(), error: Box::new(error) };
        // Fetch the credentials in a separate step, so that their errors can be distinguished from the request's.
        transport::take_last_attempt();
        runtime.block_on(self.cloud.log_in()).map_err(|error| failed(true, error))?;
        transport::take_last_attempt();
        runtime.block_on(request).map_err(|error| failed(false, error))
    }

    fn error(&self, operation: &str, name: &str, failure: &Failure) -> Error {
        failure.explain(&format!("cannot {operation} {}/{}{name}", self.origin, self.prefix), self.cloud.advice())
    }
}

#[cfg(test)]
mod tests;
