"""Installs the Helm chart into a real API server, and runs its pods from the image: kubernetes.py IMAGE DIRECTORY

It must run in network, mount and PID namespaces of its own. There is no kubelet: each pod is a buildah container in a network
namespace, with the command, environment, volumes and service account that the StatefulSet in the API server describes.
"""

import base64
import json
import os
import shutil
import signal
import subprocess
import sys
import time
from pathlib import Path

CHART = Path("../deploy/helm").resolve()
IMAGE, HERE = sys.argv[1], Path(sys.argv[2])
SERVER = "192.0.2.1"
BUILDAH = ["buildah", "--root", str(HERE / "store"), "--runroot", str(HERE / "run"), "--storage-driver", "vfs"]
os.chdir(HERE)
HERE.chmod(0o755)
os.environ.update(HOME=str(HERE), KUBECONFIG=str(HERE / "kubeconfig"))


def run(*command):
    ran = subprocess.run(command, capture_output=True, text=True, timeout=120, check=False)
    if ran.returncode != 0:
        raise RuntimeError(f"{command}\n{ran.stdout}{ran.stderr}")
    assert "Warning" not in ran.stderr or command[0] == "buildah", ran.stderr
    return ran.stdout


def start(log, *command):
    with open(f"{log}.log", "a") as file:
        return subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=file, stderr=file, start_new_session=True)


def until(what, condition):
    last = None
    for _ in range(120):
        try:
            if condition():
                return
        except RuntimeError as error:
            last = error
        time.sleep(1)
    logs = "".join(f"--- {log}\n{log.read_text()[-3000:]}" for log in sorted(Path().glob("*.log")))
    sys.exit(f"waited in vain until {what}: {last}\n{logs}")


def get(kind, name):
    return json.loads(run("kubectl", "--namespace", "ha", "get", kind, name, "--output", "json"))


def start_api_server():
    run("sh", "-ec", f"mount -t tmpfs tmpfs /run; ip link set lo up; ip link add lan up type bridge; ip address add {SERVER}/24 dev lan")
    run("openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=api", "-addext", f"subjectAltName=IP:{SERVER}",
        "-keyout", "api.key", "-out", "api.crt")
    Path("tokens").write_text("t0ken,admin,1,system:masters\n")
    start("etcd", "etcd", "--data-dir", "etcd")
    start("api", "kube-apiserver", "--etcd-servers=http://127.0.0.1:2379", f"--advertise-address={SERVER}", "--authorization-mode=RBAC",
          "--tls-cert-file=api.crt", "--tls-private-key-file=api.key", "--token-auth-file=tokens", "--service-account-key-file=api.key",
          "--service-account-signing-key-file=api.key", "--service-account-issuer=test", "--service-cluster-ip-range=198.51.100.0/24")
    run("kubectl", "config", "set-cluster", "test", f"--server=https://{SERVER}:6443", "--certificate-authority=api.crt")
    run("kubectl", "config", "set-credentials", "admin", "--token=t0ken")
    run("kubectl", "config", "set-context", "test", "--cluster=test", "--user=admin")
    run("kubectl", "config", "use-context", "test")
    until("the API server is ready", lambda: run("kubectl", "get", "--raw", "/readyz"))


def install():
    run("kubectl", "create", "namespace", "ha")
    run("kubectl", "label", "namespace", "ha", "pod-security.kubernetes.io/warn=restricted")
    values = ["--set", "image.repository=quorumfence", "--set", "config=log_kept = 77", "--set", "secretName=files"]
    outside = ["--set", "addresses={a:30001,b:30002,c:30003}", "--set", "service.annotations[0].k=v", "--set", "storage.className=fast"]
    for more in ([], outside, [*outside, "--set", "service.type=NodePort"]):
        run("helm", "lint", "--strict", CHART, *values, *more)
        Path("rendered.yaml").write_text(run("helm", "template", "qf", CHART, "--namespace", "ha", *values, *more))
        run("kubectl", "--namespace", "ha", "apply", "--dry-run=server", "--validate=strict", "--filename", "rendered.yaml")
    # The agents need the node's own namespaces and directories, which "restricted" forbids.
    agents = ["--set", "agents.enabled=true", "--set", "agents.tokenSecret=token"]
    Path("rendered.yaml").write_text(run("helm", "template", "qf", CHART, *values, *outside, *agents))
    assert "daemonset.apps/qf-agent" in run("kubectl", "apply", "--dry-run=server", "--validate=strict", "--filename", "rendered.yaml")
    for wrong in ("replicas=2", "addresses={a:1}", "image.repository="):
        assert subprocess.run(["helm", "template", CHART, *values, "--set", wrong], capture_output=True, check=False).returncode != 0
    run("helm", "install", "qf", CHART, "--namespace", "ha", *values)
    return values


