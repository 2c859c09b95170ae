"""`paddock switch` in the layouts of Debian, Ambari, Bigtop, Apache's tarball and Kafka, each on a host of its own; as root.

With --long it also installs Paddock's real packages.
"""
import pathlib

import pytest
from testkit import deps, wait_for

from . import layouts
from .host import Host, inside

VERSION = "3.8.7"
STANDALONE = "dataDir=/var/lib/zookeeper\nclientPort=2181\nadmin.enableServer=false\n"
SERVES = "paddock status --server localhost:2181"
JAAS = 'Server { org.apache.zookeeper.server.auth.DigestLoginModule required user_pear="ripe"; };\n'
LOGIN = "-Djava.security.auth.login.config=/etc/jaas.conf -Dzookeeper.sessionRequireClientSASLAuth=true"
SASL = "authProvider.1=org.apache.zookeeper.server.auth.SASLAuthenticationProvider\n"
DEBIANS_FILES = ("/usr/share/zookeeper/bin", "/etc/init.d", "/etc/zookeeper", "/etc/default", "/etc/systemd/system")
# Stands before the real program, and kills the command that calls it right after a change.
KILLING_DIVERT = """#!/bin/sh
/usr/bin/dpkg-divert "$@" || exit
case $* in *--add* | *--remove*) kill -9 $PPID ;; esac
"""


def zookeeperd(folder):
    """A host with Debian's two packages. Its JVM gets the jars from Maven, which spares their dependencies."""
    host = Host(folder)
    host.write("/usr/sbin/policy-rc.d", "#!/bin/sh\nexit 101\n", 755)
    host.run(f"dpkg --no-triggers --force-depends -i {inside(layouts.debian_packages())}/*.deb")
    host.write("/usr/share/java/zookeeper.jar", "")
    host.write("/etc/zookeeper/conf/zoo.cfg", STANDALONE)
    host.write("/etc/zookeeper/conf/myid", "1\n")
    jvm = f"JAVA={layouts.JAVA}\nCLASSPATH='/etc:{inside(deps.java_server(VERSION))}/*'\nJAVA_OPTS=\"$JAVA_OPTS {layouts.JVM_FLAGS}\"\n"
    host.run("cat >>/etc/default/zookeeper", jvm)
    return host


def demands_login(host):
    host.wait_for(SERVES)
    return host.attempt("paddock cli ls /")[0] != 0


def test_debian_moves_and_goes_back(tmp_path):
    host = zookeeperd(tmp_path)
    layouts.paddock(host)
    before = host.files(*DEBIANS_FILES)
    host.run("service zookeeper start")
    host.wait_for(SERVES)
    host.run("paddock cli create -p /storm/a/b; paddock cli create /stays")
    assert "write /etc/init.d/zookeeper" in host.run("paddock switch --dry-run")
    host.refuses("paddock switch", "add --yes")
    host.refuses("runuser -u zookeeper -- paddock switch --yes", "as root")
    assert host.files(*DEBIANS_FILES) == before and host.server() == "java"

    host.run("paddock switch --yes; service zookeeper restart; service zookeeper start; service zookeeper status")
    assert host.server() == "paddock" and "Nothing to change" in host.run("paddock switch --yes")
    host.wait_for("/usr/share/zookeeper/bin/zkServer.sh status")
    host.run("/usr/share/zookeeper/bin/zkCli.sh rmr /storm; grep -q Paddock /var/log/zookeeper/zookeeper.log")
    assert host.run("paddock cli ls /") == "[stays, zookeeper]\n"
    host.refuses("paddock switch --to java --yes", "stop the server first")

    host.run("service zookeeper stop; paddock switch --to java --yes")
    assert host.server() == "" and host.attempt("service zookeeper status")[0] == 3
    assert host.files(*DEBIANS_FILES) == before and host.run("dpkg-divert --list '*zookeeper*'") == ""
    host.run("service zookeeper start")
    host.wait_for(SERVES)
    assert host.server() == "java" and host.run("paddock cli ls /") == "[stays, zookeeper]\n"


def test_debians_files_are_read(tmp_path):
    host = zookeeperd(tmp_path)
    layouts.paddock(host)
    host.write("/etc/jaas.conf", JAAS)
    host.run("cat >>/etc/zookeeper/conf/zoo.cfg", SASL)
    host.run("cat >>/etc/zookeeper/conf/environment", f'JAVA_OPTS="{LOGIN}"\n')
    host.run("cat >>/etc/default/zookeeper", 'JAVA_OPTS="$JAVA_OPTS -Dzookeeper.snapCount=77"\n')
    assert host.run("paddock config /etc/zookeeper/conf/zoo.cfg snapCount") == "77\n"
    host.run("paddock switch --yes; service zookeeper start")
    assert demands_login(host)
    # A copy of the folder is another server, and any other file of that name is not run.
    host.run("cp -rL /etc/zookeeper/conf copy; mkdir other; cp copy/zoo.cfg other; echo 'exit 1' >other/environment")
    assert 'server "copy/zoo.cfg"' in host.run("/usr/share/paddock/bin/zkServer.sh --config copy print-cmd")
    assert host.attempt("paddock config copy/zoo.cfg snapCount")[0] == 1
    host.run("paddock config other/zoo.cfg dataDir; /usr/share/paddock/bin/zkServer.sh --config other print-cmd")


