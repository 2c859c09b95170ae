"""ZooKeeper and Paddock as they are installed on a host.

Only Debian's packages are in a registry. The other layouts get ZooKeeper's scripts from them, and imitations of what calls these.
"""
import functools
import os
import shutil
import subprocess

from testkit import debian, deps, stage

from .host import inside

JAVA = os.path.realpath(shutil.which("java") or "java")
JVM_FLAGS = " ".join(deps.SMALL_JVM)
USER = "id zookeeper >/dev/null 2>&1 || useradd --system --user-group --home-dir /var/lib/zookeeper zookeeper"
# Debian replaces ZooKeeper's file by its own settings. This one does what the original does, in the same order.
ZK_ENV = f"""if [ "$1" = --config ]; then ZOOCFGDIR=$2; shift 2; fi
: "${{ZOOCFGDIR:=$ZOOBINDIR/../conf}}"
[ ! -f "$ZOOCFGDIR/zookeeper-env.sh" ] || . "$ZOOCFGDIR/zookeeper-env.sh"
ZOOCFG=$ZOOCFGDIR/${{ZOOCFG:-zoo.cfg}}
[ ! -f "$ZOOCFGDIR/java.env" ] || . "$ZOOCFGDIR/java.env"
: "${{ZOO_LOG_DIR:=$ZOOBINDIR/../logs}}"
JAVA={JAVA}
CLASSPATH="$ZOOCFGDIR:$ZOOBINDIR/../lib/*"
export SERVER_JVMFLAGS="{JVM_FLAGS} $SERVER_JVMFLAGS"
"""
# As Bigtop's /usr/bin/zookeeper-server: the script is a child, and finds everything by variables.
BIGTOP_WRAPPER = """#!/bin/bash
export ZOOCFGDIR=/etc/zookeeper/conf ZOOPIDFILE=/var/run/zookeeper/zookeeper_server.pid ZOO_LOG_DIR=/var/log/zookeeper
export ZOO_LOG4J_PROP=INFO,ROLLINGFILE JVMFLAGS=-Dzookeeper.log.threshold=INFO ZOO_DATADIR_AUTOCREATE_DISABLE=true
/usr/lib/zookeeper/bin/zkServer.sh "$@"
"""
# As Bigtop's init script: a server is a process of the pid file whose line of `ps` names zookeeper.
BIGTOP_INIT = """#!/bin/bash
runs() { ps -fp "$(cat /var/run/zookeeper/zookeeper_server.pid)" | grep -q zookeeper; } 2>/dev/null
call() { runuser -s /bin/bash zookeeper -c "/usr/bin/zookeeper-server $1"; }
install -d -o zookeeper -g zookeeper /var/run/zookeeper
case $1 in
  start) call start ;;
  stop) ! runs || call stop ;;
  status) runs ;;
esac
"""


@functools.cache
def debian_scripts():
    return debian.unpacked("zookeeper-scripts", "zookeeper") / "usr/share/zookeeper/bin"


def debian_packages():
    # This renews the package lists, if that is needed.
    debian_scripts()
    return deps.fetched("debian-zookeeperd", lambda folder: debian.run(["apt-get", "download", "zookeeper", "zookeeperd"], folder))


def zookeepers_scripts(host, home):
    """Installs them, or renews them as a package manager does."""
    host.run(f"install -D -t {home}/bin {inside(debian_scripts())}/zk{{Server,Cli,Cleanup}}.sh")
    host.write(f"{home}/bin/zkEnv.sh", ZK_ENV, 755)


def apache(host, home, version):
    zookeepers_scripts(host, home)
    host.run(f"ln -s {inside(deps.java_server(version))} {home}/lib")


def bigtop(host, version, lines, myid):
    apache(host, "/usr/lib/zookeeper", version)
    host.write("/usr/bin/zookeeper-server", BIGTOP_WRAPPER, 755)
    host.write("/etc/init.d/zookeeper-server", BIGTOP_INIT, 755)
    settings = "maxClientCnxns=50\ntickTime=2000\ninitLimit=10\nsyncLimit=5\ndataDir=/var/lib/zookeeper\nclientPort=2181\n"
    host.write("/etc/zookeeper/conf.dist/zoo.cfg", settings + lines)
    host.run(f"""{USER}
        ln -s /etc/zookeeper/conf.dist /etc/zookeeper/conf
        ln -s /etc/zookeeper/conf /usr/lib/zookeeper/conf
        install -d -o zookeeper -g zookeeper /var/log/zookeeper /var/lib/zookeeper /var/lib/zookeeper/version-2
        echo {myid} >/var/lib/zookeeper/myid""")


def paddock(host, program="/usr/bin/paddock", scripts="/usr/share/paddock/bin"):
    """Program and scripts, by default where the Debian package and the RPM have them."""
    host.run(f"install -D -t {scripts} /run/checkout/bin/*.sh; install -D /dev/null {program}; mount --bind /run/paddock {program}")


@functools.cache
def paddocks_package(kind):
    """Where a host sees the folder with a package of the program under test. An RPM is installed into the folder `root` in it."""
    folder = stage.WORK / "managers" / kind
    shutil.rmtree(folder, ignore_errors=True)
    command = [stage.ROOT / "packaging/build", stage.plain_binary(), folder, kind]
    subprocess.run(command, check=True, stdout=subprocess.DEVNULL)
    if kind == "rpm":
        rpm = [stage.ROOT / "tools/with-rpm", "rpm", "--root", folder / "root", "--dbpath", "/db", "-i", "--nodeps", "--noscripts"]
        subprocess.run([*rpm, *folder.glob("*.rpm")], check=True, capture_output=True)
    return f"/run/checkout/{folder.relative_to(stage.ROOT)}"
