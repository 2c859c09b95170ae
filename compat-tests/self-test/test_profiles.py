"""The table of profiles covers every pair of options, and the gate's profile combines the features that have broken clients."""
import itertools
import os
import tomllib

from testkit import commands, profiles, stage


def pairs(row):
    return set(itertools.combinations(zip(profiles.OPTIONS, row, strict=True), 2))


def test_every_pair_of_options_occurs_in_a_profile():
    possible = set().union(*map(pairs, itertools.product(*profiles.OPTIONS.values())))
    assert set().union(*map(pairs, profiles.PROFILES.values())) == possible


def test_the_gate_combines_mutual_tls_sasl_an_observer_and_the_delayed_link():
    profile = profiles.PROFILES[tomllib.loads((stage.TESTS / "stages.toml").read_text())["gate-profile"]]
    assert (profile.transport, profile.server, profile.link) == ("mutual-tls", "observer", "ethernet")
    assert profile.authentication != "none"


def test_a_mistyped_profile_is_refused():
    done = commands.run(stage.TESTS / "run", "--needs", env=os.environ | {"TEST_PROFILE": "mlts"})
    assert done.returncode == 1 and "TEST_PROFILE=mlts is not a profile" in done.stderr and "mtls" in done.stderr, done
