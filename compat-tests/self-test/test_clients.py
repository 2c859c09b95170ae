"""The wire client and the background writer tolerate a lost connection, and nothing else."""
import shutil

import pytest
from testkit import Server, Writer, cluster, zk


def test_the_writer_keeps_its_session_and_writes_across_a_crash(server):
    with Writer([server]) as writer:
        server.restart(kill=True)
    assert writer.connections_lost >= 1
    writer.verify()


def test_a_stopped_writer_needs_no_server(server):
    with Writer([server]) as writer:
        server.kill()
        writer.stop()
    assert writer.acknowledged


def test_a_lost_session_fails_the_writer(server):
    with pytest.raises(zk.Expired), Writer([server]):
        server.kill()
        shutil.rmtree(server.data_dir)
        server.start()


def test_a_rejected_write_fails_the_writer(server, client):
    with pytest.raises(zk.Refused), Writer([server]):
        client.set_acl("/", [(1, "world", "anyone")])


def test_a_reply_with_the_wrong_xid_fails_the_writer(server):
    def write_after_an_unread_reply(client):
        client.submit(zk.SYNC, zk.buffer("/"))
        client.set_data("/", b"")

    with pytest.raises(zk.WrongXid), Writer([server], write_after_an_unread_reply):
        pass


def test_a_writer_that_never_writes_fails(tmp_path):
    with pytest.raises(AssertionError, match="an acknowledged write"), Writer([Server("paddock", tmp_path)], seconds=0.2):
        pass


def test_the_writer_detects_a_lost_write(server, client):
    with Writer([server]) as writer:
        client.delete(writer.acknowledged[0])
    with pytest.raises(AssertionError, match="lost 1 acknowledged"):
        writer.verify()


@pytest.mark.parametrize("loses_session", [False, True])
def test_an_action_is_repeated_only_in_its_session(server, monkeypatch, loses_session):
    monkeypatch.setattr("testkit.stage.report_retry", lambda _: None)
    sessions = []

    def crash_once(client):
        sessions.append(client.session)
        if len(sessions) == 1:
            server.kill()
            if loses_session:
                shutil.rmtree(server.data_dir)
            server.start()
        client.set_data("/", b"")

    if loses_session:
        with pytest.raises(zk.Expired):
            cluster.insist(server, crash_once)
    else:
        cluster.insist(server, crash_once)
        assert sessions == [sessions[0]] * 2


def test_an_action_is_not_repeated_after_a_server_closed_its_session(server, monkeypatch):
    monkeypatch.setattr("testkit.disconnects.LOG_DELAY_SECONDS", 0.2)

    def close_from_elsewhere(client):
        zk.Client(server.host, server.port, session=client.session).close()
        client.set_data("/", b"")

    with pytest.raises(AssertionError, match="closed a connection without an election or a restart"):
        cluster.insist(server, close_from_elsewhere)
