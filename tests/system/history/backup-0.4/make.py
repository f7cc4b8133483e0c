#!/usr/bin/env python3
"""make.py AMPORA POSTGRES-URL: makes the files in this folder with a build of Ampora 0.4.0 and an empty database.

It starts a node, fills it with one object of every kind, and saves a backup, a dump of the database, and what agents and
operators were told. The keys and tokens in these files have never protected anything. Needs pg_dump in PATH.
"""

import base64
import json
import pathlib
import re
import shutil
import socket
import subprocess
import sys
import tempfile
import time
import urllib.request
import uuid

AMPORA, POSTGRES = sys.argv[1:]
OUTPUT = pathlib.Path(__file__).resolve().parent
WORK = pathlib.Path(tempfile.mkdtemp())
OPAMP = "http://127.0.0.1:4320/v1/opamp"

BASE = """\
receivers:
  otlp: {protocols: {grpc: {endpoint: "127.0.0.1:4317"}}}
processors:
  batch: {}
exporters:
  otlp_http:
    endpoint: https://%s
    headers: {%s}
service:
  pipelines:
    logs: {receivers: [otlp], processors: [batch], exporters: [otlp_http]}
"""
CONFIGURATIONS = {
    "plain": BASE % ("otlp.example.com", ""),
    "variables": BASE % ("${ampora:host}", "tenant: ${ampora:tenant}"),
    "labels": BASE % ("otlp.example.com", "site: ${ampora:label.site}"),
    "secret": BASE % ("otlp.example.com", "key: ${ampora:secret.vendor-key}"),
    "refused": BASE % ("otlp.example.com", "note: refuse-me"),
    "lossy": BASE % ("otlp.example.invalid", ""),
    "limiter": "processors: {memory_limiter: {check_interval: 1s, limit_mib: 200}}\n"
    "service: {pipelines: {logs: {processors: [memory_limiter, batch]}}}\n",
    "timeout": "exporters: {otlp_http: {timeout: 7s}}\n",
}


def ampora(*arguments, stdin="", may_fail=False):
    done = subprocess.run([AMPORA, *arguments], cwd=WORK, input=stdin, text=True, capture_output=True)
    if done.returncode != 0 and not may_fail:
        sys.exit(f"{arguments}: {done.stdout}{done.stderr}")
    return done.stdout


def ampora_json(*arguments, **options):
    return json.loads(ampora(*arguments, "-o", "json", **options))


def varint(number):
    return bytes([number]) if number < 128 else bytes([number & 127 | 128]) + varint(number >> 7)


def field(number, value):
    """Encodes a field of a protobuf message."""
    if isinstance(value, int):
        return varint(number << 3) + varint(value)
    value = value.encode() if isinstance(value, str) else value
    return varint(number << 3 | 2) + varint(len(value)) + value


def fields(message):
    """Decodes a protobuf message into the last value of each field."""
    rest, found = iter(message), {}

    def read_varint(byte):
        return byte if byte < 128 else byte & 127 | read_varint(next(rest)) << 7

    for byte in rest:
        key = read_varint(byte)
        value = read_varint(next(rest))
        found[key >> 3] = bytes(next(rest) for _ in range(value)) if key & 7 == 2 else value
    return found


class Agent:
    """An agent that polls, and applies every configuration that does not contain `refuse-me`."""

    def __init__(self, name, group, token, uid=None):
        self.name, self.token, self.uid = name, token, uid or uuid.uuid4()
        labels = {"host.name": name, "role": group, "site": "4711", "os.type": "linux", "host.arch": "amd64"}
        self.description = field(1, field(1, "service.name") + field(2, field(1, "otelcol"))) + b"".join(
            field(2, field(1, key) + field(2, field(1, value))) for key, value in labels.items()
        )
        self.sequence, self.offer, self.status = 0, b"", b""

    def poll(self):
        capabilities = 0x1 | 0x2 | 0x400 | 0x800 | 0x1000
        message = field(1, self.uid.bytes) + field(2, self.sequence) + field(3, self.description)
        message += field(4, capabilities) + field(5, field(1, 1)) + field(7, self.status)
        self.sequence += 1
        headers = {"Content-Type": "application/x-protobuf", "Authorization": f"Bearer {self.token}"}
        reply = fields(urllib.request.urlopen(urllib.request.Request(OPAMP, message, headers)).read())
        if offer := reply.get(3):
            if b"refuse-me" in offer:
                self.status = field(1, fields(offer)[2]) + field(2, 3) + field(3, "the header is refused")
            else:
                self.offer, self.status = offer, field(1, fields(offer)[2]) + field(2, 1)
        self.last_message = message


