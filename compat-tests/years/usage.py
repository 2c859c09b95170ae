"""Measures the resources in use after each month, and compares the last year with the second."""
import os
import pathlib
import re
import statistics

# For each kind of resource, the factor and the amount by which a year's median may exceed the earlier one. They allow for noise only:
# anything that grows with age is more than six times as large in year ten.
TOLERANCES = {"memory": (1.2, 1024), "descriptors": (1, 3), "threads": (1, 2), "files": (1.3, 3), "listings": (1.5, 3)}


def count_files(folder):
    return sum(len(files) for _, _, files in os.walk(folder))


class Usage:
    def __init__(self, deployment):
        self._deployment = deployment
        self._months = []
        self._listings = {}

    def measure(self):
        deployment = self._deployment
        processes = {client.name: client.process for client in (*deployment.agents, *deployment.archivers)}
        processes |= {f"server {server.sid}": server.process for server in deployment.servers}
        values = {}
        for name, process in processes.items():
            status = pathlib.Path(f"/proc/{process.pid}/status").read_text()
            values["memory", f"{name}, KiB"] = int(re.search(r"RssAnon:\s*(\d+)", status)[1])
            values["threads", name] = int(re.search(r"Threads:\s*(\d+)", status)[1])
            values["descriptors", name] = len(os.listdir(f"/proc/{process.pid}/fd"))
        # A disk is replaced each year, so only the sum over all servers is comparable.
        values["files", "servers"] = sum(count_files(server.data_dir) for server in deployment.servers)
        values["files", "agents"] = sum(count_files(agent.folder) for agent in deployment.agents)
        values["files", "archivers"] = sum(count_files(archiver.folder) for archiver in deployment.archivers)
        values["files", "backups"] = count_files(deployment.backups)
        values["files", "recent archive"] = len(deployment.recent.objects())
        listings = {archiver.name: archiver.listings() for archiver in deployment.archivers}
        listings["restores"] = deployment.recent.listings("operator")
        values |= {("listings", name): count - self._listings.get(name, 0) for name, count in listings.items()}
        self._listings = listings
        self._months.append(values)

    def expect_no_growth(self):
        """Year one is no baseline, because the archive and the backups are still filling up."""
        if len(self._months) <= 24:
            print("The run is too short to compare resources.")
            return
        grown = []
        print(f"{'Monthly median':32}{'year two':>10}{'last year':>10}")
        for key in sorted(self._months[0]):
            early, late = (statistics.median(month[key] for month in year) for year in (self._months[12:24], self._months[-12:]))
            factor, amount = TOLERANCES[key[0]]
            print(f"{': '.join(key):32}{early:10.0f}{late:10.0f}")
            if late > factor * early + amount:
                grown.append(f"{': '.join(key)} grew from {early} to {late}")
        assert not grown
