//! A file of credentials that another program renews. It is read for each request, and the last valid credentials stay in use while the
//! file is missing or half written.

use std::fmt;
use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::Duration;

use async_trait::async_trait;
use object_store::CredentialProvider;

/// A file that was modified more recently than this may still be growing.
const WRITING_TIME: Duration = Duration::from_secs(2);

static REPORTER: OnceLock<fn(&str)> = OnceLock::new();

/// Tells `reporter` whenever a changed file of credentials cannot be used, because the requests themselves may still succeed.
pub fn report_credentials_to(reporter: fn(&str)) {
    let _ = REPORTER.set(reporter);
}

pub(crate) type Provider<C> = Arc<dyn CredentialProvider<Credential = C>>;

/// How the text of a file becomes credentials.
pub(crate) trait CredentialsFormat: Send + Sync {
    type Credential: fmt::Debug + Send + Sync;

    fn parse(&self, text: &str) -> Result<Provider<Self::Credential>, String>;

    /// Whether `new` could be the beginning of a renewal of `old`, although it can be parsed.
    fn may_be_truncated(&self, _old: &str, _new: &str) -> bool {
        false
    }
}

pub(crate) struct CredentialsFile<F: CredentialsFormat> {
    path: PathBuf,
    format: F,
    loaded: Mutex<LoadedCredentials<F::Credential>>,
}

struct LoadedCredentials<C> {
    text: String,
    provider: Provider<C>,
    /// The last error that was reported.
    failure: Option<String>,
}

impl<F: CredentialsFormat> CredentialsFile<F> {
    /// Reads the file that `variable` names.
    pub(crate) fn open(path: &str, variable: &str, format: F) -> Result<Self, String> {
        let path = PathBuf::from(path);
        let (text, _) = read(&path).map_err(|error| format!("cannot read {} ({variable}): {error}", path.display()))?;
        let loaded = LoadedCredentials { provider: format.parse(&text)?, text, failure: None };
        Ok(Self { path, format, loaded: Mutex::new(loaded) })
    }

    fn current(&self) -> Provider<F::Credential> {
        let mut loaded = self.loaded.lock().unwrap_or_else(PoisonError::into_inner);
        let failure = self.refresh(&mut loaded).err();
        if let Some((why, report)) = failure.as_ref().filter(|_| failure != loaded.failure).zip(REPORTER.get()) {
            report(&format!("the credentials that were read earlier stay in use: {why}"));
        }
        loaded.failure = failure;
        Arc::clone(&loaded.provider)
    }

    fn refresh(&self, loaded: &mut LoadedCredentials<F::Credential>) -> Result<(), String> {
        let (text, is_recent) = read(&self.path).map_err(|error| format!("cannot read {}: {error}", self.path.display()))?;
        if text != loaded.text && !(is_recent && self.format.may_be_truncated(&loaded.text, &text)) {
            loaded.provider = self.format.parse(&text)?;
            loaded.text = text;
        }
        Ok(())
    }
}

/// Returns the text, and whether the file has just been modified.
fn read(path: &Path) -> io::Result<(String, bool)> {
    let file = File::open(path)?;
    let text = paddock_properties::secret::read_lines(&file)?;
    let age = file.metadata()?.modified()?.elapsed().unwrap_or_else(|future| future.duration());
    Ok((text, age < WRITING_TIME))
}

/// Omits the credentials.
impl<F: CredentialsFormat> fmt::Debug for CredentialsFile<F> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("CredentialsFile").field("path", &self.path).finish_non_exhaustive()
    }
}

#[async_trait]
impl<F: CredentialsFormat> CredentialProvider for CredentialsFile<F> {
    type Credential = F::Credential;

    async fn get_credential(&self) -> object_store::Result<Arc<F::Credential>> {
        self.current().get_credential().await
    }
}
