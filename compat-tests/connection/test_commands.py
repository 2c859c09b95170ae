"""Every command that contacts a server, in four configurations, on a server's host and from a workstation."""
import base64
import dataclasses
import fnmatch
import re

import pytest
from testkit import debian, deps, kdc, released_debug, run_paddock, servers
from testkit.namespaces import OWN_HOST

from .hosts import IN_GATE, NAMES, WRONG_NAMES, Shell, new_directory, private_copy
from .relay import Relay
from .rows import (
    ADMIN,
    CONTROL,
    LIKE_MEMBER_LIST,
    ON_HOST,
    ON_WORKSTATION,
    READ_LOG,
    REPRESENTATIVES,
    ROWS,
    USE_WORDS,
    USE_ZNODES,
    WITHOUT_ROW,
)
from .sites import PASSWORD, CustomAddress, Kerberos, NoAdminServer, TlsOnly
from .table import Cell, Table, column, operator_shell

# The commands that may fail at first, if their advice then works: on a server's host, and from a workstation.
ADVISED = {
    TlsOnly: ({"backup", "config"}, READ_LOG | CONTROL | {"backup"}),
    Kerberos: ({"backup"}, ADMIN | {"backup"}),
    NoAdminServer: (set(), ADMIN),
    CustomAddress: (set(), ADMIN),
}
VARIED = REPRESENTATIVES if IN_GATE else set(ROWS)


def install_kerberos():
    debian.unpacked("kerberos", *kdc.PACKAGES)


def isolated(*prepare):
    return pytest.mark.isolated(*OWN_HOST, "--uts", prepare=[install_kerberos, *prepare])


def slow_except(in_gate):
    return [pytest.param(one, marks=() if one is in_gate else pytest.mark.slow) for one in ADVISED]


@pytest.fixture(autouse=True)
def _one_session(monkeypatch):
    """With a session each, hundreds of commands would take the CPU from the servers and from other stages."""
    monkeypatch.setattr(servers, "own_sessions", False)


def finish(table):
    if table.failures:
        pytest.fail(table.report(), pytrace=False)
    print(table.report())


def permitted_cells(site, rows, also_advised=frozenset()):
    on_host, on_workstation = (advised | also_advised for advised in ADVISED[type(site)])
    cells = [Cell("host", row, operator_shell(site, row), row in on_host) for row in sorted(rows & ON_HOST)]
    return cells + column("workstation", rows & ON_WORKSTATION, site.workstation, on_workstation)


def forbidden_cells(site):
    rows = ON_HOST & (VARIED | (ADMIN if isinstance(site, NoAdminServer) else {"changes"}))
    # The guest may read the data directory, which is all that two commands need.
    rows -= USE_WORDS | {"history", "backup"}
    if isinstance(site, Kerberos):
        # A plaintext AdminServer shows this report to all callers on the loopback address.
        rows -= {"status --ensemble"}
    cells = column("guest on the host", rows, site.on_host("guest"))
    if isinstance(site, TlsOnly | Kerberos):
        rows = VARIED & (ON_WORKSTATION if isinstance(site, TlsOnly) else ON_WORKSTATION - USE_WORDS - ADMIN)
        cells += column("server's user without credentials", (VARIED & USE_ZNODES) - USE_WORDS, site.on_host(site.owner))
        cells += column("workstation without credentials", rows, Shell("guest", site.addresses(NAMES)))
        # `status` sends nothing secret, and does not check host names.
        cells += column("wrong host names", rows - {"status"}, site.workstation.exporting(**site.addresses(WRONG_NAMES)))
        file = new_directory(site.owner) / "zoo.cfg"
        key = "secureClientPortAddress" if isinstance(site, TlsOnly) else "clientPortAddress"
        file.write_text(f"{site.config.read_text()}{key}={WRONG_NAMES[2]}\n")
        cells += column("wrong host name in zoo.cfg", {"cli"}, operator_shell(site, "cli").with_options(f"--config {file}"))
    return cells


def test_the_table_has_every_command_of_the_binary(tmp_path):
    run_paddock("man", "--directory", tmp_path)
    pages = {path.stem.removeprefix("paddock-"): path.read_text().replace("\\", "") for path in tmp_path.glob("paddock-*.1")}
    in_table = {row.split(" --")[0].replace(" ", "-") for row in ROWS} | LIKE_MEMBER_LIST
    exempt = {name for pattern in WITHOUT_ROW for name in fnmatch.filter(pages, pattern)}
    assert set(pages) - exempt == in_table
    with_options = {name for name, page in pages.items() if re.search(r"^fB--(server|admin-server|tls-ca)fR", page, re.MULTILINE)}
    assert in_table - {"agent", "config"} <= with_options <= in_table


