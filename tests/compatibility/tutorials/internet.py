"""Simulates the internet for the tutorials: sites with public names, and a proxy in front of them.

Usage, on the machine that simulates the internet:
    internet.py site FOLDER     serves the folder over https with /run/site.pem
    internet.py tunnel PORT     an HTTP proxy that opens and logs tunnels (CONNECT)
"""

import functools
import http.server
import pathlib
import socket
import socketserver
import ssl
import sys
import threading

ROOTS = "/etc/ssl/certs/ca-certificates.crt"
CERTIFY = """
openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 2 -subj "/CN=Authority of the tutorials" \
  -keyout /run/ca.key -out /run/ca.pem 2>/run/openssl.log &&
openssl req -x509 -CA /run/ca.pem -CAkey /run/ca.key -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 2 -subj "/CN=$NAME" \
  -addext "subjectAltName=DNS:$NAME" -addext basicConstraints=critical,CA:FALSE -keyout /run/site.key -out /run/site.pem \
  2>>/run/openssl.log
"""


def found(world, name, visitors):
    """Gives `world` this host name and a certificate, and adds its CA to the trust stores of the visitors."""
    world.check(CERTIFY, env={"NAME": name})
    authority = world.read("/run/ca.pem")
    for visitor in visitors:
        visitor.check(f"cat >>{ROOTS}", stdin=authority)


def run(world, *words):
    """Starts this file as a program there."""
    world.check("cat >/run/internet.py", stdin=pathlib.Path(__file__).read_text())
    return world.start(" ".join(["python3 -u /run/internet.py", *words]))


class Tunnel(socketserver.StreamRequestHandler):
    def handle(self):
        asked = self.rfile.readline().decode().strip()
        while self.rfile.readline().strip():
            pass
        print(asked, flush=True)
        host, _, port = asked.split()[1].rpartition(":")
        # The client waits for the response before it sends more, so `rfile` has no buffered data.
        with socket.create_connection((host, int(port))) as far:
            self.wfile.write(b"HTTP/1.1 200 Connection established\r\n\r\n")
            back = threading.Thread(target=relay, args=(far, self.connection))
            back.start()
            relay(self.connection, far)
            back.join()


def relay(source, target):
    try:
        while some := source.recv(65536):
            target.sendall(some)
        target.shutdown(socket.SHUT_WR)
    except OSError:
        # One side has gone; the other one notices.
        pass


def main():
    what, argument = sys.argv[1:]
    if what == "tunnel":
        server = socketserver.ThreadingTCPServer(("", int(argument)), Tunnel)
    else:
        server = http.server.ThreadingHTTPServer(("", 443), functools.partial(http.server.SimpleHTTPRequestHandler, directory=argument))
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain("/run/site.pem", "/run/site.key")
        server.socket = context.wrap_socket(server.socket, server_side=True)
    print("serving", flush=True)
    server.serve_forever()


if __name__ == "__main__":
    main()
