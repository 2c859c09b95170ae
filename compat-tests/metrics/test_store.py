"""The metrics of a server with a disk store."""
from testkit import HOST, mntr, wait_for, zk

from .scraping import MANUAL, SECONDS, Page, start_disk_store


def test_the_metrics_follow_the_work_of_the_disk_store(tmp_path):
    def figure(name):
        return int(mntr(server)[f"paddock_store_{name}"])

    server, paths = start_disk_store(tmp_path), [f"/n{number}" for number in range(50)]
    with zk.Client(HOST, server.port, 600000) as client:
        for path in paths:
            client.create(path)
    wait_for(lambda: figure("written_zxid") > len(paths), "the txns in RocksDB", SECONDS)
    assert server.stop() == 0
    server.start()
    assert figure("durable_zxid") > len(paths) and figure("disk_bytes") > 0
    with zk.Client(HOST, server.port, 600000) as client:
        for path in paths * 3:
            client.get_data(path)
    assert figure("cache_misses_total") == len(paths) and figure("cache_hits_total") >= 2 * len(paths)
    assert figure("cached_znodes") > len(paths) and figure("fetch_time_us_total") > 0
    page = Page(server)
    assert page.value("paddock_store_fetch_duration_seconds_count") == figure("fetches_total") > 0
    assert not [name for name in page.families if name.startswith("paddock_store_") and f"`{name}`" not in MANUAL.read_text()]
    server.stop()
