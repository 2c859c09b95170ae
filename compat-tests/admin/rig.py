"""Servers with an AdminServer on loopback, and requests to them."""
import http.client
import itertools
import json
import pathlib
import re
import socket

import pytest
from testkit import HOST, Ensemble, Server, free_port, wait_for, zk

SECONDS = 60
# In the namespace of the fixture `own_network`, the address that stands for another host.
OUTER_ADDRESS = "192.0.2.1"
BY_IP = {"Authorization": "ip"}


def admin_settings():
    return {"admin.enableServer": "true", "admin.serverAddress": HOST, "admin.serverPort": free_port(), "preAllocSize": 64,
            "admin.rateLimiterIntervalInMS": 0}


class Rig:
    def __init__(self, folder, stack):
        self.folder, self.stack, self.numbers = folder, stack, itertools.count()
        # The settings that all servers of a test share.
        self.settings = {}

    def server(self, settings=None, kind="paddock", start=True):
        server = Server(kind, self.folder / f"{kind}-{next(self.numbers)}", {**admin_settings(), **self.settings, **(settings or {})})
        return server.start() if start else server

    def ensemble(self, kind="paddock", count=3, observer=None, settings=None):
        ensemble = Ensemble(kind, self.folder / f"ensemble-{next(self.numbers)}", count, {"initLimit": 60, "syncLimit": 60})
        for sid, server in ensemble.servers.items():
            server.settings.update({**admin_settings(), **self.settings, **(settings or {})})
            server.settings["peerType"] = "observer" if sid == observer else None
            if observer:
                server.settings[f"server.{observer}"] += ":observer"
        return ensemble.start()

    def client(self, server, **options):
        client = zk.Client(server.host, server.port, **options)
        self.stack.callback(client.abandon)
        return client

    def socket(self, server, sent=b""):
        link = self.stack.enter_context(socket.create_connection((HOST, port(server)), SECONDS))
        link.sendall(sent)
        return link


class Answer:
    def __init__(self, response):
        self.status, self.headers, self.body = response.status, response.headers, response.read()

    @property
    def json(self):
        return json.loads(self.body)

    def expect(self, status, text=""):
        assert self.status == status and text.encode() in self.body, f"{self.status} {self.body[:600]} instead of {status} {text}"
        return self


def port(server):
    return int(server.settings["admin.serverPort"])


def ask(server, path, headers=None, body=None, method=None, tls=None):
    """A path without a slash in front names a command."""
    address = (HOST, port(server))
    link = http.client.HTTPSConnection(*address, timeout=SECONDS, context=tls) if tls else http.client.HTTPConnection(*address, SECONDS)
    try:
        link.request(method or ("GET" if body is None else "POST"), path if path[0] == "/" else f"/commands/{path}", body, headers or {})
        return Answer(link.getresponse())
    finally:
        link.close()


def snapshot(server):
    return ask(server, "snapshot", BY_IP).expect(200).body


def watch(client, path):
    client.call(zk.GET_DATA, zk.buffer(path) + b"\1")


def peak_mib(server):
    return int(re.search(r"VmHWM:\s*(\d+)", pathlib.Path(f"/proc/{server.pid}/status").read_text())[1]) / 1024


def expect_expired(rig, server, client):
    def is_expired():
        # The server closes the connection until it has committed the end of the session.
        with pytest.raises((zk.Expired, zk.Closed)) as refusal:
            rig.client(server, session=client.session)
        return refusal.type is zk.Expired
    wait_for(is_expired, "the end of the session", SECONDS)
