"""The application behind nginx. POST /NUMBER inserts a row into the database whose address is the program's argument."""
import http.server
import sys

import pymysql


class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.respond(200, "ok")

    def do_POST(self):
        try:
            with pymysql.connect(host=sys.argv[1], user="shop", autocommit=True, connect_timeout=1) as link, link.cursor() as cursor:
                cursor.execute("INSERT INTO shop.orders (number, server) VALUES (%s, @@server_id)", [int(self.path[1:])])
                cursor.execute("SELECT LAST_INSERT_ID(), @@server_id")
                row, server = cursor.fetchone()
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
    Server(("127.0.0.1", 8000), Handler).serve_forever()
