//! Implements the AdminServer's `snapshot` and `restore` commands, including their authorization, rate limits and file transfers.

use std::fs::File;
use std::io::{self, Write};
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use paddock_http::{Request, Response, blocking};
use tempfile::NamedTempFile;
use tokio::sync::{Mutex, OwnedMutexGuard};

use super::Services;
use super::authorization::{check_protected_znodes, require_transfer};
use super::commands::{NOT_SERVING, answer, failure, name_in, respond};
use super::ensemble_reports::current_leader;
use super::json::{Fields, fields};
use super::members::ask_others;
use crate::admin::summary::Counter;
use crate::net::peers::NoAnswer;
use crate::server::disk::background_drop::BackgroundDrop;
use crate::server::disk::restore;
use crate::server::disk::restore_job::RestoreError;
use crate::tree::acl::Identity;

/// An upload is limited to the free disk space divided by this number: a restore writes the data twice more, and the log needs space too.
const UPLOAD_DISK_DIVISOR: u64 = 4;

struct RateLimitedCommand {
    name: &'static str,
    is_enabled: bool,
    /// Whether the caller was authorized regardless of the ACLs in the tree.
    is_for_archiver: bool,
    interval: Duration,
    /// When the rate-limited command (`snapshot` or `restore`) last succeeded. Locked while the command runs.
    last: Arc<Mutex<Option<Instant>>>,
}

/// Permission from the rate limiter to run one `snapshot` or `restore` command.
struct Permit {
    name: &'static str,
    is_for_archiver: bool,
    last: OwnedMutexGuard<Option<Instant>>,
    address: std::net::IpAddr,
    identities: Vec<Identity>,
}

impl RateLimitedCommand {
    fn permit(
        &self,
        services: &Services,
        request: &Request,
        identities: Vec<Identity>,
        limited_count: &Counter,
    ) -> Result<Permit, Box<Response>> {
        let name = self.name;
        if !self.is_enabled {
            return Err(failure(503, name, &format!("this command is disabled by admin.{name}.enabled=false")).into());
        }
        if !services.settings.storage.serialize_last_processed_zxid {
            return Err(failure(500, name, "this command needs serializeLastProcessedZxid.enabled=true").into());
        }
        let last = Arc::clone(&self.last).try_lock_owned().ok();
        let wait = last.as_ref().and_then(|last| self.interval.checked_sub((**last)?.elapsed()));
        match last {
            Some(last) if wait.is_none() => {
                Ok(Permit { name, is_for_archiver: self.is_for_archiver, last, address: request.peer.ip(), identities })
            }
            _ => {
                limited_count.inc();
                let seconds = wait.unwrap_or_default().as_secs() + 1;
                Err(respond(429, fields! { "command": name, "error": None }).with_header("retry-after", seconds.to_string()).into())
            }
        }
    }
}

impl Permit {
    /// The refusal, if a znode has become protected since the command was authorized.
    fn late_refusal(&self, services: &Services) -> Option<Response> {
        if self.is_for_archiver {
            return None;
        }
        check_protected_znodes(services, self.address, &self.identities, self.name).err().map(|refusal| refusal.response(self.name))
    }

    /// Audits the command. Only a success counts for the rate limit, so an operator who sent the wrong file can retry at once.
    fn end(mut self, services: &Services, response: Response) -> Response {
        let is_success = response.status == 200;
        if is_success {
            *self.last = Some(Instant::now());
        }
        services.node.audit.command(self.name, self.address, &self.identities, is_success);
        response
    }
}

pub(super) struct Transfers {
    services: Arc<Services>,
    snapshots: RateLimitedCommand,
    restores: RateLimitedCommand,
}

impl Transfers {
    pub(super) fn new(services: Arc<Services>) -> Self {
        let http = &services.settings.http;
        let limited =
            |name, is_enabled, interval| RateLimitedCommand { name, is_enabled, is_for_archiver: false, interval, last: Arc::default() };
        Self {
            // ZooKeeper reads the rate limit interval as microseconds for snapshots. So does Paddock, as backup scripts rely on it.
            snapshots: limited("snapshot", http.snapshot_enabled, Duration::from_micros(http.rate_limit_interval_ms.into())),
            restores: limited("restore", http.restore_enabled, Duration::from_millis(http.rate_limit_interval_ms.into())),
            services,
        }
    }

    /// Creates the handler for the archive port. Snapshots are always enabled: `admin.snapshot.enabled` applies only to the AdminServer.
    pub(super) fn for_archiver(services: Arc<Services>) -> Self {
        let mut transfers = Self::new(services);
        transfers.snapshots.is_enabled = true;
        transfers.snapshots.is_for_archiver = true;
        transfers
    }

    pub(super) async fn snapshot(&self, request: &Request) -> Response {
        match require_transfer(&self.services, request, "snapshot").await {
            Ok(identities) => self.snapshot_for(request, identities).await,
            Err(refusal) => refusal.response(name_in(&self.services, &request.path).unwrap_or("snapshot")),
        }
    }

    /// Takes a snapshot for a caller that is already authorized.
    pub(super) async fn snapshot_for(&self, request: &Request, identities: Vec<Identity>) -> Response {
        let services = Arc::clone(&self.services);
        let is_streaming = request.query("streaming").is_none_or(|value| value.eq_ignore_ascii_case("true"));
        match self.snapshots.permit(&services, request, identities, &services.node.stats.metrics.counters.snapshot_rate_limited_count) {
            Ok(turn) => {
                blocking(move || {
                    let response = take_snapshot(&services, is_streaming);
                    let response = turn.late_refusal(&services).unwrap_or(response);
                    turn.end(&services, response)
                })
                .await
            }
            Err(refusal) => *refusal,
        }
    }