def test_debians_update_leaves_paddock(tmp_path):
    host = zookeeperd(tmp_path)
    layouts.paddock(host)
    host.write("/lib/systemd/system/zookeeper.service", "[Service]\nExecStart=/usr/bin/java\n")
    host.write("/opt/killer/dpkg-divert", KILLING_DIVERT, 755)
    assert host.attempt("PATH=/opt/killer:$PATH paddock switch --yes; exit")[0] == 137
    host.run(f"""paddock switch --yes
        grep -q start-foreground /etc/systemd/system/zookeeper.service.d/paddock.conf
        dpkg-deb -R {inside(layouts.debian_packages())}/zookeeper_*.deb newer
        echo '# newer' >>newer/usr/share/zookeeper/bin/zkServer.sh
        dpkg-deb -Znone -b newer newer.deb
        dpkg --no-triggers --force-depends -i newer.deb {inside(layouts.debian_packages())}/zookeeperd_*.deb
        service zookeeper start""")
    assert host.server() == "paddock" and "Nothing to change" in host.run("paddock switch --dry-run")
    assert host.attempt("service zookeeper stop; PATH=/opt/killer:$PATH paddock switch --to java --yes; exit")[0] == 137
    host.run("paddock switch --to java --yes; diff -r --no-dereference newer/usr/share/zookeeper/bin /usr/share/zookeeper/bin")
    host.run("test ! -e /etc/systemd/system/zookeeper.service.d; test -z \"$(dpkg-divert --list '*zookeeper*')\"")


def test_a_purged_service_stays_removed(tmp_path):
    host = zookeeperd(tmp_path)
    layouts.paddock(host)
    host.write("/opt/prerm", (pathlib.Path(__file__).resolve().parents[2] / "packaging/debian/prerm").read_text(), 755)
    host.run("paddock switch --yes; dpkg --no-triggers --purge zookeeperd")
    assert "paddock switch /usr/share/zookeeper --to java" in host.run("/opt/prerm remove 2>&1")
    assert host.run("/opt/prerm upgrade 2>&1") == ""
    for target in ("paddock", "java"):
        host.run(f"paddock switch --to {target} --yes")
        assert "zookeeper" not in host.run("ls -A /etc/init.d")
    assert host.run("/opt/prerm remove 2>&1") == ""


def test_ambari_finds_the_server_also_after_an_update(tmp_path):
    host = Host(tmp_path)
    home = "/usr/bigtop/current/zookeeper-server"
    layouts.apache(host, "/usr/bigtop/3.2.0/usr/lib/zookeeper", VERSION)
    layouts.paddock(host)
    host.run(f"""{layouts.USER}
        install -d -o zookeeper /var/lib/zookeeper /var/log/zookeeper /run/zookeeper /etc/zookeeper/conf
        mkdir /usr/bigtop/current; ln -s /usr/bigtop/3.2.0/usr/lib/zookeeper {home}; ln -s /etc/zookeeper/conf {home}/conf""")
    host.write("/etc/jaas.conf", JAAS)
    host.write("/etc/zookeeper/conf/zoo.cfg", STANDALONE + SASL)
    host.write("/etc/zookeeper/conf/log4j.properties", "log4j.rootLogger=INFO, CONSOLE, ROLLINGFILE\n")
    variables = f'export ZOO_LOG_DIR=/var/log/zookeeper ZOOPIDFILE=/run/zookeeper/zookeeper_server.pid SERVER_JVMFLAGS="{LOGIN}"\n'
    host.write("/etc/zookeeper/conf/zookeeper-env.sh", variables)
    host.run("paddock switch --yes")
    script = f"runuser -u zookeeper -- env ZOOCFGDIR=/etc/zookeeper/conf ZOOCFG=zoo.cfg {home}/bin/zkServer.sh"
    for starts in (1, 2):
        host.run(f"{script} start-foreground >/dev/null 2>&1 &")
        assert demands_login(host) and host.server() == "paddock"
        pid = host.run("pgrep -u zookeeper -f QuorumPeerMain").strip()
        assert "/etc/zookeeper/conf/zoo.cfg" in host.run(f"cat /proc/{pid}/cmdline").split("\0")
        assert host.run("grep -c 'Paddock.*pid' /var/log/zookeeper/zookeeper.log") == f"{starts}\n"
        host.run(f"kill {pid}; tail --pid={pid} -s 0.1 -f /dev/null")
        layouts.zookeepers_scripts(host, home)
    host.run(f"{script} --config /etc/zookeeper/conf start; {script} stop; paddock switch --to java --yes")
    assert host.run(f"ls -A {home}/bin").split() == ["zkCleanup.sh", "zkCli.sh", "zkEnv.sh", "zkServer.sh"]
    host.run("test ! -e /etc/zookeeper/conf/java.env")


