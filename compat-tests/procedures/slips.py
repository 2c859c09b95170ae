"""Mistakes in the commands on one host. Each must be refused with its cause or be harmless, and ends with `source` restored."""
import re

from . import copies


def expect_refusal(site, done, cause):
    assert done.returncode != 0, f"the restore is not refused: {done.stdout}"
    site.expect_message(re.search(cause, done.stdout), f"the refusal does not say {cause!r}: {done.stdout}")


def skip_the_stop(site, machine, source):
    if machine.running():
        site.move_aside(machine, ("data", "log"))
        done = site.try_restore(machine, source)
        expect_refusal(site, done, "running|Stop the server" if machine.running() else "")
    site.restore([machine], source)


def skip_the_move(site, machine, source):
    site.kill([machine])
    if copies.find(site.written, machine.log_dir / "version-2"):
        expect_refusal(site, site.try_restore(machine, source), "not empty")
    site.restore([machine], source)


def leave_the_log_and_the_store(site, machine, source):
    site.kill([machine])
    site.move_aside(machine, ("data",))
    done = site.try_restore(machine, source)
    if done.returncode == 0:
        site.check_restore(done, source, machine.data_dir)
    else:
        expect_refusal(site, done, "not empty|store")
        site.restore([machine], source)


def repeat_the_command(site, machine, source):
    site.restore([machine], source)
    expect_refusal(site, site.try_restore(machine, source), "not empty")


def repeat_all_steps(site, machine, source):
    site.restore([machine], source)
    site.restore([machine], source)


def name_a_directory_without_backups(site, machine, source):
    site.kill([machine])
    site.move_aside(machine)
    expect_refusal(site, site.try_restore(machine, source._replace(path=machine.folder)), "not a backup")
    site.restore([machine], source)


def mistype_the_year(site, machine, source):
    site.kill([machine])
    site.move_aside(machine)
    for year in (2016, 2206):
        mistyped = source._replace(options=("--to-time", f"{year}-01-01T00:00:00Z"))
        expect_refusal(site, site.try_restore(machine, mistyped), "that point|no state|future")
    site.restore([machine], source)


ALL = [
    skip_the_stop, skip_the_move, leave_the_log_and_the_store, repeat_the_command, repeat_all_steps, name_a_directory_without_backups,
    mistype_the_year,
]
