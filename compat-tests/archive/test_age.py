"""The cost of restoring and of starting an archiver must not grow with the number of old objects."""
import bisect
import http.server
import subprocess
import sys
import threading
import urllib.parse

import pytest
from testkit import HOST, stage, wait_for

from .harness import QUICKLY, SECONDS, Archiver, ensemble, now_ms

PAGE = 1000
SEGMENTS_PER_DAY = 8640
LINE = "zk/line-000001"
# A child's peak memory includes that of the process that started it, so a small process starts the command.
PRINT_PEAK = """import resource, subprocess, sys
subprocess.run(sys.argv[1:], check=True)
print(resource.getrusage(resource.RUSAGE_CHILDREN).ru_maxrss)"""


class Bucket(http.server.ThreadingHTTPServer):
    """A mock of S3 that counts requests. `keys` is sorted, and includes old objects that have no content."""

    def __init__(self):
        super().__init__((HOST, 0), Request)
        self.lock = threading.Lock()
        self.objects = {}
        self.keys = []
        self.requests = 0
        self.listings = 0

    def age(self, days):
        """Adds a base snapshot and the log for each day. The zxids are in epoch 0, before those of any ensemble."""
        keys = {f"{LINE}/log.{zxid:016x}.gz" for zxid in range(days * SEGMENTS_PER_DAY)}
        for day in range(days):
            snapshot = f"{day * SEGMENTS_PER_DAY:016x}.{day}"
            keys |= {f"{LINE}/base.{snapshot}.{day}.json", f"{LINE}/snapshot.{snapshot}.000000.gz"}
        self.keys = sorted(keys.union(self.keys))

    def listing(self, query):
        self.listings += 1
        prefix = query.get("prefix", "")
        index = bisect.bisect(self.keys, max(prefix, query.get("continuation-token", query.get("start-after", ""))))
        end = bisect.bisect(self.keys, prefix + "~")
        entries = []
        while index < end and len(entries) < PAGE:
            last = key = self.keys[index]
            if "delimiter" in query and (slash := key.find("/", len(prefix))) >= 0:
                entries.append(f"<CommonPrefixes><Prefix>{key[:slash + 1]}</Prefix></CommonPrefixes>")
                last = key[:slash + 1] + "~"
            else:
                entries.append(f"<Contents><Key>{key}</Key><Size>200</Size><LastModified>2026-01-01T00:00:00Z</LastModified></Contents>")
            index = bisect.bisect(self.keys, last)
        more = f"<NextContinuationToken>{last}</NextContinuationToken>" if index < end else ""
        return f"<ListBucketResult>{''.join(entries)}{more}</ListBucketResult>".encode()


class Request(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def log_message(self, *_):
        pass

    def respond(self):
        content = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        with self.server.lock:
            status, body = self.execute(content)
        self.send_response(status)
        for name, value in {"Content-Length": len(body), "ETag": '"1"', "Last-Modified": "Thu, 01 Jan 2026 00:00:00 GMT"}.items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(body)

    do_GET = do_PUT = respond

    def execute(self, content):
        bucket = self.server
        bucket.requests += 1
        url = urllib.parse.urlsplit(self.path)
        key = urllib.parse.unquote(url.path).removeprefix("/bucket").lstrip("/")
        if self.command == "PUT":
            if key not in bucket.objects:
                bisect.insort(bucket.keys, key)
            elif self.headers["If-None-Match"]:
                return 412, b""
            bucket.objects[key] = content
            return 200, b""
        if not key:
            return 200, bucket.listing(dict(urllib.parse.parse_qsl(url.query)))
        return (200, bucket.objects[key]) if key in bucket.objects else (404, b"<Error><Code>NoSuchKey</Code></Error>")


@pytest.fixture
def bucket():
    with Bucket() as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield server
        server.shutdown()


def restore_cost(archiver, bucket, data_dir):
    """The requests and the peak memory of a restore of the latest state."""
    bucket.requests = 0
    command = [stage.paddock_binary(), "restore", archiver.target, "--data-dir", data_dir]
    done = subprocess.run([sys.executable, "-S", "-c", PRINT_PEAK, *command], env=archiver.variables, capture_output=True, text=True)
    assert done.returncode == 0, done.stderr
    assert "/latest" in archiver.run("snapshot", "print", *data_dir.glob("version-2/snapshot.*"))
    return bucket.requests, int(done.stdout.split()[-1])


def start_listings(archiver, bucket):
    """The listing requests of an archiver that resumes the timeline and applies its retention."""
    bucket.listings = 0
    archiver.start()
    wait_for(lambda: archiver.metric("ready") == 1, "a ready archiver", SECONDS)
    counts = [-1]
    wait_for(lambda: counts.append(bucket.listings) or counts[-1] == counts[-2], "the end of the listings", SECONDS, 1)
    archiver.stop()
    return bucket.listings


@pytest.mark.slow
def test_ten_times_the_objects_cost_at_most_twice_as_much(tmp_path, bucket):
    members = ensemble(tmp_path / "members")
    variables = {
        "AWS_ENDPOINT_URL": f"http://{HOST}:{bucket.server_port}", "AWS_REGION": "us-east-1", "AWS_EC2_METADATA_DISABLED": "true",
        "AWS_ACCESS_KEY_ID": "example", "AWS_SECRET_ACCESS_KEY": "example",
    }
    archiver = Archiver(tmp_path, members.servers.values(), "s3://bucket/zk", *QUICKLY, "--keep", "forever", variables=variables)
    with members.client(1) as client:
        archiver.start().wait_for_log("stored a base")
        client.create("/latest")
    archiver.wait_restorable(now_ms())
    archiver.stop()
    costs = []
    for days in (4, 40):
        bucket.age(days)
        costs.append((*restore_cost(archiver, bucket, tmp_path / f"restored-{days}"), start_listings(archiver, bucket)))
    print(f"       requests and KiB of a restore, and listings of a start: {costs[0]}, and {costs[1]} with ten times the objects")
    assert all(old <= 2 * young for young, old in zip(*costs, strict=True)), costs