def test_tarballs_of_apache_and_kafka_are_switched(tmp_path):
    """Paddock is a tarball too, and Kafka's folder has a name that means much to a shell."""
    host = Host(tmp_path)
    layouts.paddock(host, "/opt/paddock/bin/paddock", "/opt/paddock/bin")
    host.variables["PATH"] += ":/opt/paddock/bin"
    host.refuses("paddock switch", "specify its directory")
    layouts.apache(host, "/opt/zookeeper", VERSION)
    host.write("/opt/zookeeper/conf/zoo.cfg", STANDALONE)
    host.run("chmod 700 /opt/paddock")
    host.refuses("paddock switch --yes", "/opt/paddock is not accessible to other users")
    host.run("chmod 755 /opt/paddock; paddock switch --yes; /opt/zookeeper/bin/zkServer.sh start")
    host.wait_for("/opt/zookeeper/bin/zkServer.sh status")
    assert host.server() == "paddock"
    host.run("grep -q Paddock /opt/zookeeper/logs/*.out; /opt/zookeeper/bin/zkServer.sh stop")

    host.variables["KAFKA"] = kafka = "/opt/it's $(kafka)"
    host.write(f"{kafka}/bin/zookeeper-server-start.sh", '#!/bin/bash\nexec "$(dirname "$0")/kafka-run-class.sh" "$@"\n', 755)
    host.write(f"{kafka}/config/zookeeper.properties", STANDALONE + SASL)
    host.write("/etc/jaas.conf", JAAS)
    host.run('ln -s "$KAFKA" /opt/kafka')
    host.refuses("paddock switch --yes", "specify one of these directories")
    host.run('paddock switch "$KAFKA" --yes')
    for variable, flags in (("KAFKA_OPTS", ""), ("KAFKA_OPTS", LOGIN), ("EXTRA_ARGS", f"-name zookeeper -loggc {LOGIN}")):
        host.run(f'cd "$KAFKA"; {variable}="{flags}" bin/zookeeper-server-start.sh -daemon config/zookeeper.properties')
        assert demands_login(host) == bool(flags)
        # The search of Kafka's stop script. The brackets keep this shell out of it.
        pid = host.run("ps ax | grep '[j]ava' | grep -i '[Q]uorumPeerMain' | awk '{print $1}'").strip()
        host.run(f'kill {pid}; tail --pid={pid} -s 0.1 -f /dev/null; grep -q Paddock "$KAFKA/logs/zookeeper.out"')


@pytest.mark.long
def test_paddocks_package_lives_beside_zookeeperd(tmp_path):
    host = zookeeperd(tmp_path)
    install = f"dpkg --no-triggers -i {layouts.paddocks_package('deb')}/*.deb"
    host.run(f"{install}; paddock switch --yes; service zookeeper start")
    host.wait_for(SERVES)
    assert host.server() == "paddock" and "QuorumPeerMain" not in host.run(f"{pathlib.Path(layouts.JAVA).with_name('jps')}")
    host.run(f"{install}; service zookeeper restart")
    host.wait_for(SERVES)
    host.run("service zookeeper stop; paddock switch --to java --yes; dpkg --no-triggers --purge paddock; service zookeeper start")
    changed = host.attempt("dpkg --verify zookeeper zookeeperd")[1]
    assert "/etc/default/zookeeper" in changed and "/bin/" not in changed and "init.d" not in changed, changed
    wait_for(lambda: host.server() == "java", "the start of ZooKeeper")


@pytest.mark.long
def test_paddocks_rpm_takes_the_place_of_bigtops_server(tmp_path):
    host = Host(tmp_path)
    layouts.bigtop(host, VERSION, "", 1)
    host.run(f"cp -a {layouts.paddocks_package('rpm')}/root/{{etc,usr}} /; paddock switch --yes; service zookeeper-server start")
    host.wait_for(SERVES)
    assert host.server() == "paddock"
    host.run("service zookeeper-server status; test -d /var/lib/zookeeper/version-2 -a ! -e /var/lib/paddock/version-2")
