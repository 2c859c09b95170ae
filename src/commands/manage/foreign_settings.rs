//! Which variables pass between root and another user's environment files, which `foreign_env` runs.

use std::collections::BTreeMap;

pub(super) type EnvVariables = BTreeMap<String, String>;

pub(super) const CLIENT_FLAGS: &str = "CLIENT_JVMFLAGS";
/// Replaces the value of a variable that the files must not see, followed by its name and a dot. A result that contains it is incomplete.
const WITHHELD: &str = "PADDOCK_WITHHELD.";

fn is_in(names: &str, name: &str) -> bool {
    names.split(' ').any(|known| known == name)
}

/// Whether a variable holds settings of the server, which its user knows anyway.
pub(super) fn is_server_setting(name: &str) -> bool {
    const NAMES: &str = "JVMFLAGS SERVER_JVMFLAGS JAVA_OPTS JVM_OPTS JAVA_TOOL_OPTIONS JDK_JAVA_OPTIONS _JAVA_OPTIONS EXTRA_ARGS JMXPORT \
        ZK_SERVER_HEAP ZOO_HEAP_SIZE ZOOPIDFILE";
    is_in(NAMES, name) || (name.starts_with("KAFKA_") && name.ends_with("_OPTS"))
}

/// Whether a variable holds connection settings, which may include root's credentials.
pub(super) fn is_client_setting(name: &str) -> bool {
    const OPTIONS: [&str; 10] = ["SERVER", "ADMIN_", "AUTH", "TLS", "SASL", "CLIENT_", "TIMEOUT", "OUTPUT", "READONLY", "WAITFOR"];
    [CLIENT_FLAGS, "KRB5_CONFIG", "KRB5_KTNAME", "KRB5CCNAME"].contains(&name)
        || name.strip_prefix("PADDOCK_").is_some_and(|rest| OPTIONS.iter().any(|option| rest.starts_with(option)))
}

/// The environment in which the files run: those of root's variables that hold no secret, and placeholders for the others.
pub(super) fn inputs(roots: &EnvVariables) -> EnvVariables {
    let is_public = |name: &str| {
        is_server_setting(name)
            || name.starts_with("ZOO")
            || name.ends_with("_HOME")
            || is_in("PATH PADDOCK HOME USER LOGNAME HOSTNAME TZ", name)
    };
    // A placeholder would break the shell or its programs, or pass for a setting of root.
    let is_omitted = |name: &str| {
        is_client_setting(name)
            || ["BASH", "LD_", "LC_", "PADDOCK_ENV_"].iter().any(|prefix| name.starts_with(prefix))
            || is_in("ENV SHELL SHELLOPTS SHLVL POSIXLY_CORRECT IFS PS4 CDPATH PWD OLDPWD TMPDIR TERM LANG LANGUAGE _", name)
    };
    let shown = |name: &str, value: &String| if is_public(name) || value.is_empty() { value.clone() } else { format!("{WITHHELD}{name}.") };
    roots.iter().filter(|(name, _)| !is_omitted(name)).map(|(name, value)| (name.clone(), shown(name, value))).collect()
}

/// The first variable whose placeholder occurs in `text`.
pub(super) fn withheld_in(text: &str) -> Option<&str> {
    Some(text.split_once(WITHHELD)?.1.split_once('.')?.0)
}

/// Like [`withheld_in`], for the value of the setting `name`. Flags that only concern the JVM or its logging do not count.
pub(super) fn withheld_in_setting<'a>(name: &str, value: &'a str) -> Option<&'a str> {
    let has_effect = |word: &&str| match word.strip_prefix("-D") {
        Some(key) if key.starts_with("zookeeper.log.") || key.starts_with("zookeeper.root.logger") => false,
        Some(key) => ["zookeeper.", "paddock.", "jute.", "java.security.", "javax.", WITHHELD].iter().any(|prefix| key.starts_with(prefix)),
        None => !word.starts_with('-') || word.starts_with("-XX:VMOptionsFile"),
    };
    value.split_whitespace().filter(|_| !is_in("JMXPORT ZK_SERVER_HEAP ZOO_HEAP_SIZE", name)).filter(has_effect).find_map(withheld_in)
}

/// Removes the placeholders, which leaves what an unset variable would.
pub(super) fn without_placeholders(value: &str) -> String {
    let mut parts = value.split(WITHHELD);
    parts.next().into_iter().chain(parts.map(|part| part.split_once('.').map_or("", |(_, rest)| rest))).collect()
}

/// A withheld variable whose value a line of `script` compares. The script may then take another branch than it does for the server.
pub(super) fn withheld_in_condition<'a>(script: &str, inputs: &'a EnvVariables) -> Option<&'a str> {
    let compares =
        |line: &&str| !line.trim_start().starts_with('#') && ["case ", " = ", " == ", " != ", " =~ "].iter().any(|it| line.contains(it));
    let words = script.lines().filter(compares).flat_map(|line| line.split('$').skip(1));
    let mut names = words.filter_map(|word| word.trim_start_matches('{').split(|c: char| !c.is_ascii_alphanumeric() && c != '_').next());
    names.find_map(|name| withheld_in(inputs.get(name)?))
}

/// What root does with a variable for an object store that the files have set.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum StoreVariable {
    Taken,
    /// It names a file, an endpoint or an identity. A command that uses the store must fail.
    Refused,
    /// It has no effect, or root has its own.
    Unused,
}

