"""The messages that docs/operating/troubleshooting.md and docs/reference/messages.md quote are those of the source."""
import re

from testkit import stage


def source():
    """Without tests and comments, and with continued strings joined."""
    patterns = ("src/**/*.rs", "crates/*/src/**/*.rs", "docker/*.sh", "bin/*.sh")
    files = [file for pattern in patterns for file in stage.ROOT.glob(pattern)]
    text = "".join(file.read_text().split("\nmod tests {")[0] for file in files if "test" not in file.stem)
    return re.sub(r"\\\n\s*|^\s*//.*", "", text, flags=re.MULTILINE)


def test_quoted_messages_exist():
    pages = "".join((stage.ROOT / "docs" / name).read_text() for name in ("operating/troubleshooting.md", "reference/messages.md"))
    cells = re.findall(r"^\| (`.*?`) \|", pages, re.MULTILINE)
    messages = [message for cell in cells for message in re.findall("`(.*?)`", cell)]
    text = source()
    missing = [message for message in messages if not re.search(".*".join(map(re.escape, message.split("…"))), text)]
    assert messages and not missing, missing
