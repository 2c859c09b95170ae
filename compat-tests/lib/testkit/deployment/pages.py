"""The commands of the agent's tutorials."""
from testkit import labelled_blocks, stage


def blocks_of(recipe: str) -> list[tuple[str, str]]:
    """The hosts and the text of each block of commands that a user of this database runs."""
    page = (stage.ROOT / "docs/agent/failover.md").read_text()
    if recipe == "mysql":
        own = (stage.ROOT / "docs/agent/mysql.md").read_text()
        page = page[:page.index("## The databases")] + own + page[page.index("## The web hosts"):]
    blocks = labelled_blocks(page, "# on ")
    assert len(blocks) == page.count("```sh")
    return blocks
