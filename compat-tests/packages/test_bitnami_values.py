"""A takeover stops the old pods first, so the chart must keep or reject every Bitnami setting that the pods need in order to run."""
import contextlib
import http.server
import json
import os
import threading
from unittest import mock

from testkit.deployment.chart import FROM_BITNAMI, objects, of_kind, template

NAME = "paddock-zookeeper"
OPENSHIFT = "--api-versions=security.openshift.io/v1"
KINDS = {"api/v1": ("Service", "Pod", "Secret", "ConfigMap", "PersistentVolumeClaim", "ServiceAccount"), "apis/apps/v1": ("StatefulSet",)}


def take_over(folder, values, *options, code=0):
    folder.mkdir(exist_ok=True)
    (folder / "values.json").write_text(json.dumps(values))
    text = template("-f", FROM_BITNAMI, "-f", folder / "values.json", *options, code=code)
    return text if code else objects(text)


def pod(items):
    return of_kind(items, "StatefulSet")["spec"]["template"]["spec"]


def port_names(items):
    return {port["name"] for item in items if item["kind"] == "Service" for port in item["spec"]["ports"]}


def test_settings_are_kept(tmp_path):
    items = take_over(tmp_path, {
        "global": {"imagePullSecrets": ["a", {"name": "b"}], "imageRegistry": "mirror.example.com", "defaultStorageClass": "fast"},
        "image": {"pullSecrets": ["a", "c"]}, "containerSecurityContext": {"runAsUser": 1001}, "metrics": {"enabled": True},
        "tls": {"client": {"enabled": True, "existingSecret": "{{ .Release.Name }}-tls", "keystorePassword": "{{"}},
        "extraEnvVars": [{"name": "LITERAL", "value": '{{ "{{" }}'}],
    }, OPENSHIFT)
    (container,) = pod(items)["containers"]
    assert pod(items)["imagePullSecrets"] == [{"name": name} for name in "abc"]
    assert container["image"].startswith("mirror.example.com/paddock:")
    assert of_kind(items, "StatefulSet")["spec"]["volumeClaimTemplates"][0]["spec"]["storageClassName"] == "fast"
    assert not {"runAsUser", "runAsGroup", "fsGroup"} & {*pod(items)["securityContext"], *container["securityContext"]}
    assert container["resources"]["limits"]["memory"] == "384Mi"
    assert {"name": "tls-client", "secret": {"secretName": "paddock-tls"}} in pod(items)["volumes"]
    assert {"name": "LITERAL", "value": "{{"} in container["env"]
    assert of_kind(items, "NetworkPolicy")["spec"]["egress"] == [{}]
    assert port_names(items) == {"tcp-client", "tcp-client-tls", "tcp-follower", "tcp-election", "http-metrics", "metrics"}

    items = take_over(tmp_path, {"resources": {"limits": {"memory": "4Gi"}}, "networkPolicy": {"allowExternalEgress": False}})
    assert pod(items)["securityContext"]["runAsUser"] == 1001
    assert pod(items)["containers"][0]["resources"]["limits"] == {"memory": "4Gi"}
    dns, servers = of_kind(items, "NetworkPolicy")["spec"]["egress"]
    assert {port["port"] for port in dns["ports"]} == {53}
    assert servers["to"] == [{"podSelector": of_kind(items, "StatefulSet")["spec"]["selector"]}]


def test_unsupported_values_must_be_defaults(tmp_path):
    defaults = {"nameOverride": "", "zooServers": "", "hostAliases": [], "podManagementPolicy": "Parallel", "resourcesPreset": "micro",
                "resources": {}, "pdb": {"minAvailable": "", "maxUnavailable": ""}, "tls": {"resourcesPreset": "nano"},
                "volumePermissions": {"enabled": False, "resources": {}}, "service": {"nodePorts": {"client": ""}}}
    assert take_over(tmp_path, defaults) == take_over(tmp_path, {})
    for named, values in {
        "resourcesPreset": {"resourcesPreset": "large"},
        "extraEgress": {"networkPolicy": {"extraEgress": [{}]}},
        "global.imageRegistry": {"global": {"imageRegistry": "a"}, "image": {"registry": "b"}},
        "common.names.fullname": {"podLabels": {"a": '{{ include "common.names.fullname" . }}'}},
        "volume empty-dir": {"sidecars": [{"name": "a", "volumeMounts": [{"name": "empty-dir", "mountPath": "/tmp"}]}]},
    }.items():
        assert named in take_over(tmp_path, {"replicaCount": 0, **values}, code=1)


@contextlib.contextmanager
def cluster(folder, specs):
    """Serves Helm's look-ups from `specs`, which maps (kind, name) to a spec. Yields the options for Helm."""
    answers = {"/version": {"major": "1", "minor": "35", "gitVersion": "v1.35.0"}, "/api": {"versions": ["v1"]},
               "/apis": {"groups": [{"name": "apps", "versions": [{"groupVersion": "apps/v1", "version": "v1"}]}]}}
    for group, kinds in KINDS.items():
        version = group.split("/", 1)[1]
        resources = [{"name": f"{kind.lower()}s", "kind": kind, "namespaced": True} for kind in kinds]
        answers[f"/{group}"] = {"groupVersion": version, "resources": resources}
        answers |= {f"/{group}/namespaces/default/{kind.lower()}s/{name}": {"apiVersion": version, "kind": kind, "spec": spec}
                    for (kind, name), spec in specs.items() if kind in kinds}

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            answer = answers.get(self.path.split("?")[0])
            self.send_response_only(200 if answer else 404)
            self.send_header("Content-Type", "application/json")
            self.end_headers()
            self.wfile.write(json.dumps(answer).encode())

    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever).start()
        try:
            with mock.patch.dict(os.environ, KUBECONFIG=os.devnull, KUBECACHEDIR=str(folder / "cache")):
                yield ("--dry-run=server", "--disable-openapi-validation", "--take-ownership", "--namespace=default",
                       f"--kube-apiserver=http://127.0.0.1:{server.server_port}", "--set=pdb.create=false,networkPolicy.enabled=false")
        finally:
            server.shutdown()


def test_running_releases_keep_their_settings(tmp_path):
    resources = {"limits": {"memory": "3Gi"}}
    running = {"containers": [{"name": "zookeeper", "resources": resources}]}
    for specs in ({("StatefulSet", NAME): {"template": {"spec": running}}}, {("Pod", f"{NAME}-0"): running}):
        with cluster(tmp_path, specs) as options:
            assert pod(take_over(tmp_path, {}, *options))["containers"][0]["resources"] == resources
    # Chart 0.5.0 took this release over.
    with cluster(tmp_path, {("Service", f"{NAME}-headless"): {"ports": [{"name": "client"}]}}) as options:
        items = take_over(tmp_path, {"podAnnotations": {"literal": "{{"}}, *options)
    assert port_names(items) == {"client", "follower", "election"}
    assert "limits" not in pod(items)["containers"][0]["resources"]
