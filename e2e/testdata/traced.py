"""Continues the caller's trace with one span, sent as OTLP/JSON. The answer tells what it has seen."""
import http.server
import json
import os
import socketserver
import time
import urllib.request


class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        began = time.time_ns()
        if self.headers["traceparent"]:
            _, trace, parent, _ = self.headers["traceparent"].split("-")
            span = {
                "traceId": trace, "spanId": os.urandom(8).hex(), "parentSpanId": parent, "name": "python", "kind": 2,
                "traceState": self.headers["tracestate"] or "",
                "startTimeUnixNano": str(began), "endTimeUnixNano": str(time.time_ns()),
            }
            body = json.dumps({"resourceSpans": [{"scopeSpans": [{"spans": [span]}]}]}).encode()
            urllib.request.urlopen(urllib.request.Request(os.environ["COLLECTOR"], body, {"Content-Type": "application/json"})).close()
        self.send_response(200)
        self.end_headers()
        self.wfile.write(("variables: %s" % [name for name in os.environ if name.startswith("OTEL")]).encode())


socketserver.TCPServer(("127.0.0.1", int(os.environ["PORT"])), Handler).serve_forever()
