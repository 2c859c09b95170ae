"""A mock of an S3 bucket, whose requests can be counted or made to fail, and the HTTP server on which it runs."""
import http.server
import threading
import urllib.parse
from collections.abc import Callable

from testkit import servers

Answer = tuple[int, dict[str, str], bytes]
Route = Callable[[str, str, dict[str, str], bytes], Answer]


def gateway(route: Route) -> str:
    """Serves HTTP with a function, and returns its host and port."""

    class Handler(http.server.BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"
        disable_nagle_algorithm = True

        def answer(self) -> None:
            body = self.rfile.read(int(self.headers.get("content-length", 0)))
            status, headers, content = route(self.command, self.path, dict(self.headers), body)
            self.send_response_only(status)
            for name, value in headers.items():
                if name.lower() not in {"content-length", "transfer-encoding", "connection"}:
                    self.send_header(name, value)
            self.send_header("Content-Length", str(len(content)))
            self.end_headers()
            self.wfile.write(content)

        do_GET = do_PUT = do_DELETE = answer

    server = http.server.ThreadingHTTPServer((servers.HOST, servers.free_port()), Handler)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    return f"{servers.HOST}:{server.server_port}"


def error(status: int, code: str) -> Answer:
    return status, {}, f"<Error><Code>{code}</Code></Error>".encode()


class Bucket:
    """`intercept(method, name)` may return an answer in place of the store's."""

    def __init__(self):
        self.objects, self.intercept = {}, lambda *_: None
        self.variables = {"AWS_ENDPOINT_URL": f"http://{gateway(self.route)}", "AWS_ACCESS_KEY_ID": "test", "AWS_SECRET_ACCESS_KEY": "test"}

    def route(self, method, path, headers, body):
        url = urllib.parse.urlsplit(path)
        name = urllib.parse.unquote(url.path).removeprefix("/bucket").lstrip("/")
        if answer := self.intercept(method, name):
            return answer
        if not name:
            return self.listing(dict(urllib.parse.parse_qsl(url.query)))
        if method == "PUT":
            if name in self.objects and "if-none-match" in map(str.lower, headers):
                return error(412, "PreconditionFailed")
            self.objects[name] = body
        elif method == "DELETE":
            self.objects.pop(name, None)
        elif name not in self.objects:
            return error(404, "NoSuchKey")
        return 200, {"ETag": '"1"', "Last-Modified": "Thu, 01 Jan 2026 00:00:00 GMT"}, self.objects[name] if method == "GET" else b""

    def listing(self, query):
        prefix = query.get("prefix", "")
        sizes = {name: len(content) for name, content in sorted(self.objects.copy().items()) if name.startswith(prefix)}
        deep = {name for name in sizes if "delimiter" in query and "/" in name[len(prefix):]}
        dirs = sorted({name[:name.index("/", len(prefix)) + 1] for name in deep})
        row = "<Contents><Key>{}</Key><Size>{}</Size><LastModified>2026-01-01T00:00:00Z</LastModified></Contents>"
        rows = [row.format(name, size) for name, size in sizes.items() if name not in deep]
        rows += [f"<CommonPrefixes><Prefix>{name}</Prefix></CommonPrefixes>" for name in dirs]
        return 200, {}, f"<ListBucketResult>{''.join(rows)}</ListBucketResult>".encode()

    def names(self, backup):
        return [name for name in self.objects if name.startswith(backup.removeprefix("s3://bucket/") + "/")]
