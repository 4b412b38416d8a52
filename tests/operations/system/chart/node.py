"""A Kubernetes cluster without containers. It needs network, mount and PID namespaces of its own.

Each pod gets a network namespace and a root directory, in which its commands run as the pod's user.
"""

import base64
import json
import os
import re
import shutil
import ssl
import subprocess
import threading
import time
import urllib.request
from pathlib import Path

NODE = "10.78.0.1"


def shell(command):
    done = subprocess.run(["bash", "-eo", "pipefail", "-c", command], capture_output=True, text=True, timeout=300, check=False)
    assert done.returncode == 0, f"{command}\n{done.stdout}{done.stderr}"
    return done.stdout


def eventually(command):
    deadline = time.monotonic() + 240
    while True:
        try:
            return shell(command)
        except AssertionError:
            if time.monotonic() > deadline:
                raise
            time.sleep(1)


def api(path, method="GET", body=None):
    kind = "application/merge-patch+json" if method == "PATCH" else "application/json"
    headers = {"authorization": "Bearer token", "content-type": kind}
    data = None if body is None else json.dumps(body).encode()
    request = urllib.request.Request(f"https://{NODE}:6443/api/v1/{path}", data, headers, method=method)
    return json.load(urllib.request.urlopen(request, context=ssl.create_default_context(cafile="api.crt"), timeout=60))


def start(catena, directory):
    os.chdir(directory)
    os.environ.update(PATH=f"{directory}:{os.environ['PATH']}", KUBECONFIG=f"{directory}/kubeconfig", HOME=directory, no_proxy="*", NO_PROXY="*")
    os.symlink(catena, "catena")
    shell(f"""
        ip link set lo up; ip link add pods address 02:00:00:00:00:01 type bridge; ip address add {NODE}/24 dev pods; ip link set pods up
        mkdir -p /run/netns; mount -t tmpfs none /run/netns; echo 127.0.0.1 localhost >hosts; mount --bind hosts /etc/hosts
        openssl req -x509 -newkey rsa:2048 -nodes -keyout api.key -out api.crt -subj /CN=api -addext subjectAltName=IP:{NODE}
        echo token,admin,1,system:masters >tokens
        catena server >etcd.out 2>&1 &
        kube-apiserver --etcd-servers=http://127.0.0.1:2379 --bind-address={NODE} --advertise-address={NODE} --authorization-mode=RBAC \
            --endpoint-reconciler-type=none --tls-cert-file=api.crt --tls-private-key-file=api.key --token-auth-file=tokens \
            --service-account-key-file=api.key --service-account-signing-key-file=api.key --service-account-issuer=test >api.out 2>&1 &
        kubectl config set-cluster test --server=https://{NODE}:6443 --certificate-authority=api.crt
        kubectl config set-credentials test --token=token
        kubectl config set-context test --cluster=test --user=test; kubectl config use-context test""")
    eventually("kubectl get --raw /readyz")
    shell("""kube-controller-manager --kubeconfig=kubeconfig --secure-port=0 --leader-elect=false \
        --controllers=statefulset,job,cronjob,serviceaccount,pvc-protection,garbagecollector >controllers.out 2>&1 &""")
    threading.Thread(target=run_pods, daemon=True).start()


def run_pods():
    pods = {}
    while True:
        time.sleep(0.5)
        try:
            listed = api("pods")["items"]
            for pod in listed:
                uid = pod["metadata"]["uid"]
                if uid not in pods:
                    pods[uid] = Pod(pod, len(pods) + 2)
                pods[uid].step(pod)
            write_hosts([pods[pod["metadata"]["uid"]] for pod in listed])
        except OSError as error:
            print(f"the node tries again: {error}")


def write_hosts(pods):
    """A Service stands for its first pod that is ready."""
    lines = ["127.0.0.1 localhost"]
    for pod in pods:
        if service := pod.spec.get("subdomain"):
            client = f" {service}-client.{pod.namespace}.svc" if pod.is_ready else ""
            lines.append(f"{pod.address} {pod.name}.{service}.{pod.namespace}.svc{client}")
    with open("hosts", "r+") as file:
        file.write("\n".join(lines).ljust(4000, "\n"))


