"""The Helm chart and the manifests as text: schemas, values, and the zoo.cfg in them."""
import base64
import os

from testkit import installs, stage
from testkit.deployment.chart import ALL_VALUES, CHART, FROM_BITNAMI, MANIFESTS, objects, of_kind, template
from testkit.deployment.commands import run

VERSIONS = ("1.35", "1.36", "1.37")


def test_manifests_are_current(tmp_path):
    run(MANIFESTS / "render", tmp_path, env={**os.environ, "PATH": f"{installs.helm().parent}:{os.environ['PATH']}"})
    for file in MANIFESTS.glob("*.yaml"):
        assert objects(file.read_text()) == objects((tmp_path / file.name).read_text()), "run packaging/kubernetes/render"
    version = run(stage.paddock_binary(), "--version").split()[1]
    (description,) = objects((CHART / "Chart.yaml").read_text())
    assert description["version"] == description["appVersion"] == version


def test_the_objects_match_the_kubernetes_schemas():
    run(installs.helm(), "lint", "--strict", CHART)
    texts = [file.read_text() for file in MANIFESTS.glob("*.yaml")]
    texts += [template("-f", ALL_VALUES), template("--set", "replicaCount=1,persistence.enabled=false,dataLogDir=/log")]
    texts += [template("-f", FROM_BITNAMI, "--set", "persistence.existingClaim=old,dataLogDir=/log,metrics.enabled=true")]
    # A custom resource has no schema in Kubernetes.
    items = {repr(item): item for text in texts for item in objects(text) if item["kind"] != "ServiceMonitor"}.values()
    import kubernetes_validate

    for version in VERSIONS:
        for item in items:
            assert kubernetes_validate.validate(item, version, strict=True) == version
    wrong = of_kind(items, "StatefulSet")
    wrong["spec"]["template"]["spec"]["containers"][0]["readynessProbe"] = {}
    try:
        kubernetes_validate.validate(wrong, VERSIONS[-1], strict=True)
    except kubernetes_validate.ValidationError:
        return
    raise AssertionError("the schemas accept a misspelled field")


def test_values_reach_the_server(tmp_path):
    items = objects(template("-f", ALL_VALUES, "--namespace", "shop"))
    text = of_kind(items, "ConfigMap")["data"]["zoo.cfg"]
    (tmp_path / "zoo.cfg").write_text(text.replace("=/tmp/jaas.conf", f"={tmp_path}/jaas.conf").replace("=/data\n", f"={tmp_path}\n"))
    write_logins(items, tmp_path)
    (tmp_path / "myid").write_text("15")
    check = [stage.paddock_binary(), "config", "--no-comparison", tmp_path / "zoo.cfg"]
    run(*check)
    for key, value in {"snapCount": "10000000", "maxSessionTimeout": "3600000", "globalOutstandingLimit": "500", "clientPort": "12181",
                       "sessionRequireClientSASLAuth": "true", "quorum.auth.serverRequireSasl": "true",
                       "server.15": "paddock-4.paddock-headless.shop.svc.cluster.local:2888:3888"}.items():
        assert run(*check, key).strip() == value
    archiver_reaches_the_members(tmp_path)


def write_logins(items, folder):
    """Runs the pod's script on the chart's secrets."""
    for secret in (item for item in items if item["kind"] == "Secret"):
        mounted = folder / secret["metadata"]["name"].split("-")[1]
        mounted.mkdir()
        for key, value in secret["data"].items():
            (mounted / key).write_bytes(base64.b64decode(value))
    script = ["sh", "-c", of_kind(items, "ConfigMap")["data"]["logins.sh"].replace(" /logins/", " ")]
    (folder / "jaas.conf").write_text(text := run(*script, cwd=folder))
    assert 'user_alice="one"' in text and r'user_bob="t\"w\\o*"' in text, text
    (folder / "client/server-password").write_text("one")
    assert "one password for each of the users" in run(*script, cwd=folder, code=2)


def test_the_chart_fits_the_release_of_bitnami():
    """Kubernetes lets nobody change these fields, so they must be what Bitnami's chart 13.8 gives."""
    items = objects(template("-f", FROM_BITNAMI, "--set", "dataLogDir=/log,tls.client.enabled=true,tls.client.existingSecret=tls"))
    members = of_kind(items, "StatefulSet")["spec"]
    labels = {"name": "zookeeper", "instance": "paddock", "component": "zookeeper"}
    assert members["selector"] == {"matchLabels": {f"app.kubernetes.io/{key}": value for key, value in labels.items()}}
    assert members["serviceName"] == "paddock-zookeeper-headless" and members["podManagementPolicy"] == "Parallel"
    claim = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "8Gi"}}}
    assert members["volumeClaimTemplates"] == [{"metadata": {"name": name}, "spec": claim} for name in ("data", "data-log")]
    assert {"name": "client-tls", "containerPort": 3181} in members["template"]["spec"]["containers"][0]["ports"]
    assert {"dataDir=/data/data", "db.autocreate=false"} <= set(of_kind(items, "ConfigMap")["data"]["zoo.cfg"].splitlines())


