"""A mock of GitHub's release API, with the behavior that can break a release: pagination, renamed assets and failed uploads."""
import http.server
import itertools
import json
import re
import urllib.parse

# Far below GitHub's limit, so that every test reads several pages.
PAGE_SIZE = 2


class MockGitHub(http.server.HTTPServer):
    def __init__(self, repository: str, token: str) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.url = f"http://127.0.0.1:{self.server_port}"
        self.repository = repository
        self.token = token
        self.ids = itertools.count(1)
        self.tags: set[str] = set()
        self.releases: dict[str, dict] = {}
        self.contents: dict[str, bytes] = {}
        self.latest: str | None = None
        self.failing_asset: str | None = None
        self.writes = 0

    def create(self, **fields: object) -> dict:
        number = str(next(self.ids))
        url = f"{self.url}/repos/{self.repository}/releases/{number}"
        self.releases[number] = {"url": url, "assets_url": f"{url}/assets", "upload_url": f"{url}/upload{{?name,label}}", "assets": [],
                                 "draft": False, "prerelease": False, **fields}
        return self.releases[number]

    def release(self, tag: str) -> dict:
        [release] = [release for release in self.releases.values() if release["tag_name"] == tag]
        return release

    def upload(self, release: dict, name: str, content: bytes) -> tuple[int, object]:
        name = re.sub(r"[^\w.-]", ".", name)
        if any(asset["name"] == name for asset in release["assets"]):
            return 422, {"message": "already_exists"}
        fails = name == self.failing_asset
        asset = {"name": name, "url": f"{release['assets_url']}/{next(self.ids)}", "state": "starter" if fails else "uploaded"}
        release["assets"].append(asset)
        self.contents[asset["url"]] = b"" if fails else content
        return (502, {"message": "Bad Gateway"}) if fails else (201, asset)

    def answer(self, method: str, target: str, body: bytes) -> tuple[int, object]:
        path, _, query = target.partition("?")
        arguments = dict(urllib.parse.parse_qsl(query))
        end = int(arguments.get("page", 1)) * PAGE_SIZE
        self.writes += method != "GET"
        match method, path.removeprefix(f"/repos/{self.repository}").split("/")[1:]:
            case "GET", []:
                return 200, {"html_url": f"{self.url}/{self.repository}"}
            case "GET", ["git", "ref", "tags", tag] if tag in self.tags:
                return 200, {}
            case "GET", ["releases"]:
                return 200, list(reversed(self.releases.values()))[end - PAGE_SIZE:end]
            case "POST", ["releases"]:
                return 201, self.create(**json.loads(body))
            case "PATCH", ["releases", number]:
                release = self.releases[number]
                release.update(json.loads(body))
                if release.pop("make_latest", "true") == "true":
                    self.latest = release["tag_name"]
                return 200, release
            case "GET", ["releases", number, "assets"]:
                return 200, self.releases[number]["assets"][end - PAGE_SIZE:end]
            case "POST", ["releases", number, "upload"]:
                return self.upload(self.releases[number], arguments["name"], body)
            case "DELETE", ["releases", number, "assets", _]:
                release = self.releases[number]
                release["assets"] = [asset for asset in release["assets"] if asset["url"] != self.url + path]
                return 204, None
        return 404, {"message": "Not Found"}


class Handler(http.server.BaseHTTPRequestHandler):
    server: MockGitHub

    def respond(self) -> None:
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        is_authorized = self.headers["Authorization"] == f"Bearer {self.server.token}"
        status, answer = self.server.answer(self.command, self.path, body) if is_authorized else (401, {"message": "Bad credentials"})
        self.send_response(status)
        self.end_headers()
        if answer is not None:
            self.wfile.write(json.dumps(answer).encode())

    do_GET = do_POST = do_PATCH = do_DELETE = respond

    def log_message(self, *_arguments: object) -> None:
        pass
