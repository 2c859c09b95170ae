"""The events of the ensemble soak test. Each affects all clients or all servers."""
import signal
import time


def crash_leader(soak):
    """Kills the leader without delay, and restarts it a few seconds later."""
    leader = soak.monitor.leader() or soak.wait(soak.monitor.leader, "a leader")
    soak.stop_server(leader, signal.SIGKILL)
    soak.pause(soak.random.uniform(1, 10))
    leader.launch()


def outage(soak):
    soak.command("vanish")
    soak.wait_until_empty()
    soak.command("return")


def crash_before_expiry(soak):
    """The new leader gives all sessions the same deadline."""
    soak.command("vanish")
    soak.pause(soak.random.uniform(1, 5))
    crash_leader(soak)
    soak.wait_until_empty()
    soak.command("return")


def crash_during_expiry(soak):
    """The clients return while some sessions are closed, some are being closed, and some are still valid."""
    remaining = soak.sessions * soak.random.uniform(0.6, 0.95)
    soak.command("vanish")
    soak.wait(lambda: any(count < remaining for count in soak.monitor.values("global_sessions")), "the first expiries")
    soak.command("return")
    time.sleep(soak.random.uniform(0, 1))
    crash_leader(soak)


def crash_during_return(soak):
    """The outage is shorter than the session timeout, so the clients resume their sessions and watches."""
    soak.command("vanish")
    soak.pause(soak.random.uniform(1, 5))
    soak.command("return")
    time.sleep(soak.random.uniform(0, 3))
    crash_leader(soak)


def shutdown(soak):
    soak.command("stop")
    soak.wait_until_empty()
    soak.command("start")


def crash_during_shutdown(soak):
    soak.command("stop")
    time.sleep(soak.random.uniform(0, 0.5))
    crash_leader(soak)
    soak.wait_until_empty()
    soak.command("start")


def rolling_restart(soak):
    for host in soak.random.sample(soak.monitor.hosts, len(soak.monitor.hosts)):
        assert soak.stop_server(host, signal.SIGTERM) == 0
        host.launch()
        soak.wait(soak.monitor.all_serve, f"the return of {host.name}")


EVENTS = {
    event.__name__: event
    for event in (outage, crash_before_expiry, crash_during_expiry, crash_during_return, shutdown, crash_during_shutdown, rolling_restart)
}