def test_a_client_secret_sets_the_stores_of_one_direction():
    items = objects(template("--set", "tls.quorum.enabled=true,tls.quorum.existingSecret=public,tls.quorum.existingClientSecret=private"))
    pod = of_kind(items, "StatefulSet")["spec"]["template"]["spec"]
    secrets = {volume["name"]: volume["secret"]["secretName"] for volume in pod["volumes"] if "secret" in volume}
    mounted = {mount["mountPath"]: secrets.get(mount["name"]) for mount in pod["containers"][0]["volumeMounts"]}
    keys = dict(line.split("=", 1) for line in of_kind(items, "ConfigMap")["data"]["zoo.cfg"].splitlines() if "=" in line)
    stores = ("keyStore", "trustStore", "client.keyStore", "server.trustStore")
    assert [mounted[os.path.dirname(keys[f"ssl.quorum.{store}.location"])] for store in stores] == ["public"] * 2 + ["private"] * 2


def test_missing_log_is_noticed(tmp_path):
    script = of_kind(objects(template("-f", FROM_BITNAMI)), "ConfigMap")["data"]["has-log.sh"]
    for number, (files, code) in enumerate({"": 0, "snapshot.0": 3, "snapshot.0 log.1": 0, "snapshot.5 paddock.lock": 0}.items()):
        (version := tmp_path / f"{number}/version-2").mkdir(parents=True)
        for name in files.split():
            (version / name).touch()
        run("sh", "-c", script, code=code, env={**os.environ, "ZOO_DATA_DIR": str(version.parent)})


def archiver_reaches_the_members(folder):
    values = "archive.enabled=true,archive.target=s3://bucket/zk,archive.existingSecret=archive"
    assert "superDigest=$(SUPER_DIGEST)" in template("--set", values), "the secret of an earlier chart still works"
    items = objects(template("--set", f"{values},archive.readOnly=true"))
    text = of_kind(items, "ConfigMap")["data"]["zoo.cfg"]
    assert {"paddock.archive.port=8081", "admin.serverAddress=127.0.0.1"} <= set(text.splitlines()) and "admin.changes" not in text
    member = of_kind(items, "StatefulSet")["spec"]["template"]["spec"]["containers"][0]
    flags = next(variable["value"] for variable in member["env"] if variable["name"] == "SERVER_JVMFLAGS")
    (folder / "archive.cfg").write_text(f"dataDir={folder}\nclientPort=2181\n")
    digest = f"archiver:{'A' * 27}="
    variables = {"SERVER_JVMFLAGS": flags.replace("$(READER_DIGEST)", digest)}
    assert run(stage.paddock_binary(), "config", "archive.cfg", "paddock.archive.readerDigest", env=variables, cwd=folder).strip() == digest
    pod = of_kind(items, "Deployment")["spec"]["template"]
    labels = pod["metadata"]["labels"]
    assert all(item["spec"]["selector"] != labels for item in items if item["kind"] == "Service")
    rules = of_kind(items, "NetworkPolicy")["spec"]["ingress"]
    assert [rule["from"] for rule in rules if {"port": 8081} in rule.get("ports", [])] == [[{"podSelector": {"matchLabels": labels}}]]
    assert pod["spec"]["serviceAccountName"] in [item["metadata"]["name"] for item in items if item["kind"] == "ServiceAccount"]
    assert pod["spec"]["containers"][0]["readinessProbe"]["httpGet"]["path"] == "/health/ready"
    # The command gets as far as the variables that the secret would give.
    arguments = pod["spec"]["containers"][0]["command"][1:]
    assert "set AWS_ENDPOINT_URL" in run(stage.paddock_binary(), *arguments, code=2, env={}, cwd=folder)


def test_bad_values_are_refused():
    for value, named in {"zooServers=a": "zooServers", "tls.quorum.enabled=true": "tls.quorum.existingSecret",
                         "auth.client.enabled=true,auth.client.serverUsers=a": "serverPasswords or existingSecret",
                         "auth.client.serverUsers=o'neil": "serverUsers", "persistence.existingClaim=old": "replicaCount=1",
                         "service.disableBaseClientPort=true": "tls.client.enabled", "tickTime=2s": "tickTime",
                         "archive.enabled=true,archive.target=s3://b": "archive.existingSecret",
                         "archive.enabled=true,archive.existingSecret=s,archive.target=/tmp/a": "archive.existingClaim"}.items():
        assert named in template("--set", value, code=1)