class Pod:
    def __init__(self, pod, number):
        self.name, self.namespace, self.spec = pod["metadata"]["name"], pod["metadata"]["namespace"], pod["spec"]
        self.path = f"namespaces/{self.namespace}/pods/{self.name}"
        self.netns, self.address = f"p{number}", f"10.78.0.{number}"
        self.containers = self.spec.get("initContainers", []) + self.spec["containers"]
        self.process, self.status, self.is_ready, self.is_stopping, self.restart_at = None, None, False, False, 0
        shell(f"""ip netns add {self.netns}; ip link add {self.netns} master pods up type veth peer eth0 netns {self.netns}
            ip -n {self.netns} address add {self.address}/24 dev eth0; ip -n {self.netns} link set eth0 up""")

    def step(self, pod):
        is_running = self.process is not None and self.process.poll() is None
        if "deletionTimestamp" in pod["metadata"]:
            self.is_ready = False
            if not is_running:
                api(self.path, "DELETE", {"gracePeriodSeconds": 0, "preconditions": {"uid": pod["metadata"]["uid"]}})
            elif not self.is_stopping:
                self.process.terminate()
                self.is_stopping = True
        elif "nodeName" not in pod["spec"]:
            self.claims()
            api(f"{self.path}/binding", "POST", {"metadata": {"name": self.name}, "target": {"name": "node"}})
        elif is_running:
            self.report("Running", self.probe())
        elif self.process and self.spec["restartPolicy"] == "Never":
            self.report("Failed" if self.process.returncode else "Succeeded", False)
        elif self.process:
            if self.process.returncode == 0 and len(self.containers) > 1:
                self.containers.pop(0)
            else:
                self.restart_at = time.monotonic() + 3
            self.process = None
            self.report("Running", False)
        elif time.monotonic() >= self.restart_at:
            self.run(self.containers[0])

    def probe(self):
        target = self.containers[0].get("readinessProbe", {}).get("httpGet")
        try:
            return bool(target) and urllib.request.urlopen(f"http://{self.address}:{target['port']}{target['path']}", timeout=1).status == 200
        except OSError:
            return False

    def report(self, phase, is_ready):
        self.is_ready = is_ready
        if self.status != (phase, is_ready):
            status = {"phase": phase, "conditions": [{"type": "Ready", "status": str(is_ready)}]}
            api(f"{self.path}/status", "PATCH", {"status": status})
            self.status = (phase, is_ready)

    def claims(self):
        """The directory of each persistent volume. A new claim gets an empty one."""
        directories = {}
        for volume in self.spec["volumes"]:
            if claim := volume.get("persistentVolumeClaim"):
                metadata = api(f"namespaces/{self.namespace}/persistentvolumeclaims/{claim['claimName']}")["metadata"]
                if "deletionTimestamp" in metadata:
                    raise OSError(f"{claim['claimName']} is being deleted")
                directories[volume["name"]] = f"volumes/{metadata['uid']}"
        return directories

    def secret(self, name, is_optional):
        found = api(f"namespaces/{self.namespace}/secrets?fieldSelector=metadata.name={name}")["items"]
        if not found and not is_optional:
            raise OSError(f"the Secret {name} is missing")
        return {key: base64.b64decode(value).decode() for secret in found for key, value in secret["data"].items()}

    def files(self, volume):
        if source := volume.get("secret"):
            data = self.secret(source["secretName"], source.get("optional"))
            return {item["path"]: data[item["key"]] for item in source["items"]} if "items" in source else data
        if "projected" in volume:
            token = api(f"namespaces/{self.namespace}/serviceaccounts/{self.spec['serviceAccountName']}/token", "POST", {})
            return {"token": token["status"]["token"], "namespace": self.namespace, "ca.crt": Path("api.crt").read_text()}
        return {}

    def variables(self, container):
        values = {"PATH": os.environ["PATH"], "KUBERNETES_SERVICE_HOST": NODE, "KUBERNETES_SERVICE_PORT": "6443"}
        for variable in container["env"]:
            source = variable.get("valueFrom", {})
            if reference := source.get("secretKeyRef"):
                value = self.secret(reference["name"], reference.get("optional")).get(reference["key"])
            elif field := source.get("fieldRef"):
                value = {"metadata.name": self.name, "status.podIP": self.address}[field["fieldPath"]]
            else:
                value = expand(variable["value"], values)
            if value is not None:
                values[variable["name"]] = value
        return values

    def run(self, container):
        root, user, claims = f"roots/{self.netns}-{container['name']}", self.spec["securityContext"]["runAsUser"], self.claims()
        steps = [f"mkdir -p {root}/etc {root}/usr/local/bin"]
        for source, target in [("hosts", "etc/hosts"), ("catena", "usr/local/bin/catena")]:
            steps.append(f"touch {root}/{target}; mount --bind {source} {root}/{target}")
        directories = {path: path for path in ["/lib", "/lib64", "/proc"] if os.path.exists(path)}
        for mount in container["volumeMounts"]:
            volume = next(volume for volume in self.spec["volumes"] if volume["name"] == mount["name"])
            directory = Path(claims.get(volume["name"], f"volumes/{self.netns}-{volume['name']}"))
            directory.mkdir(parents=True, exist_ok=True)
            shutil.chown(directory, user)
            for name, text in self.files(volume).items():
                (directory / name).write_text(text)
            directories[mount["mountPath"]] = directory
        steps += [f"mkdir -p {root}{target}; mount --bind {source} {root}{target}" for target, source in directories.items()]
        steps.append(f'exec chroot --userspec={user}:{user} {root} "$@"')
        variables = self.variables(container)
        command = [expand(word, variables) for word in container["command"] + container.get("args", [])]
        isolation = ["nsenter", f"--net=/run/netns/{self.netns}", "unshare", "--mount", "sh", "-ec", "\n".join(steps), "sh"]
        with open(f"{self.name}.log", "a") as log:
            self.process = subprocess.Popen(isolation + command, env=variables, stdin=subprocess.DEVNULL, stdout=log, stderr=log)


def expand(text, variables):
    return re.sub(r"\$\((\w+)\)", lambda match: variables[match[1]], text)
