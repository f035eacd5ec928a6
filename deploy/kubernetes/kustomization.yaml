# For evaluation only: every pod that can reach a node has full access. Use ../kubernetes-secure or
# the Helm chart in production.
#
# Apply with `kubectl apply --namespace NAME --kustomize deploy/kubernetes`. Two one-time steps are
# separate: create the Secret (secret.example.yaml) first, and run the Job (init-job.yaml) last.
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
