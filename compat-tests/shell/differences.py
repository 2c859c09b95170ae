"""Every difference between the answers of two shells or servers, each with its reason."""

import dataclasses
import re


@dataclasses.dataclass(frozen=True)
class Difference:
    """Applies when all three patterns are found: in the command, in the answer of the reference, and in the answer under test."""

    why: str
    line: str = ""
    theirs: str = ""
    ours: str = ""

    def fits(self, line, theirs, ours):
        patterns = ((self.line, line), (self.theirs, "\n".join(theirs[:2])), (self.ours, "\n".join(ours[:2])))
        return all(re.search(pattern, text) for pattern, text in patterns)


USAGE = r"^\n(addWatch|create|deleteall|reconfig|removewatches|setquota) \S*(-|path).*$"
SHELLS = (
    Difference(
        "the usage line takes the place of the names of Java classes",
        theirs=r"org\.apache\.commons\.cli",
        ours=r"(Unrecognized option|Missing argument|cannot be used together).*\n\w+ |^\nsetquota -n",
    ),
    Difference("a wrong number or other argument does not end the shell", theirs="^\nException in thread", ours="^\n."),
    Difference("`help` is a command", line="^help$", theirs="Command not found"),
    Difference("the list of commands is longer", theirs="\n\taddWatch", ours="\n\taddWatch(.*\n)+.*Command not found"),
    Difference("the version is that of this shell", line="^version", ours="paddock"),
    Difference(
        "the usage line is enough; `help NAME` describes the flags", line="^(get|set)", theirs="\n -b +", ours=r"^\n(get|set) .*\]?$"
    ),
    Difference(
        "one message for an ACL that is none", theirs="does not have the form", ours=r"^\n.* does not have the form scheme:id:perm$"
    ),
    Difference("an ACL with an unknown permission is refused, not stored without it", ours="Unknown perm type"),
    Difference("an empty entry of an ACL is refused with its text", line=" ,$", ours="does not have the form"),
    Difference(
        "one message for an ACL that the server refuses", theirs="KeeperErrorCode = InvalidACL for", ours=r"^\nAcl is not valid : /\S+$"
    ),
    Difference("a quote that is not closed is an error, and nothing is written", line="'a b$|\"a b$", ours="is not closed"),
    Difference("the value that the line with the open quote did not replace", line="^get /c/q1$", theirs="^a$", ours='^"$'),
    Difference("backslashes are part of a value", line="^get /c/q1$", ours=r"\\n"),
    Difference("a session goes on after refused credentials", theirs="Not connected|AuthFailed|^Auth scheme: User$", line="^(ls|whoami)"),
    Difference("refused credentials are an error", line="^addauth", ours="refused the credentials"),
    Difference("a closed session is an error", theirs="^Not connected", ours="^\nNot connected$"),
    Difference("a wrong number is named", theirs="NumberFormatException happens", ours="not a whole number in range"),
    Difference("a file that cannot be read is named once", line="^reconfig -file", theirs="Error processing", ours="Error processing"),
    Difference("a refused reconfig names the cause", line="^reconfig", theirs=r"(permission|not valid) : ?$", ours=r" : \w"),
    Difference("null is not printed as base64 or a table", line="^get -[bx] /c$", ours="^null\n$"),
    Difference("usage lines list all flags, in one notation", theirs=USAGE, ours=USAGE),
    Difference("a surplus word is refused", line=r"(two words|/other|extra|on off|^reconfig a b)$", ours="^\nToo many arguments"),
    Difference("a read warns about a surplus word", line=r"^(get|ls|whoami|config).* (x|b|extra)$", ours="ignores the surplus words"),
    Difference("a repeated option is refused", line=r" (-\w) (.* )?\1 ", ours="^\n-. may be given only once"),
    Difference("an empty ACL is refused", line=' ""$', ours="^\nThe argument acl must not be empty"),
    Difference("`addauth` needs credentials", line="^addauth digest$", ours="^\naddauth scheme auth$"),
    Difference("ZooKeeper 3.4's `ls2` is a command", line="^ls2 ", theirs="Command not found", ours=r"^\[.*\]\ncZxid"),
    Difference("a negative number is no number of the history", line="^redo -1$", ours="redo cmdno"),
    Difference("`redo` without a number is an error", line="^redo$", ours="redo cmdno"),
    Difference("a wrong mode is named", line="^addWatch -m NONSENSE", ours="takes PERSISTENT or PERSISTENT_RECURSIVE"),
    Difference("printwatches takes on or off", line="^printwatches maybe", ours="takes on or off"),
    Difference("errors of single znodes are on standard error", line="^setAcl -R", ours="^\nInsufficient permission"),
    Difference(
        "the number of znodes that are left is told", line="^deleteall", theirs="Failed to delete", ours="Failed to delete(.*)\n.* are left"
    ),
)
OLDER_SERVER = ()
PADDOCK_SERVER = ()
