"""The environments of the table. Each sets a super user, a demand for SASL, or both, and says what Paddock must make of it."""
import itertools
import shlex
from typing import NamedTuple

from .installation import REQUIRE

USER = "-Dzookeeper.superUser="
# Paddock does what ZooKeeper does: it starts with the same settings, or neither starts.
SAME = "same"
# ZooKeeper starts. Paddock does not, since a setting may be lost.
REFUSED = "refused"
# Paddock starts with the demand for SASL, which ZooKeeper does not get; `migrate check` stops.
LENIENT = "lenient"

SCRIPT_VARIABLES = ("SERVER_JVMFLAGS", "JVMFLAGS")
JVM_VARIABLES = ("JAVA_TOOL_OPTIONS", "JDK_JAVA_OPTIONS", "_JAVA_OPTIONS")
ODD_VALUES = ("pear's-tree", 'a"b', r"Tq7\{vR2mX", "end\\", "'single'", '"double"', "a'b'c", r"RULE:[1:$1@$0](.*@X\.Y)s/@.*//",
              "$HOME`id`", "a=b==", "#;&|<>", "*?[a]", "ключ", "a\u00a0b", "@file", "")


class Row(NamedTuple):
    name: str
    expected: str
    variables: dict[str, str]
    files: dict[str, str | bytes]


def odd_values():
    for variable, value in itertools.product(SCRIPT_VARIABLES + JVM_VARIABLES, ODD_VALUES):
        yield Row(f"{variable} with {value}", SAME, {variable: f"-Xss1m {USER}{value} {REQUIRE}"}, {})
    for name, value in itertools.product(("java.env", "zookeeper-env.sh"), ODD_VALUES[:8]):
        yield Row(f"{name} with {value}", SAME, {}, {name: f"JVMFLAGS+={shlex.quote(f' {USER}{value} {REQUIRE}')}\n"})


def precedence():
    for first, second in itertools.combinations(SCRIPT_VARIABLES + JVM_VARIABLES, 2):
        yield Row(f"{first} and {second}", SAME, {first: f"{USER}first", second: f"{USER}second"}, {})


def quotes_and_words():
    for name, text, in_script, in_jvm in (
        ("a quoted space", f'{USER}"a b" {REQUIRE}', LENIENT, SAME),
        ("a quoted flag", f"'{REQUIRE}'", LENIENT, SAME),
        ("an escaped space", f"{USER}a\\ b {REQUIRE}", LENIENT, SAME),
        ("a carriage return", f"{REQUIRE}\r", LENIENT, SAME),
        ("a quoted switch", REQUIRE.replace("true", '"true"'), REFUSED, SAME),
        ("a quoted name", REQUIRE.replace("-D", '-D"') + '"', REFUSED, SAME),
        ("spaces around =", REQUIRE.replace("=", " = "), SAME, SAME),
        ("a long dash", REQUIRE.replace("-", "\u2013"), SAME, SAME),
        ("a small d", REQUIRE.replace("-D", "-d"), SAME, SAME),
        ("no space after an option", f"-Xmx64m{REQUIRE}", SAME, SAME),
        ("no space after a property", f"{USER}a{REQUIRE}", SAME, SAME),
        ("tabs and lines", f"\t{USER}a\n\n{REQUIRE}\n", SAME, SAME),
        ("an option of two words", f"--add-opens java.base/java.lang=ALL-UNNAMED {REQUIRE}", SAME, SAME),
    ):
        yield Row(f"JVMFLAGS with {name}", in_script, {"JVMFLAGS": text}, {})
        for variable in JVM_VARIABLES[:2]:
            yield Row(f"{variable} with {name}", in_jvm, {variable: text}, {})


def files_of_flags():
    for name, text, expected in (
        ("comments", f"# -Da=it's\n{USER}a\\b # note\r\n{REQUIRE}", SAME),
        ("escapes", f'"{USER}a\\\\b \\\n   c\\td" {REQUIRE}\n', SAME),
        ("an open quote", f"{USER}it's so\n{REQUIRE}\n", SAME),
        ("a byte order mark", f"\ufeff{REQUIRE}\n", SAME),
        ("another @file", "@flags\n", SAME),
        ("a # in a flag", f"{REQUIRE}#note\n", REFUSED),
    ):
        yield Row(f"@file with {name}", expected, {"SERVER_JVMFLAGS": f"{USER}early @flags"}, {"flags": text})
    for variable in ("JVMFLAGS", *JVM_VARIABLES):
        yield Row(f"@file in {variable}", SAME, {variable: "@flags"}, {"flags": REQUIRE})
        yield Row(f"VMOptionsFile in {variable}", SAME, {variable: "-XX:VMOptionsFile=flags"}, {"flags": f"{USER}'a b'\n{REQUIRE}\n"})
    yield Row("a missing @file", SAME, {"JVMFLAGS": "@missing"}, {})


