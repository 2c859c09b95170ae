"""The application behind nginx. POST /NUMBER places an order in the database whose address is the program's argument.

Like a busy application, it keeps a pool of connections, and always has transactions open. It prints each cart that it has committed.
"""
import collections
import contextlib
import http.server
import sys
import threading
import time
import uuid
from collections.abc import Iterator

import pymysql
from pymysql.cursors import Cursor

# Two workers alternate, each with transactions of this length. That is too short to count as a long write.
CART_SECONDS = 0.6
IDLE_LINKS: collections.deque[pymysql.Connection] = collections.deque()


def borrow() -> pymysql.Connection:
    """Tests an idle connection before it is used, as most pools do."""
    with contextlib.suppress(IndexError):
        while True:
            link = IDLE_LINKS.pop()
            with contextlib.suppress(pymysql.MySQLError):
                link.ping(reconnect=False)
                return link
    return pymysql.connect(host=sys.argv[1], user="shop", connect_timeout=1, read_timeout=10)


@contextlib.contextmanager
def transaction() -> Iterator[Cursor]:
    link = borrow()
    try:
        link.begin()
        yield link.cursor()
        link.commit()
    except pymysql.MySQLError:
        with contextlib.suppress(pymysql.MySQLError):
            link.rollback()
        raise
    finally:
        IDLE_LINKS.append(link)


def fill_carts() -> None:
    while True:
        cart = uuid.uuid4().hex
        try:
            with transaction() as cursor:
                cursor.execute("INSERT INTO shop.carts VALUES (%s, 1)", [cart])
                time.sleep(CART_SECONDS)
                cursor.execute("INSERT INTO shop.carts VALUES (%s, 2)", [cart])
        except pymysql.MySQLError:
            time.sleep(CART_SECONDS)
        else:
            sys.stdout.write(f"cart {cart}\n")
            sys.stdout.flush()


class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.respond(200, "ok")

    def do_POST(self):
        try:
            with transaction() as cursor:
                cursor.execute("INSERT INTO shop.orders (number, server) VALUES (%s, @@server_id)", [int(self.path[1:])])
                cursor.execute("SELECT LAST_INSERT_ID(), @@server_id")
                row, server = cursor.fetchone()
                cursor.execute("INSERT INTO shop.payments VALUES (%s)", [row])
        except pymysql.MySQLError as error:
            self.respond(500, str(error))
        else:
            self.respond(200, f"{row} {server}")

    def respond(self, status, text):
        self.send_response_only(status)
        self.send_header("Content-Length", str(len(text.encode())))
        self.end_headers()
        self.wfile.write(text.encode())


class Server(http.server.ThreadingHTTPServer):
    # With the default of 5, a short pause drops connections, which TCP repeats only after seconds.
    request_queue_size = 128


if __name__ == "__main__":
    for delay in (0, CART_SECONDS / 2):
        threading.Timer(delay, fill_carts).start()
    Server(("127.0.0.1", 8000), Handler).serve_forever()
