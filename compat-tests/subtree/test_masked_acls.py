"""`diff` on znodes whose password hashes the server hides."""
from testkit import digest, run_paddock


def test_diff_does_not_call_hidden_hashes_equal(server, client):
    for path, password in (("/a", "one"), ("/b", "two"), ("/c", "one")):
        client.create(path, acl=((1, "world", "anyone"), (31, "digest", digest(f"bob:{password}"))))
    cli = ("cli", "--server", server.address)
    assert "Cannot compare the ACL of /a" in run_paddock(*cli, "diff", "/a", "/b", code=2).stderr
    run_paddock(*cli, "diff", "--no-acl", "/a", "/b")
    run_paddock(*cli, "--auth", "digest:bob:one", "diff", "/a", "/b", code=2)
    run_paddock(*cli, "--auth", "digest:bob:one", "diff", "/a", "/c")
    run_paddock(*cli, "--auth", "digest:bob:one", "--auth", "digest:bob:two", "diff", "/a", "/b", code=1)
