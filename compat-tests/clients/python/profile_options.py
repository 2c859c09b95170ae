"""Turns the runner's variables into options of KazooClient.

Importing this module patches the standard library for gevent or eventlet, as their applications do. It must be imported first.
"""
import os
import pathlib

HANDLER = os.environ["KAZOO_HANDLER"]
if HANDLER == "gevent":
    import gevent.monkey

    gevent.monkey.patch_all()
    import gevent.ssl
    from kazoo.handlers.gevent import SequentialGeventHandler as Handler

    # gevent's `send` returns 0 when a TLS socket is full, and kazoo 2.11 then drops its connection to any server.
    # `write` raises the error that kazoo expects, as the standard library's `send` does.
    gevent.ssl.SSLSocket.send = gevent.ssl.SSLSocket.write
elif HANDLER == "eventlet":
    import eventlet

    eventlet.monkey_patch()
    from kazoo.handlers.eventlet import SequentialEventletHandler as Handler
else:
    from kazoo.handlers.threading import SequentialThreadingHandler as Handler


def client_options():
    variables = os.environ
    options = {"handler": Handler()}
    if "PROFILE_CA" in variables:
        options |= {"use_ssl": True, "ca": variables["PROFILE_CA"]}
        options |= {"certfile": variables.get("PROFILE_CERTIFICATE"), "keyfile": variables.get("PROFILE_KEY")}
    if "PROFILE_SASL" in variables:
        options["sasl_options"] = {"mechanism": variables["PROFILE_SASL"]}
    if "PROFILE_USER" in variables:
        password = pathlib.Path(variables["PROFILE_PASSWORD_FILE"]).read_text()
        options["sasl_options"] |= {"username": variables["PROFILE_USER"], "password": password}
    return options
