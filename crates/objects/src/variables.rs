//! Reads environment variables, treating an empty variable as unset.

use std::collections::BTreeMap;

use ureq::http::Uri;

pub(crate) struct Variables(BTreeMap<String, String>);

impl Variables {
    pub(crate) fn new(environment: impl IntoIterator<Item = (String, String)>) -> Self {
        Self(environment.into_iter().map(|(name, value)| (name, value.trim().to_owned())).filter(|(_, value)| !value.is_empty()).collect())
    }

    pub(crate) fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str)
    }

    /// Fails if another user's environment file has settings for this store that root has refused. Without them, the command could reach
    /// another store than the server's user does.
    pub(crate) fn check_ignored(&self, scheme: &str) -> Result<(), String> {
        let prefix = match scheme {
            "s3" => "AWS_",
            "gs" => "GOOGLE_",
            _ => "AZURE_",
        };
        let names: Vec<_> =
            self.get("PADDOCK_ENV_IGNORED").unwrap_or_default().split(' ').filter(|name| name.starts_with(prefix)).collect();
        if names.is_empty() {
            return Ok(());
        }
        Err(format!(
            "another user's environment file sets {}, but root takes only access keys from such a file. Set the same in root's own \
             environment, or set PADDOCK_TRUST_CONFIG=true if you trust that user",
            names.join(", ")
        ))
    }

    /// Returns the name and value of the first variable in `names` that is set.
    pub(crate) fn first<'a>(&self, names: &[&'a str]) -> Option<(&'a str, &str)> {
        names.iter().find_map(|&name| Some((name, self.get(name)?)))
    }

    /// Parses the first set variable as an HTTP or HTTPS URL. The error omits the value, which may contain a password.
    pub(crate) fn url(&self, names: &[&str]) -> Result<Option<Uri>, String> {
        let Some((name, text)) = self.first(names) else { return Ok(None) };
        let is_valid = |url: &Uri| matches!(url.scheme_str(), Some("http" | "https")) && url.host().is_some_and(|host| !host.is_empty());
        let url = text.parse().ok().filter(is_valid);
        url.map(Some).ok_or_else(|| format!("{name} is not a URL with http:// or https:// and a host name"))
    }

    /// Returns the variables that start with `prefix` and are `object_store` configuration keys.
    pub(crate) fn keys<Key: std::str::FromStr>(&self, prefix: &str) -> Vec<(Key, &str)> {
        let own = self.0.iter().filter(|(name, _)| name.starts_with(prefix));
        own.filter_map(|(name, value)| Some((name.to_ascii_lowercase().parse().ok()?, value.as_str()))).collect()
    }
}

/// Formats `url` without a trailing slash.
pub(crate) fn text_of(url: &Uri) -> String {
    url.to_string().trim_end_matches('/').to_owned()
}
