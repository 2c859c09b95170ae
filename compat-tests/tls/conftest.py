"""The fixture of the TLS tests."""
import pytest
from testkit import stage
from testkit.secured import Site


@pytest.fixture
def site(tmp_path):
    stage.need("openssl")
    return Site(tmp_path)
