"""A minimal stand-in for the kubelet. It runs the API server's pods in Docker and reports their status."""

import base64
import json
import os
import re
import threading
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime

from control_plane import HOST
from harness import attempt, probe, run


class Kubelet:
    def __init__(self, plane, image, directory):
        self.plane, self.image, self.directory = plane, image, directory
        self.pods, self.addresses, self.objects = {}, {}, {}
        self._stop, self._pool = threading.Event(), ThreadPoolExecutor()
        self._loop = self._pool.submit(self._run)

    def close(self):
        self._stop.set()
        try:
            self._loop.result()
        finally:
            for uid, pod in self.pods.items():
                logs = attempt("docker", "logs", "--tail", "15", uid)
                print(f"--- {pod['metadata']['name']}\n{logs.stdout}{logs.stderr}")
            if self.pods:
                run("docker", "rm", "--force", "--volumes", *self.pods)

    def find(self, kind, namespace, name):
        return self.objects[kind, namespace, name]

    def claim(self, namespace, name):
        """Returns the directory of a PersistentVolumeClaim, with the permissions that `fsGroup` gives it."""
        path = self.directory / self.find("PersistentVolumeClaim", namespace, name)["metadata"]["uid"]
        if not path.exists():
            path.mkdir()
            os.chown(path, 0, 65532)
            path.chmod(0o2775)
        return path

    def _run(self):
        while not self._stop.wait(0.5):
            items = self.plane.get("pods,secrets,configmaps,services,pvc", "--all-namespaces")["items"]
            self.objects = {(one["kind"], one["metadata"]["namespace"], one["metadata"]["name"]): one for one in items}
            pods = {one["metadata"]["uid"]: one for one in items if one["kind"] == "Pod"}
            for uid in self.pods.keys() - pods.keys():
                run("docker", "stop", "--timeout", str(self.pods[uid]["spec"]["terminationGracePeriodSeconds"]), uid)
                run("docker", "rm", "--volumes", uid)
                metadata = self.pods.pop(uid)["metadata"]
                self.addresses.pop((metadata["namespace"], metadata["name"]), None)
            for uid, pod in pods.items():
                if pod["status"]["phase"] not in ("Succeeded", "Failed"):
                    self._sync(uid, pod)

    def _sync(self, uid, pod):
        try:
            mounts, environment = self._mounts(uid, pod), self._environment(pod)
        except KeyError:
            return  # Like the real kubelet, wait for the missing object.
        if uid not in self.pods:
            self._create(uid, pod, mounts, environment)
        (state,) = json.loads(run("docker", "inspect", uid))
        is_running, status = state["State"]["Running"], state["State"]["ExitCode"]
        name, namespace = pod["metadata"]["name"], pod["metadata"]["namespace"]
        address = self.addresses[namespace, name] = state["NetworkSettings"]["Networks"][self.plane.network][
            "IPAddress"
        ]
        phase, policy = "Running", pod["spec"]["restartPolicy"]
        if not is_running and (policy == "Always" or (policy == "OnFailure" and status)):
            attempt("docker", "start", uid)
        elif not is_running:
            phase = "Failed" if status else "Succeeded"
        ready = str(is_running and self._passes_probes(uid, pod["spec"]["containers"][0], address))
        if (phase, [ready]) != (pod["status"]["phase"], [one["status"] for one in pod["status"].get("conditions", [])]):
            condition = {"type": "Ready", "status": ready, "lastTransitionTime": f"{datetime.now(UTC):%FT%TZ}"}
            patch = json.dumps({"metadata": {"uid": uid}, "status": {"phase": phase, "conditions": [condition]}})
            # This fails if the pod has been deleted meanwhile.
            args = ["-n", namespace, "patch", "pod", name, "--subresource=status", "--type=merge", "-p", patch]
            attempt("kubectl", *args, KUBECONFIG=self.plane.config)

    def _passes_probes(self, uid, container, address):
        if "grpc" in container.get("readinessProbe", {}):
            return attempt("docker", "exec", uid, "/refrain", "health").returncode == 0
        ports = {port["name"]: port["containerPort"] for port in container.get("ports", [])}
        probes = [container[name]["httpGet"] for name in container if name.endswith("Probe")]
        urls = [f"{one['scheme'].lower()}://{address}:{ports[one['port']]}{one['path']}" for one in probes]
        return all(probe(url, timeout=20)[0] == 200 for url in urls)

    def _create(self, uid, pod, mounts, environment):
        spec, namespace = pod["spec"], pod["metadata"]["namespace"]
        (container,), security = spec["containers"], spec["securityContext"]
        args = ["--name", uid, "--network", self.plane.network, "--add-host", f"{HOST}:{self.plane.gateway}"]
        args += ["--user", f"{security['runAsUser']}:{security['runAsGroup']}", "--cap-drop=ALL", "--no-healthcheck"]
        args += [f"--read-only={container['securityContext']['readOnlyRootFilesystem']}"]
        args += [f"--memory={container['resources']['limits']['memory'].rstrip('i')}"]
        args += [f"--volume={mount}" for mount in mounts] + [
            f"--env={name}={value}" for name, value in environment.items()
        ]
        labels = pod["metadata"].get("labels", {}).items()
        for (kind, within, name), service in self.objects.items():
            if (kind, within) == ("Service", namespace) and service["spec"]["selector"].items() <= labels:
                args.append(f"--network-alias={name}.{namespace}.svc")
                # A pod that is not ready has a DNS name only if its Service publishes it.
                if spec.get("subdomain") == name and service["spec"].get("publishNotReadyAddresses"):
                    args += [f"--network-alias={spec['hostname']}.{name}{end}" for end in ("", f".{namespace}.svc")]
        run("docker", "run", "--detach", *args, self.image, *(expand(arg, environment) for arg in container["args"]))
        self.pods[uid] = pod

    def _environment(self, pod):
        (container,), variables = pod["spec"]["containers"], {}
        for source in container.get("envFrom", []):
            ((kind, reference),) = source.items()
            try:
                entries = self._entries(pod["metadata"]["namespace"], {kind.removesuffix("Ref"): reference})
            except KeyError:
                if reference.get("optional"):
                    continue
                raise
            variables |= {name: value.decode() for name, value in entries.items()}
        for variable in container.get("env", []):
            if source := variable.get("valueFrom"):
                variables[variable["name"]] = pod["metadata"][source["fieldRef"]["fieldPath"].removeprefix("metadata.")]
            else:
                variables[variable["name"]] = expand(variable.get("value", ""), variables)
        return variables

    def _entries(self, namespace, source):
        if reference := source.get("secret"):
            data = self.find("Secret", namespace, reference.get("secretName") or reference["name"])["data"]
            data = {key: base64.b64decode(value) for key, value in data.items()}
        else:
            reference = source["configMap"]
            data = {
                key: value.encode()
                for key, value in self.find("ConfigMap", namespace, reference["name"])["data"].items()
            }
        return {item["path"]: data[item["key"]] for item in reference["items"]} if "items" in reference else data

    def _mounts(self, uid, pod):
        """Writes or updates the pod's volumes, and returns Docker's arguments for them."""
        namespace, paths = pod["metadata"]["namespace"], {}
        for volume in pod["spec"].get("volumes", []):
            if claim := volume.get("persistentVolumeClaim"):
                paths[volume["name"]] = self.claim(namespace, claim["claimName"])
                continue
            path = paths[volume["name"]] = self.directory / uid / volume["name"]
            path.mkdir(parents=True, exist_ok=True)
            settings = volume.get("projected") or volume.get("secret") or volume["configMap"]
            for source in settings.get("sources", [volume]):
                for name, content in self._entries(namespace, source).items():
                    if not (path / name).exists() or (path / name).read_bytes() != content:
                        (path / ".new").write_bytes(content)
                        os.chown(path / ".new", 0, pod["spec"]["securityContext"].get("fsGroup", 0))
                        (path / ".new").chmod(settings["defaultMode"])
                        (path / ".new").replace(path / name)
        mounts = pod["spec"]["containers"][0].get("volumeMounts", [])
        return [f"{paths[one['name']]}:{one['mountPath']}:{'ro' if one.get('readOnly') else 'rw'}" for one in mounts]


def expand(text, variables):
    return re.sub(r"\$\((\w+)\)", lambda match: variables.get(match[1], match[0]), text)
