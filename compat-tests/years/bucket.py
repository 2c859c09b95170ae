"""A mock of an S3 bucket that checks access keys, counts listing requests, and can have an outage."""
import collections
import http.server
import re
import threading
import urllib.parse

from testkit import HOST

# S3 may return fewer keys than requested. With short pages, the number of requests shows how much of a small archive is listed.
PAGE = 10
NAME = "bucket"


class Bucket(http.server.ThreadingHTTPServer):
    """`listings` counts the listing requests by user and top-level directory. An access key is the user's name, followed by a number."""

    def __init__(self):
        super().__init__((HOST, 0), Request)
        self.lock = threading.Lock()
        self.objects = {}
        self.access_keys = set()
        self.listings = collections.Counter()
        self.is_down = False

    def __enter__(self):
        threading.Thread(target=self.serve_forever, daemon=True).start()
        return self

    def __exit__(self, *_):
        self.shutdown()
        self.server_close()

    def variables(self):
        return {"AWS_ENDPOINT_URL": f"http://{HOST}:{self.server_port}", "AWS_REGION": "us-east-1", "AWS_EC2_METADATA_DISABLED": "true"}

    def keys(self, prefix):
        with self.lock:
            return sorted(key for key in self.objects if key.startswith(prefix))


def error(status, code):
    return status, f"<Error><Code>{code}</Code></Error>".encode()


class Request(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def log_message(self, *_):
        pass

    def handle(self):
        try:
            super().handle()
        except ConnectionError:
            # A request times out if the client's clock advances meanwhile.
            self.close_connection = True

    def respond(self):
        length = int(self.headers.get("Content-Length", 0))
        content = self.rfile.read(length)
        if len(content) < length:
            raise ConnectionResetError
        with self.server.lock:
            status, body = self.execute(content)
        self.send_response(status)
        for name, value in {"Content-Length": len(body), "ETag": '"1"', "Last-Modified": "Thu, 01 Jan 2026 00:00:00 GMT"}.items():
            self.send_header(name, value)
        self.end_headers()
        if self.command != "HEAD":
            self.wfile.write(body)

    do_GET = do_HEAD = do_PUT = do_DELETE = respond

    def execute(self, content):
        bucket = self.server
        url = urllib.parse.urlsplit(self.path)
        key = urllib.parse.unquote(url.path).removeprefix(f"/{NAME}").lstrip("/")
        access_key = re.search(r"Credential=(\w+)/", self.headers["Authorization"])[1]
        if bucket.is_down:
            return error(503, "ServiceUnavailable")
        if access_key not in bucket.access_keys:
            return error(403, "InvalidAccessKeyId")
        if self.command == "PUT":
            if self.headers["If-None-Match"] and key in bucket.objects:
                return error(412, "PreconditionFailed")
            bucket.objects[key] = content
            return 200, b""
        if self.command == "DELETE":
            bucket.objects.pop(key, None)
            return 204, b""
        if key:
            return (200, bucket.objects[key]) if key in bucket.objects else error(404, "NoSuchKey")
        query = dict(urllib.parse.parse_qsl(url.query))
        bucket.listings[access_key.rstrip("0123456789"), query["prefix"].partition("/")[0]] += 1
        return 200, self.listing(query).encode()

    def listing(self, query):
        prefix = query["prefix"]
        delimiter = query.get("delimiter")
        entries = {}
        for key, content in self.server.objects.items():
            if not key.startswith(prefix) or key <= query.get("start-after", ""):
                continue
            if delimiter and (end := key.find(delimiter, len(prefix))) >= 0:
                common = key[:end + len(delimiter)]
                entries[common] = f"<CommonPrefixes><Prefix>{common}</Prefix></CommonPrefixes>"
            else:
                details = f"<Size>{len(content)}</Size><LastModified>2026-01-01T00:00:00Z</LastModified>"
                entries[key] = f"<Contents><Key>{key}</Key>{details}</Contents>"
        names = sorted(name for name in entries if name > query.get("continuation-token", ""))
        page = names[:min(PAGE, int(query.get("max-keys", PAGE)))]
        more = f"<IsTruncated>true</IsTruncated><NextContinuationToken>{page[-1]}</NextContinuationToken>" if page != names else ""
        # Clients expect elements of one kind to be adjacent.
        elements = sorted(entries[name] for name in page)
        return f"<ListBucketResult>{''.join(elements)}{more}</ListBucketResult>"
