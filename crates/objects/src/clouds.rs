//! A common type for S3, Google Cloud Storage and Azure Blob Storage, and the setup of the latter two.

use std::sync::Arc;

use object_store::azure::{AzureConfigKey, MicrosoftAzure, MicrosoftAzureBuilder};
use object_store::gcp::{GcpCredential, GoogleCloudStorage, GoogleCloudStorageBuilder, GoogleConfigKey};
use object_store::list::PaginatedListStore;
use object_store::path::Path;
use object_store::{ObjectStore, PutMode, Result, RetryConfig};

use crate::credentials_file::{CredentialsFile, CredentialsFormat, Provider};
use crate::failure::Advice;
use crate::s3::{self, S3};
use crate::transport::Transport;
use crate::variables::{Variables, text_of};

const GOOGLE_ADVICE: Advice = Advice {
    login: "Set GOOGLE_APPLICATION_CREDENTIALS, or give the machine or the pod a service account",
    permission: "Check that the service account has the role Storage Object User on the bucket",
    address: "the name of the bucket and GOOGLE_BASE_URL",
};
const AZURE_ADVICE: Advice = Advice {
    login: "Set AZURE_STORAGE_ACCOUNT_KEY or AZURE_STORAGE_SAS_TOKEN, or give the machine or the pod an identity",
    permission: "Check the key or the token, or that the identity has the role Storage Blob Data Contributor on the container",
    address: "AZURE_STORAGE_ACCOUNT_NAME and AZURE_STORAGE_ENDPOINT",
};

pub(crate) enum Cloud {
    S3(Box<S3>),
    Google(GoogleCloudStorage),
    Azure(MicrosoftAzure),
}

/// Sets up the store for a bucket.
type Opener = fn(&str, &Variables, Transport, RetryConfig) -> Result<Cloud, String>;

impl Cloud {
    pub(crate) fn opener(scheme: &str) -> Option<Opener> {
        match scheme {
            "s3" => Some(|bucket, variables, transport, retry| Ok(Self::S3(Box::new(S3::open(bucket, variables, transport, retry)?)))),
            "gs" => Some(open_google),
            "az" => Some(open_azure),
            _ => None,
        }
    }

    pub(crate) fn objects(&self) -> &dyn ObjectStore {
        match self {
            Self::S3(s3) => &s3.store,
            Self::Google(store) => store,
            Self::Azure(store) => store,
        }
    }

    pub(crate) fn pages(&self) -> &dyn PaginatedListStore {
        match self {
            Self::S3(s3) => &s3.store,
            Self::Google(store) => store,
            Self::Azure(store) => store,
        }
    }

    pub(crate) fn advice(&self) -> &'static Advice {
        match self {
            Self::S3(_) => &s3::ADVICE,
            Self::Google(_) => &GOOGLE_ADVICE,
            Self::Azure(_) => &AZURE_ADVICE,
        }
    }

    /// Fetches credentials, unless valid ones are cached.
    pub(crate) async fn log_in(&self) -> Result<()> {
        match self {
            Self::S3(s3) => s3.store.credentials().get_credential().await.map(drop),
            Self::Google(store) => store.credentials().get_credential().await.map(drop),
            Self::Azure(store) => store.credentials().get_credential().await.map(drop),
        }
    }

    pub(crate) async fn put(&self, path: &Path, content: &[u8], mode: PutMode) -> Result<()> {
        let payload = content.to_vec().into();
        match self {
            Self::S3(s3) => s3.with_checksum_of(content)?.put_opts(path, payload, mode.into()).await.map(drop),
            _ => self.objects().put_opts(path, payload, mode.into()).await.map(drop),
        }
    }
}

fn open_google(bucket: &str, variables: &Variables, transport: Transport, retry: RetryConfig) -> Result<Cloud, String> {
    let keys = variables.keys::<GoogleConfigKey>("GOOGLE_");
    let mut builder = keys.into_iter().fold(GoogleCloudStorageBuilder::new(), |builder, (key, value)| builder.with_config(key, value));
    if let Some(url) = variables.url(&["GOOGLE_BASE_URL"])? {
        builder = builder.with_config(GoogleConfigKey::BaseUrl, text_of(&url));
    }
    let builder = builder.with_config(GoogleConfigKey::DisableBulkDelete, "true").with_bucket_name(bucket);
    let mut builder = builder.with_retry(retry).with_http_connector(transport);
    // `object_store` ignores the application's credentials if a service account is given.
    let has_key = builder.get_config_value(&GoogleConfigKey::ServiceAccountKey).is_some();
    let files = [
        (GoogleConfigKey::ServiceAccount, "GOOGLE_SERVICE_ACCOUNT"),
        (GoogleConfigKey::ApplicationCredentials, "GOOGLE_APPLICATION_CREDENTIALS"),
    ];
    let file = files.into_iter().find_map(|(key, variable)| Some((builder.get_config_value(&key)?, variable)));
    if let Some((path, variable)) = file.filter(|_| !has_key) {
        let file = CredentialsFile::open(&path, variable, GoogleKey(builder.clone()))?;
        builder = builder.with_credentials(Arc::new(file));
    }
    build_google(builder).map(Cloud::Google)
}

fn build_google(builder: GoogleCloudStorageBuilder) -> Result<GoogleCloudStorage, String> {
    builder.build().map_err(|error| format!("the GOOGLE_* environment variables cannot be used: {error}. {}", GOOGLE_ADVICE.login))
}

/// The key file that a builder names. Only `object_store` can parse it, and reads the file itself for that.
struct GoogleKey(GoogleCloudStorageBuilder);

impl CredentialsFormat for GoogleKey {
    type Credential = GcpCredential;

    fn parse(&self, _: &str) -> Result<Provider<GcpCredential>, String> {
        build_google(self.0.clone()).map(|store| Arc::clone(store.credentials()))
    }
}

fn open_azure(container: &str, variables: &Variables, transport: Transport, retry: RetryConfig) -> Result<Cloud, String> {
    // The Azure CLI, `az`, uses the second name.
    let account = variables.first(&["AZURE_STORAGE_ACCOUNT_NAME", "AZURE_STORAGE_ACCOUNT"]);
    let (_, account) = account.ok_or("set AZURE_STORAGE_ACCOUNT_NAME to the name of the storage account")?;
    variables.url(&["AZURE_STORAGE_ENDPOINT"])?;
    let others = [(AzureConfigKey::AccessKey, "AZURE_STORAGE_KEY"), (AzureConfigKey::MsiEndpoint, "IDENTITY_ENDPOINT")];
    let keys = others.into_iter().filter_map(|(key, name)| Some((key, variables.get(name)?))).chain(variables.keys("AZURE_"));
    let builder = keys.fold(MicrosoftAzureBuilder::new(), |builder, (key, value)| builder.with_config(key, value));
    let store = builder.with_account(account).with_container_name(container).with_retry(retry).with_http_connector(transport).build();
    store.map(Cloud::Azure).map_err(|error| format!("the AZURE_* environment variables cannot be used: {error}. {}", AZURE_ADVICE.login))
}