    pub(super) async fn restore(&self, mut request: Request) -> Response {
        let services = Arc::clone(&self.services);
        let identities = match require_transfer(&services, &request, "restore").await {
            Ok(identities) => identities,
            Err(refusal) => return refusal.response(name_in(&services, &request.path).unwrap_or("restore")),
        };
        let limited_count = &services.node.stats.metrics.counters.restore_rate_limited_count;
        let turn = match self.restores.permit(&services, &request, identities, limited_count) {
            Ok(turn) => turn,
            Err(refusal) => return *refusal,
        };
        let has_older_member = has_older_member(&services).await;
        match receive(&services, &mut request).await {
            // Once the upload is complete, the restore finishes even if the client disconnects.
            Ok(upload) => {
                blocking(move || {
                    let upload = upload.into_inner();
                    let response = turn.late_refusal(&services).unwrap_or_else(|| restore_from(&services, &upload, has_older_member));
                    turn.end(&services, response)
                })
                .await
            }
            Err(refusal) => turn.end(&services, refusal),
        }
    }
}

fn take_snapshot(services: &Services, is_streaming: bool) -> Response {
    let (zxid, path) = match services.snapshots.take(&services.node) {
        Ok(Some(written)) => written,
        Ok(None) => return failure(503, "snapshot", NOT_SERVING),
        Err(error) => return failure(500, "snapshot", &error.to_string()),
    };
    let (bytes, file) = match File::open(&path).and_then(|file| Ok((file.metadata()?.len(), file))) {
        Ok(opened) => opened,
        Err(error) => return failure(500, "snapshot", &format!("cannot read {}: {error}", path.display())),
    };
    let response = match is_streaming {
        true => Response::stream(200, "application/octet-stream", bytes, Box::new(BackgroundDrop::new(file))),
        false => answer("snapshot", Fields::new()),
    };
    response.with_header("last_zxid", zxid.to_string()).with_header("snapshot_size", bytes.to_string())
}

/// Creates the file for an upload, and returns it with its size limit. After a crash, the next start removes files with such a name.
fn create_upload(dir: &Path) -> io::Result<(BackgroundDrop<NamedTempFile>, u64)> {
    let disk = rustix::fs::statvfs(dir)?;
    let file = tempfile::Builder::new().prefix("paddock-snapshot-upload.").suffix(".tmp").tempfile_in(dir)?;
    Ok((BackgroundDrop::new(file), disk.f_bavail.saturating_mul(disk.f_frsize) / UPLOAD_DISK_DIVISOR))
}

/// Writes the request body to a temporary file.
async fn receive(services: &Services, request: &mut Request) -> Result<BackgroundDrop<NamedTempFile>, Response> {
    restore::check(&services.node).map_err(|error| restore_failure(services, &error))?;
    let dir = services.snapshots.directories.snap_dir();
    let failed = |error: io::Error| failure(500, "restore", &format!("cannot write into {}: {error}", dir.display()));
    let upload_dir = dir.to_path_buf();
    let (mut file, bytes_max) = blocking(move || create_upload(&upload_dir)).await.map_err(failed)?;
    let too_large =
        || failure(413, "restore", &format!("{} has disk space for a snapshot of only {bytes_max} bytes; free some space", dir.display()));
    let announced = request.header("content-length").and_then(|length| length.parse().ok()).unwrap_or(0);
    let mut bytes = 0;
    let refusal = loop {
        if bytes.max(announced) > bytes_max {
            break too_large();
        }
        match request.chunk().await {
            Ok(Some(chunk)) => {
                bytes += chunk.len() as u64;
                file = blocking(move || file.get_mut().write_all(&chunk).map(|()| file)).await.map_err(failed)?;
            }
            Ok(None) if bytes > 0 => return Ok(file),
            Ok(None) => break failure(400, "restore", "the body must be a snapshot, as with curl --data-binary @FILE"),
            Err(refusal) => break refusal,
        }
    };
    // Frees the disk space before the client can try again.
    blocking(move || drop(file.into_inner())).await;
    Err(refusal)
}

/// Whether a connected member runs ZooKeeper, which answers no queries.
async fn has_older_member(services: &Services) -> bool {
    let answers = ask_others(services, &serde_json::json!({"ask": "identity"})).await;
    answers.iter().any(|(_, answer)| matches!(answer, Err(NoAnswer::Unsupported)))
}

fn restore_from(services: &Services, upload: &NamedTempFile, has_older_member: bool) -> Response {
    let started = Instant::now();
    match restore::run(&services.node, &services.snapshots, &services.node.config.get(), upload.path(), has_older_member) {
        Ok((zxid, kept)) => {
            services.node.stats.metrics.summaries.restore_time.record(started.elapsed().as_millis() as i64);
            answer("restore", fields! { "last_zxid": zxid.0 }).with_header("previous_data", kept.display().to_string())
        }
        Err(error) => restore_failure(services, &error),
    }
}

fn restore_failure(services: &Services, error: &RestoreError) -> Response {
    services.node.stats.metrics.counters.restore_error_count.inc();
    tracing::warn!(error = error.to_string(), "restore failed");
    match (error, services.node.ensemble.as_ref().and_then(current_leader)) {
        (RestoreError::Refused(_), Some((id, host))) => failure(409, "restore", &format!("{error}. The leader is server {id} at {host}")),
        (RestoreError::Refused(_), None) => failure(409, "restore", &error.to_string()),
        (RestoreError::Unconfirmed { .. }, _) => failure(503, "restore", &error.to_string()),
        _ => failure(500, "restore", &error.to_string()),
    }
}