def environment_files():
    sets = f'JVMFLAGS="$JVMFLAGS {REQUIRE}"\n'
    others = {"sasl.env": sets + "[ -f missing ] && A=1\n", "broken.env": "if then\n" + sets}
    for name, text, expected in (
        ("+=", f'JVMFLAGS="-Xmx64m"\nJVMFLAGS+=" {REQUIRE}"\n', SAME),
        ("source", 'source "$ZOOCFGDIR/sasl.env"\n', SAME),
        ("an array", f'flags=({USER}a\n  {REQUIRE})\nexport SERVER_JVMFLAGS="${{flags[*]}}"\n', SAME),
        ("JVMFLAGS as an array", f"JVMFLAGS=({REQUIRE} {USER}lost)\n", SAME),
        ("declare", f"declare -x JVMFLAGS={REQUIRE}\n", SAME),
        ("a function", f"function add {{ JVMFLAGS+=\" $1\"; [[ -n $X ]] && echo; }}\nadd {REQUIRE}\nadd {USER}$((1 + 2))\n", SAME),
        ("a false last line", sets + "[ -f missing ] && . ./missing\n", SAME),
        ("questions", "grep -q nothing zoo.cfg\nA=$?\n(( n++ ))\ntest -f missing\nB=$(echo a | grep b)\n" + sets, SAME),
        ("failures that it provides for", ". ./missing || true\nif cat missing; then A=1; fi\ncat missing || :\n" + sets, SAME),
        ("silent failures", "false\n. ./missing 2>/dev/null\nmissing-command 2>/dev/null\n" + sets, SAME),
        ("a limit that cannot be set", "ulimit -n 99999999999\n" + sets, SAME),
        ("output", "echo hello\necho note: hello >&2\nprintf unfinished >&2\nset -x\n" + sets, SAME),
        ("return", sets + "return\nJVMFLAGS=\n", SAME),
        ("set -e", "set -e\n" + sets, SAME),
        ("exit", sets + "exit 0\n", SAME),
        ("a required variable", ': "${PASSWORD:?}"\n' + sets, SAME),
        ("an exported variable of the JVM", f"export JAVA_TOOL_OPTIONS='{USER}\"a b\"'\nJDK_JAVA_OPTIONS={REQUIRE}\n", SAME),
        ("no line end", sets.strip(), SAME),
        ("nothing", "", SAME),
        ("a missing file", "source ./missing\n" + sets, REFUSED),
        ("a missing file as an alternative", "[ -f missing ] || source ./missing\n" + sets, REFUSED),
        ("a missing command", "missing-command\n" + sets, REFUSED),
        ("a failed substitution", 'export JVMFLAGS="$(cat missing)"\n', REFUSED),
        ("a failed redirection", 'export JVMFLAGS="$(<missing)"\n', REFUSED),
        ("a failed pipeline", "JVMFLAGS=$(cat missing | tr a b)\n", REFUSED),
        ("a program that fails", "export JVMFLAGS=$(sh -c 'exit 3')\n", REFUSED),
        ("a bad substitution", "JVMFLAGS=${bad one}\nA=1\n", REFUSED),
        ("a syntax error", 'A=1 || true\nJVMFLAGS="open\n', REFUSED),
        ("a syntax error in another file", "source ./broken.env\nA=1\n", REFUSED),
        ("no quotes", f"JVMFLAGS=-Xmx64m {REQUIRE}\n", REFUSED),
        ("export without quotes", f"export JVMFLAGS=-Xmx64m {REQUIRE}\n", REFUSED),
        ("spaces around =", f'JVMFLAGS = "{REQUIRE}"\n', REFUSED),
        ("a byte order mark", "\ufeff" + sets, REFUSED),
        ("UTF-16", sets.encode("utf-16"), REFUSED),
        ("CRLF", sets.replace("\n", "\r\n"), LENIENT),
        ("carriage returns alone", ("# SASL\n" + sets).replace("\n", "\r"), REFUSED),
        ("CRLF and an empty line", ("\n" + sets).replace("\n", "\r\n"), REFUSED),
    ):
        yield Row(f"java.env with {name}", expected, {}, {"java.env": text, **others})
    both = {"zookeeper-env.sh": f"JVMFLAGS+=' {USER}first'\nNAME=second\n", "java.env": f'JVMFLAGS+=" {USER}$NAME"\n'}
    yield Row("both files", SAME, {"JVMFLAGS": REQUIRE}, both)
    yield Row("a failure in the first file", REFUSED, {}, {"zookeeper-env.sh": "source ./missing\n", "java.env": sets})


ALL = [*odd_values(), *precedence(), *quotes_and_words(), *files_of_flags(), *environment_files()]
