"""The files of the Helm chart, and the objects that it renders."""
import pathlib

from testkit import installs, stage

from .commands import run

CHART = stage.ROOT / "packaging/helm/paddock"
MANIFESTS = stage.ROOT / "packaging/kubernetes"
ALL_VALUES = pathlib.Path(__file__).with_name("all-values.yaml")
FROM_BITNAMI = CHART / "from-bitnami.yaml"
VALIDATOR = "kubernetes-validate==1.37.0"


def objects(text):
    installs.python_packages(VALIDATOR)
    import yaml

    return [item for item in yaml.safe_load_all(text) if item]


def of_kind(items, kind):
    return next(item for item in items if item["kind"] == kind)


def template(*arguments, code=0):
    return run(installs.helm(), "template", "paddock", CHART, *arguments, code=code)
