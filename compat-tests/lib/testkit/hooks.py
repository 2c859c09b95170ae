"""Hooks for the agent that record promotions and demotions in a journal, which all candidates of a role share."""


def journaling(role, name, journal):
    """The table of agent.toml for the candidate `name`."""
    return f"""
        [role.{role}.hooks]
        promote = 'echo promote {name} $PADDOCK_TOKEN >> {journal}'
        demote = 'echo demote {name} 0 >> {journal}'
        fence = 'echo demote {name} 0 >> {journal}'
    """


def read_journal(journal):
    """Returns the current master or None, and the fencing token of each promotion.

    A promotion must follow the previous master's demotion, and only the same host may be promoted with the same token again.
    """
    master = previous = None
    tokens = []
    for line in journal.read_text().splitlines():
        hook, name, token = line.split()
        if hook == "promote":
            assert master is None, f"{name} was promoted while {master} was the master"
            assert not tokens or int(token) >= tokens[-1] + (name != previous), f"{name} got the token {token} after {tokens[-1]}"
            master = previous = name
            tokens.append(int(token))
        elif name == master:
            master = None
    return master, tokens
