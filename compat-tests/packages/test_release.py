"""packaging/release and packaging/sbom. The quick cases publish small stand-ins, and the long case the output of `make packages`."""
import hashlib
import io
import json
import pathlib
import platform
import re
import shutil
import tarfile

import pytest
from testkit import installs, stage
from testkit.deployment import chart
from testkit.deployment.commands import run

from .release_site import Site

ARCHITECTURES = {"x86_64": "amd64", "aarch64": "arm64"}
VALIDATOR = ("cyclonedx-python-lib==11.14.0", "jsonschema==4.26.0")
# Answers the commands that packaging/build runs, like a binary with a pre-release version.
PRE_RELEASE_PROGRAM = r"""
#include <stdio.h>
#include <unistd.h>
int main(int count, char **arguments) {
    if (count == 4) execlp("install", "install", "-D", "LICENSE", "-t", arguments[3], NULL);
    puts("paddock 2.0.0-rc.1");
}
"""


def tar(files: dict[str, bytes]) -> bytes:
    buffer = io.BytesIO()
    with tarfile.open(fileobj=buffer, mode="w") as archive:
        for name, content in files.items():
            entry = tarfile.TarInfo(name)
            entry.size = len(content)
            archive.addfile(entry, io.BytesIO(content))
    return buffer.getvalue()


def saved_image(tag: str, arch: str, content: bytes) -> bytes:
    """A valid image in the format of `docker save`."""
    layer = tar({tag: content})
    config = {"architecture": arch, "os": "linux", "config": {"Healthcheck": {"Test": ["CMD", "/docker-healthcheck.sh"]}},
              "rootfs": {"type": "layers", "diff_ids": [f"sha256:{hashlib.sha256(layer).hexdigest()}"]}}
    manifest = [{"Config": "config.json", "Layers": ["layer.tar"], "RepoTags": [f"localhost/paddock:{tag}"]}]
    return tar({"layer.tar": layer, "config.json": json.dumps(config).encode(), "manifest.json": json.dumps(manifest).encode()})


def image_config(saved: pathlib.Path) -> dict:
    """The configuration includes the digests of the layers, so it identifies the whole image."""
    with tarfile.open(saved) as archive:
        [manifest] = json.load(archive.extractfile("manifest.json"))
        return json.load(archive.extractfile(manifest["Config"]))


def copy_chart(target: pathlib.Path, version: str) -> None:
    description = shutil.copytree(chart.CHART, target) / "Chart.yaml"
    description.write_text(re.sub(r"(?m)^(version|appVersion): .*", rf"\1: {version}", description.read_text()))


def stand_ins(folder: pathlib.Path, version: str, revision: int = 1) -> pathlib.Path:
    """A directory with the layout of `make packages`, the real chart, and contents that differ for each revision."""
    packages = folder / f"packages-{version}-{revision}"
    copy_chart(packages / "paddock", version)
    run("tar", "--remove-files", "-czf", f"paddock-{version}.tgz", "paddock", cwd=packages)
    full_version = f"{version.replace('-', '~')}-{revision}"
    for arch, debian_arch in ARCHITECTURES.items():
        suffix = "" if arch == platform.machine() else f"-{arch}"
        out = packages / suffix.lstrip("-")
        out.mkdir(exist_ok=True)
        content = f"{full_version} {arch}".encode()
        for name in (f"paddock_{full_version}_{debian_arch}.deb", f"paddock-{full_version}.{arch}.rpm",
                     f"paddock-{version}-linux-{arch}.tar.gz", f"paddock-{version}-linux-{arch}.cdx.json"):
            (out / name).write_bytes(content + name.encode())
        (out / f"paddock-{version}-image{suffix}.tar").write_bytes(saved_image(version, debian_arch, content))
        (out / f"paddock-{version}-confluent{suffix}.tar").write_bytes(saved_image(f"{version}-confluent", debian_arch, content))
        run("sh", "-c", "sha256sum paddock* >SHA256SUMS", cwd=out)
    return packages


