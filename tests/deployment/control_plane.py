"""A Kubernetes API server with its controllers, on a Docker network that has no route to other hosts."""

import json
from contextlib import ExitStack, contextmanager
from uuid import uuid4

from harness import attempt, free_port, run, running, wait_until

HOST = "kubernetes.default.svc.cluster.local"
CUSTOM_KINDS = {
    "cert-manager.io": ["Certificate", "Issuer"],
    "monitoring.coreos.com": ["ServiceMonitor", "PrometheusRule"],
}


class ControlPlane:
    def __init__(self, directory, network, gateway):
        self.directory, self.network, self.gateway = directory, network, gateway
        self.config = str(directory / "kubeconfig")

    def kubectl(self, *args, **options):
        return run("kubectl", *args, KUBECONFIG=self.config, **options)

    def get(self, *args):
        return json.loads(self.kubectl("get", *args, "-o", "json"))

    def apply(self, api_version, kind, name, namespace=None, **fields):
        metadata = {"name": name, "namespace": namespace}
        self.kubectl(
            "apply", "-f-", input=json.dumps({"apiVersion": api_version, "kind": kind, "metadata": metadata, **fields})
        )

    def helm(self, *args):
        return run("helm", *args, KUBECONFIG=self.config)


def free_url():
    return f"http://127.0.0.1:{free_port()}"


@contextmanager
def control_plane(directory, refrain):
    with ExitStack() as stack:

        def start(program, **flags):
            args = [f"--{name.replace('_', '-')}={value}" for name, value in flags.items()]
            stack.enter_context(running(program, *args, cwd=directory, log=directory / f"{program}.log"))

        network = f"refrain-test-{uuid4().hex[:8]}"
        run("docker", "network", "create", "--internal", network)
        stack.callback(run, "docker", "network", "rm", network)
        gateway = json.loads(run("docker", "network", "inspect", network))[0]["IPAM"]["Config"][0]["Gateway"]
        plane, token, etcd = ControlPlane(directory, network, gateway), uuid4().hex, free_url()
        run(refrain, "cert", HOST, gateway, cwd=directory)
        run("openssl", "genrsa", "-out", "accounts.key", cwd=directory)
        (directory / "tokens.csv").write_text(f"{token},admin,admin,system:masters\n")
        plane.kubectl(
            "config",
            "set-cluster",
            "test",
            f"--server=https://{gateway}",
            f"--certificate-authority={directory}/ca.pem",
        )
        plane.kubectl("config", "set-credentials", "test", f"--token={token}")
        plane.kubectl("config", "set-context", "test", "--cluster=test", "--user=test")
        plane.kubectl("config", "use-context", "test")
        defaults = {"apiVersion": "pod-security.admission.config.k8s.io/v1", "kind": "PodSecurityConfiguration"}
        plugin = {"name": "PodSecurity", "configuration": defaults | {"defaults": {"enforce": "restricted"}}}
        admission = {"apiVersion": "apiserver.config.k8s.io/v1", "kind": "AdmissionConfiguration", "plugins": [plugin]}
        (directory / "admission.json").write_text(json.dumps(admission))

        start("etcd", data_dir="etcd", listen_client_urls=etcd, advertise_client_urls=etcd, listen_peer_urls=free_url())
        start(
            "kube-apiserver",
            etcd_servers=etcd,
            bind_address=gateway,
            advertise_address=gateway,
            secure_port=443,
            tls_cert_file=f"{HOST}.pem",
            tls_private_key_file=f"{HOST}.pem",
            token_auth_file="tokens.csv",
            authorization_mode="RBAC",
            admission_control_config_file="admission.json",
            service_cluster_ip_range="10.96.0.0/16",
            service_account_issuer=f"https://{HOST}",
            service_account_key_file="accounts.key",
            service_account_signing_key_file="accounts.key",
        )
        wait_until(lambda: attempt("kubectl", "get", "--raw", "/readyz", KUBECONFIG=plane.config).returncode == 0)
        start(
            "kube-controller-manager",
            kubeconfig=plane.config,
            root_ca_file="ca.pem",
            leader_elect="false",
            secure_port=0,
            controllers="statefulset,job,serviceaccount,root-ca-cert-publisher,garbagecollector,namespace,pvc-protection",
        )
        for group, kinds in CUSTOM_KINDS.items():
            for kind in kinds:
                schema = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
                spec = {"group": group, "scope": "Namespaced", "names": {"kind": kind, "plural": f"{kind.lower()}s"}}
                spec["versions"] = [{"name": "v1", "served": True, "storage": True, "schema": schema}]
                plane.apply(
                    "apiextensions.k8s.io/v1", "CustomResourceDefinition", f"{kind.lower()}s.{group}", spec=spec
                )
        yield plane
