"""The namespace of one case, with kubectl, Helm and the commands of the manual in it."""
import os
import pathlib

from testkit import stage, wait_for
from testkit.deployment.commands import attempt, manual, run

from .node import Node

SECONDS = 600


class Space:
    """Ends its pods when it is left, and describes its objects first if the case has failed."""

    def __init__(self, node: Node, folder: pathlib.Path, standard: str = "restricted") -> None:
        """`standard` is the Pod Security Standard without which the namespace admits no pod."""
        self.api = node.api
        self.folder = folder
        self.name = folder.name.replace("_", "-")
        self.domain = f"{self.name}.svc.cluster.local"
        self.environment = {**os.environ, "KUBECONFIG": str(folder / "kubeconfig")}
        node.write_kubeconfig(folder / "kubeconfig", self.name)
        (folder / "packaging").symlink_to(stage.ROOT / "packaging")
        self.api.request("api/v1/namespaces", {"metadata": {"name": self.name, "labels": {"pod-security.kubernetes.io/enforce": standard}}})

    def __enter__(self) -> Space:
        return self

    def __exit__(self, failure: type | None, *_: object) -> None:
        if failure:
            (self.folder / "described").write_text(attempt("kubectl", "describe", "all", env=self.environment)[1])
        self.run("kubectl", "delete", "namespace", self.name, "--wait=false")

    def run(self, *command: object, code: int = 0, **variables: object) -> str:
        environment = self.environment | {name: str(value) for name, value in variables.items()}
        return run(*command, code=code, cwd=self.folder, env=environment, seconds=SECONDS)

    def step(self, heading: str, number: int = 0, code: int = 0, **variables: object) -> str:
        """Runs a block of docs/operating/kubernetes.md."""
        return self.run(*manual("kubernetes", heading, number), code=code, **variables)

    def items(self, kind: str, group: str = "api/v1") -> dict[str, dict]:
        return {item["metadata"]["name"]: item for item in self.api.items(f"{group}/namespaces/{self.name}/{kind}")}

    def identities(self, kind: str) -> dict[str, str]:
        return {name: item["metadata"]["uid"] for name, item in self.items(kind).items()}

    def containers(self) -> dict[str, dict]:
        """The status of the first container of each pod that has one."""
        statuses = {name: pod["status"].get("containerStatuses") for name, pod in self.items("pods").items()}
        return {name: status[0] for name, status in statuses.items() if status}

    def wait(self, what: str, condition):
        return wait_for(condition, what, SECONDS, pause=1)

    def uninstall(self, release: str) -> None:
        """Removes the namespace's only release. Helm's own --wait can return, or fail, while the StatefulSet still waits for its pods."""
        self.run("helm", "uninstall", release, "--cascade=foreground")
        self.wait("the end of the StatefulSet", lambda: not self.items("statefulsets", "apis/apps/v1"))

    def wait_ready(self, count: int) -> None:
        """Until the StatefulSet has this many pods, all of them of its newest revision and ready."""
        def is_done() -> bool:
            (members,) = self.items("statefulsets", "apis/apps/v1").values()
            pods = [pod for pod in self.items("pods").values() if "controller-revision-hash" in pod["metadata"].get("labels", {})]
            return members["status"].get("observedGeneration") == members["metadata"]["generation"] and len(pods) == count and all(
                pod["metadata"]["labels"]["controller-revision-hash"] == members["status"]["updateRevision"]
                and "deletionTimestamp" not in pod["metadata"]
                and any(condition["type"] == "Ready" and condition["status"] == "True" for condition in pod["status"].get("conditions", []))
                for pod in pods)

        self.wait(f"{count} ready pods", is_done)

    def addresses(self) -> dict[str, str]:
        return {name: pod["status"]["podIP"] for name, pod in self.items("pods").items() if "hostname" in pod["spec"]}