@isolated()
@pytest.mark.parametrize("configuration", ADVISED)
def test_every_command_works_and_only_with_credentials(tmp_path, configuration):
    site = configuration(tmp_path, "paddock")
    table = Table(site)
    table.expect_refusal(forbidden_cells(site))
    table.expect_success(permitted_cells(site, set(ROWS)))
    table.expect_success(column("operator without credentials", {"member list"}, site.on_host(site.operator)))
    if configuration is TlsOnly:
        check_other_sources_of_settings(site, table)
        check_access_to_all_data(site, table)
    if configuration is CustomAddress:
        check_plaintext_passwords(site, table)
    finish(table)


def check_other_sources_of_settings(site, table):
    exported = site.on_host(site.operator).exporting(**site.addresses(NAMES), **site.credentials(site.operator))
    table.expect_success(column("host with the workstation's variables", VARIED & ON_HOST, exported))
    variables = dict(site.workstation.variables)
    flags = [
        "-Dzookeeper.client.secure=true",
        f"-Dzookeeper.ssl.keyStore.location={variables.pop('PADDOCK_TLS_CERT')}",
        f"-Dzookeeper.ssl.trustStore.location={variables.pop('PADDOCK_TLS_CA')}",
    ]
    rows = (VARIED & ON_WORKSTATION) - READ_LOG - {"backup", "agent"}
    table.expect_success(column("JVM flags", rows, Shell("alice", variables).exporting(CLIENT_JVMFLAGS=" ".join(flags)), CONTROL))


def check_access_to_all_data(site, table):
    """The log and snapshots bypass ACLs. Among the clients' certificates, only an administrator's may read them."""
    def cells(name, shell):
        over_https = shell.with_options(f"--admin-server {site.admin_url.format(NAMES[1])}")
        return column(name, VARIED & READ_LOG, shell) + column(name, {"backup"}, over_https)

    table.expect_refusal(cells("owner of /", site.workstation), re.compile("super user"))
    certificate = private_copy(site.client_ca.issue("super", names=None, usage="clientAuth").pem, "alice")
    table.expect_success(cells("super user", site.workstation.exporting(PADDOCK_TLS_CERT=certificate)))


def check_plaintext_passwords(site, table):
    """A password goes to another host's plaintext AdminServer only from PADDOCK_ADMIN_AUTHORIZATION."""
    relay = Relay((NAMES[1], int(site.servers[1].settings["admin.serverPort"])))
    shell = dataclasses.replace(site.workstation, host=site.hosts[2]).exporting(PADDOCK_ADMIN_SERVER=relay.url)
    with_sasl = shell.exporting(PADDOCK_SASL_USER="alice", PADDOCK_SASL_PASSWORD=PASSWORD)
    rows = VARIED & ADMIN
    cells = column("plaintext HTTP", rows & USE_ZNODES, shell) + column("plaintext HTTP", rows - USE_ZNODES, with_sasl)
    cells += column("plaintext HTTP", {"backup"}, with_sasl.with_options(f"--admin-server {relay.url}"))
    table.expect_refusal(cells, re.compile("PADDOCK_ADMIN_AUTHORIZATION"))
    assert not relay.has_seen(PASSWORD.encode())
    assert not relay.has_seen(base64.b64encode(f"alice:{PASSWORD}".encode()))
    table.expect_success(column("plaintext HTTP", {"sessions"}, shell.exporting(PADDOCK_ADMIN_AUTHORIZATION=f"digest alice:{PASSWORD}")))
    assert relay.has_seen(PASSWORD.encode())


@isolated(released_debug.program)
@pytest.mark.parametrize("configuration", slow_except(CustomAddress))
def test_every_command_works_with_the_last_release(tmp_path, configuration):
    site = configuration(tmp_path, "released")
    table = Table(site)
    table.expect_success(permitted_cells(site, VARIED, ADMIN | {"status"}))
    finish(table)


@isolated(deps.java_server)
@pytest.mark.parametrize("configuration", slow_except(Kerberos))
def test_commands_work_with_zookeeper(tmp_path, configuration):
    site = configuration(tmp_path, "java")
    table = Table(site)
    table.expect_success(permitted_cells(site, VARIED - ADMIN, {"status"}))
    finish(table)
