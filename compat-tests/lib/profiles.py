"""The profiles: named combinations of the features that users combine. TEST_PROFILE selects one, and `testkit.testbed` sets it up.

Every pair of options occurs in at least one profile, which the stage `self-test` checks.
"""
import os
from typing import NamedTuple

OPTIONS = {
    "transport": ("plaintext", "tls", "mutual-tls", "unified"),
    "authentication": ("none", "digest-md5", "kerberos"),
    "server": ("standalone", "follower", "observer"),
    "store": ("memory", "disk"),
    "limits": ("default", "tight"),
    "link": ("loopback", "ethernet"),
}


class Profile(NamedTuple):
    """One option of each dimension. `server` is the server to which clients connect; an observer follows an observer master."""

    transport: str
    authentication: str
    server: str
    store: str
    limits: str
    link: str


PROFILES = {name: Profile(*options) for name, *options in map(str.split, """\
plain             plaintext   none        standalone  memory  default  loopback
disk              plaintext   none        standalone  disk    default  loopback
plain-digest      plaintext   digest-md5  observer    disk    tight    loopback
plain-kerberos    plaintext   kerberos    follower    memory  tight    ethernet
tls               tls         none        observer    memory  default  loopback
tls-digest        tls         digest-md5  follower    disk    default  ethernet
tls-kerberos      tls         kerberos    standalone  disk    tight    loopback
mtls              mutual-tls  none        follower    disk    tight    loopback
mtls-digest       mutual-tls  digest-md5  standalone  memory  tight    ethernet
mtls-kerberos     mutual-tls  kerberos    observer    memory  default  ethernet
unified           unified     none        observer    disk    tight    ethernet
unified-digest    unified     digest-md5  standalone  memory  default  loopback
unified-kerberos  unified     kerberos    follower    memory  default  loopback""".splitlines())}
DEFAULT = "plain"

# ZooKeeper ignores the keys that start with `paddock.`. Without a cache, nearly every request reads the disk store.
STORES = {"memory": {}, "disk": {"paddock.store": "disk", "paddock.storeCache": "0"}}
LIMITS = {
    "default": {},
    "tight": {
        "localSessionsEnabled": "true",
        "localSessionsUpgradingEnabled": "true",
        "paddock.tenant.clients.match": "ip:127.0.0.0/8",
        # Only the steps with large values or long pipelines exceed this rate.
        "paddock.tenant.clients.rate": "30000",
        "paddock.memory": "192MiB",
    },
}

NAME = os.environ.get("TEST_PROFILE") or ("disk" if os.environ.get("TEST_STORE") == "disk" else DEFAULT)
if NAME not in PROFILES:
    raise SystemExit(f"TEST_PROFILE={NAME} is not a profile. Choose one of: {', '.join(PROFILES)}")
CURRENT = PROFILES[NAME]