class Pod:
    def __init__(self, number):
        self.name, self.address, self.process = f"qf-{number}", f"192.0.2.{10 + number}", None
        run("sh", "-ec", f"ip netns add {self.name}; ip link add v{number} up master lan type veth peer eth0 netns {self.name}; "
            f"ip -n {self.name} address add {self.address}/24 dev eth0; ip -n {self.name} link set eth0 up; ip -n {self.name} link set lo up")
        self.container = run(*BUILDAH, "from", "--quiet", f"oci-archive:{IMAGE}").strip()
        template = get("statefulset", "qf")["spec"]["template"]["spec"]
        self.spec = template["containers"][0]
        token = run("kubectl", "--namespace", "ha", "create", "token", template["serviceAccountName"]).strip()
        self.files = {
            "account": {"token": token, "namespace": "ha", "ca.crt": Path("api.crt").read_text()},
            "config": get("configmap", "qf")["data"],
            "secrets": {"clouds.yaml": "mounted"},
        }
        hosts = "".join(f"192.0.2.{10 + other} qf-{other}.qf.ha.svc\n" for other in range(3))
        Path("hosts").write_text(hosts)
        self.mounts = [*self.spec["volumeMounts"], {"name": "account", "mountPath": "/run/secrets/kubernetes.io/serviceaccount"}]

    def command(self, *words):
        options = [f"--env={one['name']}={one.get('value', self.name)}" for one in self.spec["env"]]
        options += [f"--env=KUBERNETES_SERVICE_HOST={SERVER}", "--env=KUBERNETES_SERVICE_PORT=6443", f"--volume={HERE}/hosts:/etc/hosts"]
        options += [f"--volume={HERE / self.name / mount['name']}:{mount['mountPath']}" for mount in self.mounts]
        return ["nsenter", f"--net=/run/netns/{self.name}", *BUILDAH, "run", "--isolation=chroot", "--network=host", "--no-hosts",
                *options, self.container, "--", *words]

    def start(self):
        for mount in self.mounts:
            volume = HERE / self.name / mount["name"]
            volume.mkdir(parents=True, exist_ok=True)
            for name, text in self.files.get(mount["name"], {}).items():
                (volume / name).write_text(text)
            # What fsGroup does.
            run("sh", "-ec", f"chgrp -R 7420 {volume}; chmod -R g+rwX {volume}")
        self.process = start(self.name, "unshare", "--pid", "--fork", "--kill-child", "--mount-proc", *self.command(*self.spec["command"]))

    def kill(self):
        os.killpg(self.process.pid, signal.SIGKILL)
        self.process.wait()
        until(f"{self.name} has ended", lambda: "7420" not in run("ip", "netns", "exec", self.name, "ss", "-tln"))

    def is_ready(self):
        for probe in ("livenessProbe", "readinessProbe"):
            call = self.spec[probe]["httpGet"]
            port = next(port["containerPort"] for port in self.spec["ports"] if port["name"] == call["port"])
            run("curl", "--fail", "--silent", "--noproxy", "*", f"http://{self.address}:{port}{call['path']}")
        return True

    def ask(self, *words):
        return json.loads(run(*self.command("quorumfence", *words, "--output", "json")))["items"]


def until_voters(pods, newest):
    def vote():
        for pod in pods:
            assert pod.process.poll() is None, Path(f"{pod.name}.log").read_text()
        members = pods[1].ask("member", "list")
        return [(member["role"], member["answers"]) for member in members] == [("voter", True)] * 3 and members[-1]["id"] == newest

    until(f"three controllers vote, up to controller-{newest}", vote)
    until("all are ready", lambda: all(pod.is_ready() for pod in pods))
    return {pod.ask("status")[0]["clusterId"] for pod in pods}


start_api_server()
values = install()
pods = [Pod(number) for number in range(3)]
for pod in reversed(pods):
    pod.start()
cluster = until_voters(pods, 3)
assert len(cluster) == 1
assert "77" in run(*pods[0].command("quorumfence", "config", "show", "/var/lib/quorumfence/data/controller.toml"))
assert run(*pods[0].command("stat", "--format", "%a %u", "/tmp/secrets/clouds.yaml")) == "600 7420\n"

run("helm", "upgrade", "qf", CHART, "--namespace", "ha", *values)
assert cluster.copy().pop() in base64.b64decode(get("secret", "qf-operator")["data"]["operator.toml"]).decode()

# The first pod loses its volume. It replaces its old self, and founds no second cluster.
pods[0].kill()
shutil.rmtree(HERE / "qf-0" / "data")
pods[0].start()
assert until_voters(pods, 4) == cluster

for pod in pods:
    pod.kill()
for pod in pods:
    pod.start()
assert until_voters(pods, 4) == cluster

# The Secret loses its context and the first pod its volume, while the others are down. Their answers of before are still there.
for pod in pods:
    pod.kill()
run("kubectl", "--namespace", "ha", "patch", "secret", "qf-operator", "--type", "merge", "--patch", '{"data": {"operator.toml": null}}')
shutil.rmtree(HERE / "qf-0" / "data")
Path("qf-0.log").unlink()
pods[0].start()
until("the first pod waits", lambda: "before a new one is created: qf-1 qf-2" in Path("qf-0.log").read_text())
for pod in pods[1:]:
    pod.start()
assert until_voters(pods, 5) == cluster
