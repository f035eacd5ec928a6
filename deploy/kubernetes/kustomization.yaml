# Three nodes with TLS and principals. Two one-time steps are separate: create the Secrets first,
# and run init-job.yaml last. docs/guides/kubernetes.md has the commands.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - services.yaml
  - statefulset.yaml
  - disruption-budget.yaml
  - network-policy.yaml
# Your registry's location for the image built by `deploy/build-image.sh`.
images:
  - name: refrain
    newName: registry.example.org/refrain
    newTag: 0.1.0