pub(super) fn store_variable(name: &str, value: &str, roots: &EnvVariables) -> StoreVariable {
    const KEYS: &str =
        "AWS_ACCESS_KEY_ID AWS_SECRET_ACCESS_KEY AWS_SESSION_TOKEN AZURE_STORAGE_ACCOUNT_KEY AZURE_STORAGE_KEY AZURE_STORAGE_SAS_TOKEN";
    const OTHER_CREDENTIALS: [&str; 7] = ["CREDENTIALS", "TOKEN", "PROFILE", "ROLE_", "SERVICE_ACCOUNT", "CLIENT_", "TENANT_"];
    const PLACES: [&str; 7] = ["ENDPOINT", "_URL", "_HOST", "BUNDLE", "STORAGE_ACCOUNT", "_SSE_", "ENCRYPTION"];
    let Some(cloud) = ["AWS_", "AZURE_", "GOOGLE_"].into_iter().find(|prefix| name.starts_with(prefix)) else {
        return StoreVariable::Unused;
    };
    let is_credential = |name: &str| is_in(KEYS, name) || OTHER_CREDENTIALS.iter().any(|part| name.contains(part));
    let root_has =
        |is_wanted: &dyn Fn(&str) -> bool| roots.iter().any(|(own, value)| own.starts_with(cloud) && !value.is_empty() && is_wanted(own));
    let is_same_setting =
        |own: &str| own == name || ["REGION", "AWS_ENDPOINT_URL"].iter().any(|part| own.contains(part) && name.contains(part));
    if value.is_empty() || root_has(&is_same_setting) || (is_credential(name) && root_has(&is_credential)) {
        StoreVariable::Unused
    } else if is_in(KEYS, name) || is_in("AWS_S3_ADDRESSING_STYLE AWS_EC2_METADATA_DISABLED", name) {
        StoreVariable::Taken
    } else if is_in("AWS_REGION AWS_DEFAULT_REGION", name) {
        // The region becomes part of a host name, in which other text could select a bucket.
        let is_region = !value.starts_with("s3") && value.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-');
        if is_region { StoreVariable::Taken } else { StoreVariable::Refused }
    } else if is_credential(name) || PLACES.iter().any(|part| name.contains(part)) {
        StoreVariable::Refused
    } else {
        StoreVariable::Unused
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn variables(pairs: &[(&str, &str)]) -> EnvVariables {
        pairs.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
    }

    #[test]
    fn a_withheld_variable_is_noticed_only_where_it_has_an_effect() {
        let inputs = inputs(&variables(&[("SECRET", "s3cret"), ("PADDOCK_AUTH", "digest:a:b"), ("HOME", "/root")]));
        assert_eq!(inputs, variables(&[("SECRET", "PADDOCK_WITHHELD.SECRET."), ("HOME", "/root")]));
        let found = |flags: &str| withheld_in_setting("JVMFLAGS", &flags.replace('$', &inputs["SECRET"])).map(str::to_owned);
        for flags in ["-Xmx1g -Dzookeeper.ssl.keyStore.password=$", "$ -Xmx1g", "@$/flags"] {
            assert_eq!(found(flags).as_deref(), Some("SECRET"), "{flags}");
        }
        assert_eq!(found("-Xmx$ -Dzookeeper.log.dir=$ -Djava.rmi.server.hostname=$"), None);
        assert_eq!(without_placeholders(&format!("-Xmx{0} -Da={0}.b", inputs["SECRET"])), "-Xmx -Da=.b");
        assert_eq!(withheld_in_condition("[ \"${SECRET}\" = a ] && A=1", &inputs), Some("SECRET"));
        assert_eq!(withheld_in_condition("A=$SECRET\n[ \"$HOME\" = a ]\n[ $SECRETS = a ]", &inputs), None);
    }

    #[test]
    fn a_file_supplies_keys_but_no_file_name_or_endpoint() {
        let verdict = |name, value| store_variable(name, value, &EnvVariables::new());
        for name in ["AWS_ACCESS_KEY_ID", "AWS_SESSION_TOKEN", "AWS_REGION", "AZURE_STORAGE_ACCOUNT_KEY"] {
            assert_eq!(verdict(name, "eu-central-1"), StoreVariable::Taken, "{name}");
        }
        let refused = "AWS_ENDPOINT_URL AWS_SHARED_CREDENTIALS_FILE AWS_CA_BUNDLE AWS_WEB_IDENTITY_TOKEN_FILE AWS_REGION \
            AZURE_STORAGE_ACCOUNT_NAME GOOGLE_APPLICATION_CREDENTIALS GOOGLE_SERVICE_ACCOUNT_KEY GOOGLE_BASE_URL";
        for name in refused.split(' ') {
            assert_eq!(verdict(name, "bucket.s3"), StoreVariable::Refused, "{name}");
        }
        let roots = variables(&[("AWS_SHARED_CREDENTIALS_FILE", "/root/keys"), ("AWS_ENDPOINT_URL_S3", "https://own")]);
        for name in ["AWS_SESSION_TOKEN", "AWS_PROFILE", "AWS_ENDPOINT_URL", "AWS_PAGER"] {
            assert_eq!(store_variable(name, "value", &roots), StoreVariable::Unused, "{name}");
        }
    }
}
