"""The scheduled backups and the archiver of a deployment. Their retention is so short that it expires after each incident."""
import re
import shutil
import time

from testkit import servers, wait_for
from testkit.archiver import Archiver, feed_settings, feeds

from . import copies
from .deployment import SECONDS, describe

KEPT_BACKUPS = 4
KEEP = ("--keep", str(KEPT_BACKUPS))
# The archiver applies its retention four times in this period.
KEEP_SECONDS = 1


class BackupJobs:
    def __init__(self, site, has_frequent_bases):
        self.site = site
        self.has_frequent_bases = has_frequent_bases
        self.log_path = site.folder / "archiver.log"
        for machine in site.members:
            machine.settings |= {
                "admin.enableServer": "true", "admin.serverAddress": servers.HOST, "admin.serverPort": servers.free_port(),
                "admin.rateLimiterIntervalInMS": "0", **feed_settings(),
            }
        options = ["--interval", "100ms", "--keep", f"{KEEP_SECONDS}s", *(["--base-interval", "1s"] if has_frequent_bases else [])]
        self.archiver = Archiver(self._launch, site.archive, *options)

    def _launch(self, words, variables):
        self.site.log(f"start the archiver: {' '.join(words)}")
        return servers.launch([self.site.program, *words], self.site.folder, self.log_path, env=variables)

    def attempt_backup(self, machine):
        """The schedule disregards incidents, so the server may be stopped, empty or half restored, and the backup may fail."""
        self.site.run("backup", "--config", machine.config_path, *KEEP, self.site.backups)

    def supervise(self):
        """Starts the archiver unless it runs. It may exit only on request, or with the advice to use `--take-over`."""
        process = self.archiver.process
        source = ("--admin-server", feeds(self.site.members))
        if not process:
            self.archiver.start(*source)
        elif process.poll() is not None:
            last_words = self.log_path.read_text().rpartition("is starting to archive")[2]
            assert process.returncode == 0 or re.search(r"--take-over line-\d+", last_words), f"the archiver has exited: {last_words}"
            self.archiver.take_over(*source)

    def stop_archiver(self):
        self.site.log("stop the archiver")
        self.archiver.stop()

    def await_archived(self):
        def is_archived():
            self.supervise()
            return copies.find(self.site.state, self.archiver.newest_timeline()) == self.site.state
        wait_for(is_archived, "the last write in the archive", SECONDS, 0.15)

    def expire(self):
        """Lets the retention of both jobs pass. Each protected write must then be on a server, or be restorable."""
        site = self.site
        self.await_archived()
        pruned = time.monotonic() + KEEP_SECONDS / 2
        for _ in range(KEPT_BACKUPS):
            site.back_up(*KEEP)
        time.sleep(max(0, pruned - time.monotonic()))
        site.check_copies()
        missing = site.protected - site.on_servers(site.protected)
        for backup in site.backups.glob("backup-*"):
            if copies.find(missing, backup):
                missing -= self.drill(backup)[1]
        if missing:
            for line in site.report("lines", "archive", "list", site.archive):
                missing -= self.drill(site.archive, "--to-zxid", line["last_zxid"])[1]
                # Several timelines can have that zxid.
                if missing and line["to"]:
                    missing -= self.drill(site.archive, "--to-time", line["to"])[1]
        assert not missing, f"no command restores the last copy of {describe(missing)}"

    def drill(self, source, *options):
        """Restores into a scratch directory. Returns the command's result and the restored state."""
        scratch = self.site.folder / f"drill-{next(self.site.numbers)}"
        done = self.site.run("restore", source, *options, "--data-dir", scratch)
        state = copies.find(self.site.written, scratch)
        shutil.rmtree(scratch, ignore_errors=True)
        return done, state
