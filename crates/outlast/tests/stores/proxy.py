"""A proxy that demands a password, terminates TLS with a private CA, and forwards to moto.

It creates the bucket `locked`, with versioning and Object Lock, and adds two rules that moto does not enforce: the
checksum headers must match, and the access key `append-only` cannot delete.

Usage: proxy.py MOTO_ADDRESS PORT. Writes ca.pem to the working directory.
"""

import base64
import datetime
import http.client
import ipaddress
import re
import ssl
import sys
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import boto3
from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

MOTO, PORT = sys.argv[1:]
PASSWORD = "Basic " + base64.b64encode(b"ops:hunter2").decode()


def private_tls():
    key = ec.generate_private_key(ec.SECP256R1())

    def certificate(subject, extension):
        names = [x509.Name.from_rfc4514_string(f"CN={it}") for it in ("CA", subject)]
        period = [datetime.datetime(year, 1, 1) for year in (2020, 2120)]
        builder = x509.CertificateBuilder(*names, key.public_key(), x509.random_serial_number(), *period)
        return builder.add_extension(extension, True).sign(key, SHA256()).public_bytes(Encoding.PEM)

    address = x509.SubjectAlternativeName([x509.IPAddress(ipaddress.ip_address("127.0.0.1"))])
    secret = key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())
    Path("ca.pem").write_bytes(certificate("CA", x509.BasicConstraints(True, None)))
    Path("store.pem").write_bytes(certificate("store", address) + secret)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain("store.pem")
    return context


class Proxy(BaseHTTPRequestHandler):
    protocol_version, disable_nagle_algorithm, tls = "HTTP/1.1", True, private_tls()

    def reply(self, status, body=b"", headers=None):
        self.send_response_only(status)
        for name, value in headers or [("Content-Length", len(body))]:
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(body)

    def serve(self):
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        is_tunnelled = isinstance(self.request, ssl.SSLSocket)
        is_checksummed_put = self.command == "PUT" and "x-amz-checksum-sha256" in self.headers
        if self.headers.get("Proxy-Authorization") != (None if is_tunnelled else PASSWORD):
            self.reply(407)
        elif self.command == "CONNECT":
            self.reply(200)
            self.request = self.tls.wrap_socket(self.request, server_side=True)
            self.setup()
        elif self.path.startswith("/") != is_tunnelled:
            self.reply(400, b"only a forwarded request has an absolute URL")
        elif ("x-amz-sdk-checksum" in self.headers["Authorization"]) != is_checksummed_put:
            self.reply(400, b"a checksum and its signed algorithm belong together")
        elif self.command in ("POST", "DELETE") and "append-only" in self.headers["Authorization"]:
            denial = b"<Error>%s<Code>AccessDenied</Code><Message>Access Denied</Message></Error>"
            denials = b"".join(denial % key for key in re.findall(b"<Key>.*?</Key>", body))
            self.reply(200, b"<DeleteResult>%s</DeleteResult>" % denials)
        else:
            moto = http.client.HTTPConnection(MOTO)
            moto.request(self.command, self.path, body, dict(self.headers))
            response = moto.getresponse()
            self.reply(response.status, response.read(), [it for it in response.getheaders() if it[0] != "Connection"])

    do_CONNECT = do_GET = do_HEAD = do_PUT = do_POST = do_DELETE = serve


s3 = boto3.client("s3", "us-east-1", endpoint_url=f"http://{MOTO}", aws_access_key_id="a", aws_secret_access_key="b")
s3.create_bucket(Bucket="locked", ObjectLockEnabledForBucket=True)
lock = {"ObjectLockEnabled": "Enabled", "Rule": {"DefaultRetention": {"Mode": "COMPLIANCE", "Days": 1}}}
s3.put_object_lock_configuration(Bucket="locked", ObjectLockConfiguration=lock)
ThreadingHTTPServer.request_queue_size = 256
server = ThreadingHTTPServer(("127.0.0.1", int(PORT)), Proxy)
print("the proxy listens")
server.serve_forever()
