"""Probes, ports, methods, and the commands of docs/reference/admin-server.md."""
import contextlib
import os
import re
import signal
import socket
import subprocess

from testkit import HOST, code_blocks, same, stage, wait_for

from .rig import BY_IP, SECONDS, ask, port


def probes(server):
    return [ask(server, path).status for path in ("/health/live", "/health/ready", "/leader")]


def test_probes_follow_role_and_quorum(rig):
    ensemble = rig.ensemble(observer=3, settings={"readonlymode.enabled": "true", "syncLimit": 600})
    leader = ensemble.servers[ensemble.leader(SECONDS)]
    follower, observer = (ensemble.servers[sid] for sid in ensemble.followers())
    wait_for(lambda: [probes(one) for one in (leader, follower, observer)] == [[200] * 3, *[[200, 200, 503]] * 2], "the roles", SECONDS)
    follower.process.send_signal(signal.SIGSTOP)
    wait_for(lambda: b"no quorum has confirmed" in ask(leader, "/leader").body, "the doubt", SECONDS)
    assert (probes(leader), ask(leader, "leader").json["is_leader"]) == ([200, 200, 503], True)
    follower.process.send_signal(signal.SIGCONT)
    wait_for(lambda: probes(leader) == [200] * 3, "the confirmation", SECONDS)
    follower.kill()
    wait_for(lambda: ask(leader, "isro").json.get("read_only"), "read-only mode", SECONDS)
    assert (probes(leader), ask(leader, "/health/ready?readonly").status) == ([200, 503, 503], 200)
    ask(leader, "snapshot", BY_IP).expect(503)


def test_a_member_without_a_leader_is_live_but_not_ready(rig):
    ensemble = rig.ensemble(count=2)
    ensemble.servers[2].kill()
    server = ensemble.servers[1]
    wait_for(lambda: ask(server, "zabstate").json["zabstate"] == "election", "the election", SECONDS)
    assert probes(server) == [200, 503, 503]
    ask(server, "ruok").expect(200, "not currently serving")
    ask(server, "snapshot", BY_IP).expect(503, "not currently serving")
    for name in ("monitor", "envi", "sysp", "gtmk"):
        assert ask(server, name).json["error"] is None


def test_a_taken_port_ends_the_start_unless_it_is_the_default(rig):
    first = rig.server({"admin.serverAddress": None})
    wait_for(lambda: re.search(rf"loopback only.*127.0.0.1:{port(first)}", first.log_text()), "the log line")
    second = rig.server({"admin.serverPort": port(first)}, start=False)
    second.launch()
    same((second.wait_end(SECONDS), "admin.serverPort" in second.log_text()), (4, True))
    # An address of its own, so that other stages keep the default port.
    with contextlib.suppress(OSError):
        rig.stack.enter_context(socket.create_server(("127.0.80.80", 8080)))
    third = rig.server({"admin.serverPort": None, "admin.serverAddress": "127.0.80.80"})
    wait_for(lambda: "running without the AdminServer" in third.log_text(), "the warning")


def test_methods_are_checked_and_the_command_url_is_configurable(rig):
    server = rig.server({"admin.commandURL": '/zk"<b>/'})
    base = "/zk%22%3Cb%3E"
    ask(server, base).expect(200, f'<a href="{base}/ruok">')
    ask(server, "ruok").expect(404)
    assert ask(server, f"{base}/restore", BY_IP).expect(405).headers["Allow"] == "POST"
    ask(server, f"{base}/ruok", body=b"").expect(405)
    ask(server, f"{base}/srst", method="HEAD").expect(405)
    assert ask(server, f"{base}/ruok", method="HEAD").expect(200).body == b""
    ask(server, "/health/ready", method="OPTIONS").expect(200)


def test_the_commands_of_the_manual_work(rig):
    stage.need("curl")
    server = rig.server()
    blocks = code_blocks((stage.ROOT / "docs/reference/admin-server.md").read_text())
    script = "".join(blocks).replace("localhost:8080", f"{HOST}:{port(server)}")
    environment = {"PATH": f"{stage.paddock_binary().parent}:{os.environ['PATH']}"}
    done = subprocess.run(["sh", "-ec", script], cwd=rig.folder, env=environment, capture_output=True, text=True, timeout=SECONDS)
    assert done.returncode == 0 and '"command" : "restore"' in done.stdout, done
