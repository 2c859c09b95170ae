"""What clients notice of a leader change. The busy clients in load/ check every reply and watch event, and never reconnect."""
import pytest
from testkit import servers, stage

from .rig import TooSlow

REPEATS = 3


@pytest.fixture
def patient(request):
    """Repeats a short test whose only fault may be that of a busy machine. The summary counts each repetition."""
    test = request.node.obj

    def run(tmp_path, **arguments):
        for attempt in range(REPEATS):
            try:
                return test(tmp_path / str(attempt), **arguments)
            except TooSlow as slow:
                stage.report_retry(f"{request.node.name}: {str(slow).splitlines()[0]}")
                servers.kill_all()
        return test(tmp_path / str(REPEATS), **arguments)

    if not request.node.get_closest_marker("long"):
        request.node.obj = run
