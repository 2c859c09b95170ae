"""One login with kazoo: attempt.py ADDRESS [USER PASSWORD_FILE]. Prints the id that its znodes get, or "refused"."""
import pathlib
import sys

from kazoo.client import KazooClient
from kazoo.exceptions import KazooException
from kazoo.security import CREATOR_ALL_ACL

options = {"mechanism": "GSSAPI"}
if sys.argv[2:]:
    options = {"mechanism": "DIGEST-MD5", "username": sys.argv[2], "password": pathlib.Path(sys.argv[3]).read_text()}
client = KazooClient(sys.argv[1], timeout=120, sasl_options=options)
try:
    client.start(120)
    (entry,), _ = client.get_acls(client.create("/kazoo", acl=CREATOR_ALL_ACL, sequence=True))
    print(f"{entry.id.scheme}: {entry.id.id}")
except KazooException:
    print("refused")
