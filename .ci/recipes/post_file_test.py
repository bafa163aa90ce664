"""Runs deploy/recipes/post-file with curl against a service on the loopback interface."""
import http.server
import os
import pathlib
import resource
import socket
import subprocess
import tempfile
import threading
import unittest

RECIPE = pathlib.Path(__file__).resolve().parents[2] / "deploy/recipes/post-file"


class Handler(http.server.BaseHTTPRequestHandler):
    """The path selects the response. Like many services, the handler reads only a body with Content-Length."""

    protocol_version = "HTTP/1.1"

    def log_message(self, *_):
        pass

    def respond(self, status, length=0):
        self.send_response(status)
        self.send_header("Location", "/201")
        self.send_header("Content-Length", length)
        self.send_header("Connection", "close")
        self.end_headers()

    def handle_expect_100(self):
        if self.path == "/busy":
            self.respond(503)
            return False
        return super().handle_expect_100()

    def do_GET(self):
        self.server.requests.append((self.path, None))
        self.respond(200)

    def do_POST(self):
        self.server.headers = self.headers
        self.server.requests.append((self.path, self.rfile.read(int(self.headers["Content-Length"] or 0))))
        if self.path == "/crash":
            self.close_connection = True
        elif self.path == "/hang":
            self.rfile.read()  # until curl gives up
        elif self.path == "/cut":
            self.respond(200, length=1)
        else:
            self.respond(int(self.path.strip("/") or 204))


class PostFileTest(unittest.TestCase):
    def setUp(self):
        self.dir = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.file = self.dir / "order"
        self.file.write_bytes(b"order\r\n\0")
        self.server = self.enterContext(http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler))
        self.requests = self.server.requests = []
        self.url = f"http://127.0.0.1:{self.server.server_port}"
        threading.Thread(target=self.server.serve_forever, args=[0.01]).start()
        self.addCleanup(self.server.shutdown)

    def run_recipe(self, *args, **options):
        env = {"PATH": os.environ["PATH"], "HOME": self.dir, "TMPDIR": self.dir, "RELAY_FILE_ID": "17"}
        done = subprocess.run([RECIPE, *args], env=env, stderr=subprocess.PIPE, timeout=120, **options)
        self.message = done.stderr.decode()
        return done.returncode

    def post(self, *args, **options):
        with self.file.open() as file:
            return self.run_recipe(*args, stdin=file, **options)

    def test_file_reaches_the_exact_url(self):
        for content in self.file.read_bytes(), b"":
            self.file.write_bytes(content)
            for path in "/", "/201", "/201/":
                self.assertEqual(self.post(self.url + path), 0, self.message)
                self.assertEqual(self.requests.pop(), (path, content))
        self.assertEqual(self.server.headers["Idempotency-Key"], '"17"')
        self.assertIsNone(self.server.headers["Transfer-Encoding"])
        self.assertIsNone(self.server.headers["Expect"])

    def test_pipe_is_posted_with_its_size(self):
        self.assertEqual(self.run_recipe(self.url, input=b"piped"), 0, self.message)
        self.assertEqual(self.requests, [("/", b"piped")])
        self.assertEqual(os.listdir(self.dir), ["order"])

    def test_file_is_larger_than_the_memory(self):
        limit = 64 << 20
        os.truncate(self.file, limit + 1)
        code = self.post(self.url, preexec_fn=lambda: resource.setrlimit(resource.RLIMIT_DATA, (limit, limit)))
        self.assertEqual(code, 0, self.message)
        self.assertEqual(len(self.requests[0][1]), limit + 1)

    def test_status_selects_the_exit_code(self):
        for status, code in {200: 0, 400: 65, 422: 65, 401: 1, 404: 1, 500: 1, 429: 75, 502: 75, 503: 75}.items():
            for flags in [], ["--fail"]:
                self.assertEqual(self.post(f"{self.url}/{status}", *flags), code, (status, flags))

    def test_redirect_is_not_followed(self):
        for status in 301, 302, 303, 307, 308:
            for flag in "--location", "--location-trusted":
                self.requests.clear()
                self.assertEqual(self.post(f"{self.url}/{status}", flag), 1)
                self.assertEqual(len(self.requests), 1)
                self.assertIn("final URL", self.message)

    def test_curl_does_not_retry(self):
        self.assertEqual(self.post(self.url + "/503", "--retry", "1"), 75)
        self.assertEqual(len(self.requests), 1)

    def test_failure_after_the_request_uses_up_a_try(self):
        self.assertEqual(self.post(self.url + "/crash"), 1)
        self.assertEqual(self.post(self.url + "/cut"), 1)
        self.assertEqual(self.post(self.url + "/hang", "--max-time", "2"), 1)

    def test_wrong_flag_uses_up_a_try(self):
        self.assertEqual(self.post(self.url, "--no-such-flag"), 1)

    def test_unavailable_service_is_retried_without_limit(self):
        port = self.enterContext(socket.socket())
        port.bind(("127.0.0.1", 0))
        address = f"127.0.0.1:{port.getsockname()[1]}"
        self.assertEqual(self.post("http://" + address), 75)
        port.listen()  # nothing answers the TLS handshake
        self.assertEqual(self.post("https://" + address, "--max-time", "0.2"), 75)

    def test_busy_service_rejects_a_large_file_before_it_is_sent(self):
        os.truncate(self.file, 2 << 20)
        self.assertEqual(self.post(self.url + "/busy", "--expect100-timeout", "100"), 75)
        self.assertEqual(self.requests, [])


unittest.main()