def assert_published(site: Site, version: str, packages: pathlib.Path) -> None:
    """Fetches every part of a release as a user would, and compares it with the build."""
    assert not site.github.release(f"v{version}")["draft"]
    downloads = site.download(f"v{version}")
    assert run("sha256sum", "--check", "SHA256SUMS", cwd=downloads).count(": OK") == len(list(downloads.glob("paddock*"))) == 9
    for pattern in ("*.deb", "*.rpm", "*.tar.gz", "*.cdx.json"):
        for file in packages.rglob(pattern):
            assert file.read_bytes() == (downloads / file.name.replace("~", ".")).read_bytes(), file
    pulled = site.pull_chart(version)
    assert pulled.read_bytes() == (downloads / pulled.name).read_bytes()
    [image] = set(re.findall(r'image: "(.*)"', run(installs.helm(), "template", "paddock", pulled)))
    assert image == f"{site.image}:{version}", image
    for kind, reference in (("image", image), ("confluent", f"{image}-confluent")):
        built = {config["architecture"]: config for config in map(image_config, packages.rglob(f"*-{kind}*.tar"))}
        for arch in ARCHITECTURES.values():
            assert image_config(site.pull_image(reference, arch)) == built[arch], (reference, arch)


def assert_latest(site: Site, version: str) -> None:
    tags = site.tags()
    assert tags["latest"] == tags[version] and tags["confluent"] == tags[f"{version}-confluent"], tags
    assert site.github.latest == f"v{version}"


def test_an_interrupted_run_is_finished_and_a_repeated_run_changes_nothing(tmp_path: pathlib.Path) -> None:
    first, second, third = (stand_ins(tmp_path, "1.0.0", revision) for revision in (1, 2, 3))
    with Site(tmp_path) as site:
        assert "interrupted" in site.publish("v1.0.0", first, code=1, CANCEL_AT="push *")
        assert site.github.release("v1.0.0")["draft"] and set(site.tags()) == {"1.0.0", "1.0.0-confluent"}
        site.publish("v1.0.0", second, code=1, CANCEL_AT="*:latest")
        writes = site.github.writes
        assert "already published" in site.publish("v1.0.0", third)
        assert site.github.writes == writes
        assert_published(site, "1.0.0", second)
        assert_latest(site, "1.0.0")
        assert f"oci://{site.image}/charts/paddock --version 1.0.0" in site.github.release("v1.0.0")["body"]


@pytest.mark.slow
def test_latest_is_the_highest_stable_version(tmp_path: pathlib.Path) -> None:
    with Site(tmp_path, "ACME--Inc/.My_.Fork.rs-", "acme--inc/my-fork.rs") as site:
        site.github.create(tag_name="v9.0.0", draft=True)
        for version, latest in (("1.9.0", "1.9.0"), ("1.10.0", "1.10.0"), ("1.9.1", "1.10.0")):
            site.github.create(tag_name=f"nightly-{version}")
            site.publish(f"v{version}", stand_ins(tmp_path, version))
            assert_latest(site, latest)
            assert not site.github.release(f"v{version}")["prerelease"]


@pytest.mark.slow
def test_a_pre_release_is_not_the_latest(tmp_path: pathlib.Path) -> None:
    """The native packages come from packaging/build, which also proves that the stand-ins have the real names."""
    stage.need("cc", "cargo", "dpkg-deb")
    packages = stand_ins(tmp_path, "2.0.0-rc.1")
    (tmp_path / "main.c").write_text(PRE_RELEASE_PROGRAM)
    run("cc", "-o", "paddock", "main.c", cwd=tmp_path)
    run("env", "-u", "DISK_STORE", stage.ROOT / "packaging/build", tmp_path / "paddock", packages, "tarball", "deb", "rpm", "sbom")
    run("dpkg", "--compare-versions", run("dpkg-deb", "--field", next(packages.glob("*.deb")), "Version").strip(), "lt", "2.0.0-1")
    with Site(tmp_path) as site:
        site.publish("v2.0.0-rc.1", packages)
        assert_published(site, "2.0.0-rc.1", packages)
        assert site.github.release("v2.0.0-rc.1")["prerelease"] and site.github.latest is None
        assert set(site.tags()) == {"2.0.0-rc.1", "2.0.0-rc.1-confluent"}


@pytest.mark.slow
def test_a_release_from_the_web_page_is_completed(tmp_path: pathlib.Path) -> None:
    """GitHub's form creates the tag and a public release together, before the workflow starts."""
    packages = stand_ins(tmp_path, "1.0.0")
    with Site(tmp_path) as site:
        release = site.github.create(tag_name="v1.0.0", body="The maintainer's notes")
        site.github.upload(release, "slides.pdf", b"slides")
        site.github.failing_asset = "SHA256SUMS"
        assert "502" in site.publish("v1.0.0", packages, code=1)
        site.github.failing_asset = None
        site.publish("v1.0.0", packages)
        assert_published(site, "1.0.0", packages)
        assert release["body"] == "The maintainer's notes" and release["assets"][0]["name"] == "slides.pdf"