agents = []


def settle():
    """Lets the agents poll until no rollout is open. The loss of data in `lossy` is accepted."""
    for _ in range(200):
        for agent in agents:
            agent.poll()
        rollouts = json.loads(rest("rollouts?limit=200"))["items"]
        if all(group["rollout"] is None for group in json.loads(rest("groups?limit=200"))["items"]):
            return
        if any(rollout["state"] == "paused" for rollout in rollouts):
            ampora("rollouts", "resume", "lossy")
        time.sleep(0.3)
    sys.exit(ampora("rollouts", "list"))


def rest(path):
    token = (WORK / "ampora-data/admin.token").read_text().strip()
    request = urllib.request.Request(f"http://127.0.0.1:4321/api/v1/{path}", None, {"Authorization": f"Bearer {token}"})
    return urllib.request.urlopen(request).read()


def put_group(name, *options):
    ampora("groups", "put", name, "--selector", f"role={name}", *options)


def create_access():
    ampora("admin", "teams", "put", "pay", "--description", "Payments")
    ampora("admin", "role-bindings", "put", "ops", "--role", "operator", "--claim", "groups=ops", "--issuer",
           "https://id.example.com", "--audience", "ampora")
    ampora("admin", "enrollment", "rules", "put", "pods", "--issuer", "https://id.example.com", "--audience", "agents",
           "--claim", "sub=collector", "--identity", "node", "--label", "node={node}")
    ampora("admin", "authority", "rotate")
    create = ("admin", "tokens", "create")
    return {
        name: ampora_json(*create, name, "--role", role, "--owner", f"{name}@example.com")["token"]
        for name, role in (("ada", "admin"), ("bob", "operator"))
    }


def enroll_host(token):
    """Exchanges an enrollment token for a credential, and returns an agent that uses it."""
    ampora("enroll", "--url", OPAMP, "--token-file", "-", "--supervisor-config", "supervisor.yaml", "--supervisor",
           shutil.which("true"), "--collector", shutil.which("true"), "--storage-dir", "host", stdin=token)
    credential = (WORK / "supervisor.ampora/secret").read_text().strip()
    uid = re.search(r"instance_id: ([\w-]+)", (WORK / "supervisor.yaml").read_text())[1]
    return Agent("enrolled", "secret", credential, uuid.UUID(uid))


def create_groups():
    ampora("secrets", "put", "vendor-key", "--host", "otlp.example.com", stdin="first-example-value")
    for name, text in CONFIGURATIONS.items():
        (WORK / f"{name}.yaml").write_text(text)
        ampora("configs", "put", name, f"{name}.yaml")
    ampora("admin", "packages", "keygen", "signing.pem")
    ampora("admin", "packages", "put", shutil.which("true"), "--as", "otelcol@1.0.0", "--key", "signing.pem")
    put_group("plain", "--config", "plain", "--silence", "10m")
    put_group("variables", "--config", "variables", "--var", "host=otlp.example.com", "--var", "tenant=acme")
    put_group("labels", "--config", "labels")
    put_group("secret", "--config", "secret")
    put_group("parts", "--config", "plain", "--part", "limiter", "--part", "timeout+override:site=4711")
    put_group("volume", "--config", "plain", "--observe", "flow,volume,samples")
    put_group("collector", "--config", "plain", "--collector", "otelcol@1.0.0")
    put_group("blocked", "--config", "plain", "--plan", "all-at-once")
    put_group("temporary", "--config", "plain")
    put_group("lossy", "--config", "lossy", "--observe", "flow", "--plan", "all-at-once", "--allow-missing")
    put_group("payments", "--team", "pay", "--plan", "10,100", "--soak", "1m")
    settle()
    put_group("variables", "--var", "tenant=4711", "--comment", "a number in a header")
    ampora("secrets", "put", "vendor-key", stdin="second-example-value")
    put_group("blocked", "--config", "refused")
    put_group("temporary", "--part", "timeout", "--for", "1h")
    settle()


