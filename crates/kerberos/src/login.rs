//! Obtains a client's ticket-granting ticket (TGT) from the ticket cache or, if that has no valid one, from the KDC using the keytab.

use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};
use std::thread;
use std::time::Duration;

use parking_lot::Mutex;

use crate::config::Config;
use crate::keytab::KeytabFile;
use crate::messages::Credential;
use crate::principal::Principal;
use crate::{Error, Options, Result, bail, clock, kdc, ticket_cache};

/// The maximum interval between reads of the ticket cache.
const POLL_SECONDS: i64 = 60;
/// How long a TGT obtained with the keytab is reused, so that connecting to all members needs only one authentication to the KDC.
const REUSE_SECONDS: i64 = 60;

pub(crate) struct Login {
    pub config: Config,
    pub principal: Principal,
    keytab: Option<KeytabFile>,
    ticket_cache: Option<PathBuf>,
    /// The most recently renewed TGT. It is kept in memory, because the cache file belongs to the user and is never written.
    renewed: Mutex<Option<Credential>>,
    /// The last TGT that was read from the cache. Without a keytab, it stands in while `kinit` rewrites the file.
    stored: Mutex<Option<Credential>>,
    /// The last TGT obtained with the keytab, and the time until which it may be reused.
    recent: Mutex<Option<(Credential, i64)>>,
}

impl Login {
    pub(crate) fn new(options: &Options) -> Result<Arc<Self>> {
        let config = Config::of(options)?;
        let ticket_cache = options.use_ticket_cache.then(|| ticket_cache::path(options, &config));
        let principal = match (&options.principal, &ticket_cache) {
            (None, Some(path)) => ticket_cache::read_tgt(path)?.client,
            (Some(name), _) if options.use_keytab || options.use_ticket_cache => config.principal(name)?,
            _ => bail!("a Kerberos client needs useTicketCache=true, or useKeyTab=true with keyTab and principal"),
        };
        config.check_has_kdc(&principal.realm)?;
        let open =
            || KeytabFile::open(options, &config).and_then(|file| file.with(|keytab| keytab.keys(&principal).map(drop)).map(|()| file));
        let keytab = match options.use_keytab.then(open).transpose() {
            // As in Java, an unusable keytab is not an error while the ticket cache has a ticket.
            Err(_) if ticket_cache.as_ref().is_some_and(|path| ticket_cache::read_tgt(path).is_ok()) => None,
            opened => opened?,
        };
        let stored = Mutex::new(ticket_cache.as_ref().filter(|_| keytab.is_none()).and_then(|path| ticket_cache::read_tgt(path).ok()));
        let login = Arc::new(Self { config, principal, keytab, ticket_cache, renewed: Mutex::new(None), stored, recent: Mutex::new(None) });
        // Without a keytab there is no way to get a new TGT, so a thread must renew the cached one before it expires.
        if let (None, Some(path)) = (&login.keytab, login.ticket_cache.clone()) {
            let login = Arc::downgrade(&login);
            let started = thread::Builder::new().name("kerberos-renew".into()).spawn(move || keep_renewing(&login, &path));
            started.map_err(|error| Error::new(format!("cannot start the thread that renews Kerberos tickets: {error}")))?;
        }
        Ok(login)
    }

    pub(crate) fn tgt(&self) -> Result<Credential> {
        match (self.ticket_cache.as_deref().map(|path| self.cached_tgt(path)), &self.keytab) {
            (None | Some(Err(_)), Some(keytab)) => self.log_in(keytab),
            (Some(cached), _) => cached,
            (None, None) => bail!("{} has neither a keytab nor a ticket cache", self.principal),
        }
    }

    pub(crate) fn service_ticket(&self, service: &Principal) -> Result<Credential> {
        // Discard the TGT after a failure, because it may be the cause.
        kdc::service_ticket(&self.config, self.tgt()?, service).inspect_err(|_| *self.recent.lock() = None)
    }

    fn log_in(&self, keytab: &KeytabFile) -> Result<Credential> {
        if let Some((tgt, _)) = self.recent.lock().clone().filter(|(_, until)| clock::now() < *until) {
            return Ok(tgt);
        }
        let tgt = keytab.with(|keytab| kdc::log_in(&self.config, keytab, &self.principal))?;
        *self.recent.lock() = Some((tgt.clone(), tgt.refresh_time().min(clock::now() + REUSE_SECONDS)));
        Ok(tgt)
    }

    fn read_cache(&self, path: &Path) -> Result<Credential> {
        let read = ticket_cache::read_tgt(path);
        let mut stored = self.stored.lock();
        match read {
            Ok(tgt) if self.keytab.is_none() => Ok(stored.insert(tgt).clone()),
            Ok(tgt) => Ok(tgt),
            Err(error) => stored.clone().filter(|tgt| clock::now() < tgt.end).ok_or(error),
        }
    }

    fn cached_tgt(&self, path: &Path) -> Result<Credential> {
        let stored = self.read_cache(path)?;
        let path = path.display();
        if !stored.client.eq_ignore_case(&self.principal) {
            bail!("the ticket cache {path} belongs to {}; run kinit {}", stored.client, self.principal);
        }
        let tgt = self.renewed.lock().clone().filter(|renewed| renewed.end > stored.end).unwrap_or(stored);
        if tgt.end <= clock::now() {
            let end = clock::text(tgt.end);
            let now = clock::text(clock::now());
            bail!("the ticket of {} in {path} expired at {end}, and it is {now} here; run kinit", tgt.client);
        }
        Ok(tgt)
    }

    /// Renews the cache's ticket once half of its lifetime has passed. Returns the seconds until the next call.
    fn renew(&self, path: &Path) -> i64 {
        let Some(tgt) = self.cached_tgt(path).ok().filter(|tgt| tgt.renew_until > tgt.end) else { return POLL_SECONDS };
        if clock::now() >= tgt.start.midpoint(tgt.end)
            && let Ok(renewed) = kdc::renew(&self.config, &tgt)
        {
            *self.renewed.lock() = Some(renewed);
        }
        ((tgt.end - clock::now()) / 4).clamp(1, POLL_SECONDS)
    }
}

fn keep_renewing(login: &Weak<Login>, path: &Path) {
    while let Some(seconds) = login.upgrade().map(|login| login.renew(path)) {
        thread::sleep(Duration::from_secs(seconds.unsigned_abs()));
    }
}