def test_bad_input_publishes_nothing(tmp_path: pathlib.Path) -> None:
    packages = stand_ins(tmp_path, "1.0.0")
    with Site(tmp_path) as site:
        def refused(message: str, tag: str = "v1.0.0", **options: object) -> None:
            output = site.publish(tag, packages, code=1, **options)
            assert message in output, output
            assert not site.tags() and not site.tags("/charts/paddock")

        refused("tags/v1.0.0 returned 404", is_tagged=False)
        refused("expected one file paddock-1.0.1.tgz", "v1.0.1")
        refused("not a version tag", "v1.0.0+build")
        refused("GITHUB_TOKEN is not set", GITHUB_TOKEN="")
        refused("Bad credentials", GITHUB_TOKEN="expired")
        refused("OWNER/NAME", GITHUB_REPOSITORY="paddock")
        refused("set it to a host", REGISTRY=f"https://{site.host}")
        image = next(packages.rglob("*-confluent-*.tar"))
        intact = image.read_bytes()
        image.write_bytes(intact[:-1])
        refused("does not match SHA256SUMS")
        image.unlink()
        refused("but found 0")
        assert site.github.writes == 0
        image.write_bytes(intact)
        refused("unauthorized", GITHUB_ACTOR="someone-else")
        assert site.github.release("v1.0.0")["draft"]


def test_versions_must_agree(tmp_path: pathlib.Path) -> None:
    copy_chart(tmp_path / "packaging/helm/paddock", "1.0.0-rc.1")
    script = shutil.copy(stage.ROOT / "packaging/release", tmp_path / "packaging")
    (tmp_path / "Cargo.toml").write_text('[workspace.package]\nversion = "1.0.0"\n')
    (tmp_path / "CHANGELOG.md").write_text("## 0.9.0 (2026-01-01)\n")
    assert "Cargo.toml has version 1.0.0;" in run(script, "check", "v1.0.0-rc.1", code=1)
    assert "Chart.yaml" in run(script, "check", "v1.0.0", code=1)
    (tmp_path / "Cargo.toml").write_text('[workspace.package]\nversion = "1.0.0-rc.1"\n')
    assert "CHANGELOG.md has no section" in run(script, "check", code=1)
    (tmp_path / "CHANGELOG.md").write_text("## 1.0.0 (2026-01-02)\n")
    run(script, "check", "v1.0.0-rc.1")


def test_every_job_installs_python_before_it_runs_a_command() -> None:
    """The runners and the container have an older Python, which a command can also reach through `make` or a shell script."""
    early = []
    for workflow in stage.ROOT.glob(".github/workflows/*.yml"):
        for job in re.split(r"(?m)^  (?=[\w-]+:$)", workflow.read_text().partition("\njobs:\n")[2]):
            steps = re.split(r"uses: (?:actions/setup-python|\./\.github/actions/tools)", job)[0]
            early += re.findall(r"(?m)^[ -]+run: (\S+)", steps)
    assert early == ["packaging/smoke-test"]
    assert "python" not in (stage.ROOT / "packaging/smoke-test").read_text()


def test_the_sbom_is_valid_and_lists_every_linked_crate() -> None:
    stage.need("cargo")
    text = run(stage.ROOT / "packaging/sbom", platform.machine())
    installs.python_packages(*VALIDATOR)
    from cyclonedx.schema import SchemaVersion
    from cyclonedx.validation.json import JsonStrictValidator

    error = JsonStrictValidator(SchemaVersion.V1_5).validate_str(text)
    assert error is None, error
    bill = json.loads(text)
    components = {component["name"]: component for component in bill["components"]}
    assert all("licenses" in component for component in bill["components"])
    assert not {"proptest", "zookeeper-client", "bindgen"} & set(components), "these only test or build the binary"
    dependencies = {entry["ref"]: entry["dependsOn"] for entry in bill["dependencies"]}
    assert components["rocksdb"]["bom-ref"] in dependencies[components["librocksdb-sys"]["bom-ref"]]
    # The source paths of panic messages are independent evidence of what was linked.
    linked = {name.decode() for name in re.findall(rb"registry/src/[\w.-]+/([\w.+-]+)/", stage.disk_store_binary().read_bytes())}
    missing = linked - {f"{component['name']}-{component['version']}" for component in bill["components"]}
    assert len(linked) > 20 and not missing, missing


def real_packages(folder: pathlib.Path, packages: pathlib.Path) -> None:
    version = next(packages.glob("paddock-*.tgz")).stem.removeprefix("paddock-")
    with Site(folder) as site:
        site.publish(f"v{version}", packages)
        assert_published(site, version, packages)