def create_rules():
    ampora("admin", "policies", "install", "verified-tls")
    ampora("admin", "policies", "put", "staged", "--expression", 'group.plan == "staged" || change.agents < 1',
           "--groups", 'group.name == "labels" && group.approval == "none"', "--message", "Use stages.")
    notifications = {"chat": ["--kind", "rollout.*,data_loss"], "pager": ["--kind", "incident.opened", "--group", "lossy"]}
    for name, options in notifications.items():
        ampora("admin", "notifications", "put", name, "--url-file", "-", *options, stdin="https://hooks.example.com/x")


def apply_directory(tokens):
    """Applies twenty groups that demand approval, changes all in an emergency, and lets one request be rejected."""
    directory = WORK / "fleet/groups"
    directory.mkdir(parents=True)
    for priority, options in ((1, []), (2, ["--skip-approval", "an outage"])):
        for number in range(20):
            text = f"selector: role=guarded-{number}\npriority: {priority}\napproval: always\n"
            (directory / f"guarded-by-approval-{number:02}.yaml").write_text(text)
        ampora("apply", "-f", "fleet", "--source", "git", "--commit", "0123abc", *options)
    ampora("groups", "put", "guarded-by-approval-00", "--priority", "3", "--comment", "by hand", "--token",
           tokens["bob"], may_fail=True)
    request = json.loads(rest("change-requests"))["items"][0]["id"]
    ampora("rollouts", "reject", request, "--comment", "not now", "--token", tokens["ada"])


def run(node_tokens):
    enrollment = ampora_json("admin", "enrollment", "create", "hosts", "--label", "env=prod")["token"]
    for group in ("plain", "variables", "labels", "secret", "parts", "volume", "collector", "temporary"):
        agents.append(Agent(group, group, enrollment))
    agents.extend(Agent(f"blocked-{number}", "blocked", enrollment) for number in range(3))
    agents.append(enroll_host(enrollment))
    revoked = Agent("revoked", "plain", enrollment)
    revoked.poll()
    time.sleep(1)
    ampora("agents", "revoke", str(revoked.uid))
    simulated = subprocess.Popen(
        [AMPORA, "agents", "simulate", "--enrollment-token", enrollment, "--count", "3", "--label", "role=lossy",
         "--profile", "supervisor", "--own-metrics", "--export-seconds", "2"], stdout=subprocess.DEVNULL)
    create_groups()
    create_rules()
    apply_directory(node_tokens)
    ampora("agents", "label", "plain", "rack=7")
    ampora("agents", "restart", "plain", "--no-wait", may_fail=True)
    while b"data_loss" not in rest("incidents"):
        settle()
        time.sleep(1)
    settle()

    def encoded(data):
        return base64.b64encode(data).decode()

    def described(agent):
        return {"name": agent.name, "uid": str(agent.uid), "token": agent.token,
                "message": encoded(agent.last_message), "offer": encoded(agent.offer)}

    key = ampora("secrets", "key", "export")
    expected = {
        "admin_token": node_tokens["ada"],
        "agents": [described(agent) for agent in agents],
        "revoked": described(revoked),
        "revisions": {
            group: [[revision["number"], revision["summary"]] for revision in json.loads(rest(f"groups/{group}/revisions"))["items"]]
            for group in ("variables", "secret", "blocked", "parts", "volume", "collector")
        },
    }
    (OUTPUT / "expected.json").write_text(json.dumps(expected, indent=1) + "\n")
    (OUTPUT / "secrets.key").write_text(key)
    (OUTPUT / "audit.jsonl").write_text(ampora("admin", "audit", "export"))
    ampora("cluster", "backup", "save", "--force", str(OUTPUT / "fleet.backup"))
    simulated.terminate()
    # The export to Postgres runs in batches.
    time.sleep(15)


settings = ["opamp.auth=token", "rollout.confirm_timeout_seconds=3", f"postgres.url={POSTGRES}", "node.name=old"]
serve = [AMPORA, "serve", *(f"--set={setting}" for setting in settings)]
node = subprocess.Popen(serve, cwd=WORK, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
try:
    while socket.socket().connect_ex(("127.0.0.1", 4321)) != 0 or not ampora("cluster", "status", may_fail=True):
        time.sleep(0.2)
    run(create_access())
finally:
    node.terminate()
    node.wait()
dump = subprocess.check_output(["pg_dump", "--no-owner", "--no-privileges", "--inserts", "--rows-per-insert=50", POSTGRES], text=True)
# Lines that start with a backslash are commands that only some versions of psql know.
(OUTPUT / "postgres.sql").write_text("".join(line for line in dump.splitlines(True) if not line.startswith(("\\", "--", "\n"))))
shutil.rmtree(WORK)
