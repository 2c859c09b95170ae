"""The application's side of a pair of databases: clients that write numbered rows, and clients that ask who is writable."""
import contextlib
import itertools
import socket
import struct
import threading
import time

import pymysql

from .mariadb import connect

NUMBERS = itertools.count(1000)
DUPLICATE_ENTRY = 1062
PAUSE = 0.1
EMOJI = "\N{GRINNING FACE}".encode()
NOT_UTF8 = b"\xff\xfe\x80\xc3"
COMMENT = b"/* thanks %b */" % EMOJI
# Each row gets this note, from an expression that has the raw bytes in the statement's text.
NOTE = NOT_UTF8 + EMOJI
NOTE_SQL = b"CONCAT(_binary'%b', '%b')" % (NOT_UTF8, EMOJI)
ERRORS = (pymysql.MySQLError, OSError, LookupError)


def resolve(server, name):
    """The address of a name; LookupError after SERVFAIL."""
    question = b"".join(bytes([len(label)]) + label.encode() for label in name.split(".")) + b"\0\0\1\0\1"
    with socket.socket(type=socket.SOCK_DGRAM) as link:
        link.settimeout(0.5)
        link.sendto(struct.pack(">6H", 1, 0, 1, 0, 0, 0) + question, (server, 53))
        answer = link.recv(512)
    if answer[3] & 15 or not answer[7]:
        raise LookupError(name)
    return socket.inet_ntoa(answer[12 + len(question) + 12:][:4])


def insert(link: pymysql.Connection, number: int) -> None:
    """A row that is there already counts as written, in the two ways that applications have for that."""
    statement = b"%b INSERT INTO shop.numbers (n, note) VALUES (%d, %b)" % (COMMENT, number, NOTE_SQL)
    try:
        link.query(statement + (b" ON DUPLICATE KEY UPDATE n = n" if number % 2 else b""))
    except pymysql.IntegrityError as error:
        if error.args[0] != DUPLICATE_ENTRY:
            raise


class Writer(threading.Thread):
    """Keeps its connection until it fails, as a pool does, and then repeats the write. `acknowledged` has each row's number and time."""

    def __init__(self, find, patience=1):
        super().__init__(daemon=True)
        self.find, self.patience, self.acknowledged = find, patience, []
        self.start()

    def run(self):
        number = next(NUMBERS)
        while True:
            with contextlib.suppress(*ERRORS), connect(*self.find(), seconds=self.patience) as link:
                while True:
                    insert(link, number)
                    self.acknowledged.append((number, time.monotonic()))
                    number = next(NUMBERS)
                    time.sleep(PAUSE)
            time.sleep(PAUSE)

    def has_written(self, since):
        return bool(self.acknowledged) and self.acknowledged[-1][1] > since

    def longest_gap(self, since):
        times = [since] + [at for _, at in self.acknowledged if at > since]
        return max(later - earlier for earlier, later in itertools.pairwise(times))


class Pool(Writer):
    """Connections that each run one transaction of two statements after another, so that some transaction is always open."""

    SIZE = 3

    def run(self):
        for _ in range(self.SIZE - 1):
            threading.Thread(target=self.transact, daemon=True).start()
        self.transact()

    def transact(self):
        while True:
            with contextlib.suppress(*ERRORS), connect(*self.find(), seconds=self.patience) as link:
                while True:
                    numbers = next(NUMBERS), next(NUMBERS)
                    link.begin()
                    for number in numbers:
                        insert(link, number)
                        # The server pauses, so that the agent nearly always finds such a text in the process list.
                        link.query(b"%b DO %b, SLEEP(%f)" % (COMMENT, NOTE_SQL, PAUSE))
                    link.commit()
                    self.acknowledged.extend([(number, time.monotonic()) for number in numbers])
            time.sleep(PAUSE)


class Watcher(threading.Thread):
    """Asks every 20 ms. `spans` are the times from the first to the last of each unbroken series of the answer "writable"."""

    def __init__(self, host):
        super().__init__(daemon=True)
        self.host, self.spans, self.answers = host, [], 0
        self.start()

    def run(self):
        while True:
            span = None
            with contextlib.suppress(*ERRORS), connect(self.host.ip) as link, link.cursor() as cursor:
                while True:
                    asked = time.monotonic()
                    cursor.execute("SELECT @@read_only")
                    self.answers += 1
                    if cursor.fetchone()[0]:
                        span = None
                    elif span:
                        span[1] = asked
                    else:
                        self.spans.append(span := [time.monotonic(), asked])
                    time.sleep(max(0, asked + 0.02 - time.monotonic()))
            time.sleep(0.02)


def overlaps(one, other):
    return [(max(a, c), min(b, d)) for a, b in list(one.spans) for c, d in list(other.spans) if a < d and c < b]
