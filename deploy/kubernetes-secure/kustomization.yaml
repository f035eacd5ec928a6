# Adds TLS, a peer key and principals to ../kubernetes. docs/guides/kubernetes.md explains how to
# create the Secrets.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - ../kubernetes
patches:
  - path: statefulset-patch.yaml
  - target: {kind: Service, name: refrain|refrain-links}
    patch: '- {op: replace, path: /spec/ports/0/appProtocol, value: https}'
  - target: {kind: Service, name: refrain-peers}
    patch: '- {op: replace, path: /spec/ports/1/appProtocol, value: https}'
