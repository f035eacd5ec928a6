{{- if .Values.sync.enabled }}
{{- $sync := .Values.sync }}
{{- $name := printf "%s-sync" (include "refrain.name" .) }}
{{- $config := set (deepCopy $sync.config) "state_dir" "/state/refrain" }}
{{- $_ := set $config "health" (mergeOverwrite (dict "listen" "0.0.0.0:7412") ($config.health | default dict)) }}
{{- if $sync.ingress.enabled }}
{{- $webhooks := dict "allow_plaintext" true "public_url" (printf "https://%s" $sync.ingress.host) }}
{{- $_ := set $config "webhooks" (mergeOverwrite $webhooks ($config.webhooks | default dict) (dict "listen" "0.0.0.0:7411")) }}
{{- end }}
{{- $mounts := list (dict "name" "state" "mountPath" "/state") (dict "name" "config" "mountPath" "/etc/refrain/config" "readOnly" true) }}
{{- $volumes := list (dict "name" "config" "configMap" (dict "name" $name)) }}
{{- with $sync.existingSecret }}
{{- $mounts = append $mounts (dict "name" "secrets" "mountPath" "/etc/refrain/secrets" "readOnly" true) }}
{{- $volumes = append $volumes (dict "name" "secrets" "secret" (dict "secretName" . "defaultMode" 288)) }}
{{- end }}
{{- /* With `helm upgrade --reuse-values`, these values may be missing. */}}
{{- $mounts = concat $mounts ($sync.extraVolumeMounts | default list) }}
{{- $volumes = concat $volumes ($sync.extraVolumes | default list) }}
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "refrain.metadata" (list . "sync" "-sync") | nindent 2 }}
data:
  refrain-sync.toml: |
    {{- include "refrain.toml" $config | trim | nindent 4 }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  {{- include "refrain.metadata" (list . "sync" "-sync") | nindent 2 }}
spec:
  serviceName: {{ $name }}
  replicas: 1
  # Lets an update replace a pod that is failing. On early Kubernetes 1.35 releases, delete the pod.
  podManagementPolicy: Parallel
  selector:
    matchLabels:
      {{- include "refrain.selector" (list . "sync") | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "refrain.podLabels" (list . "sync") | nindent 8 }}
      annotations:
        checksum/config: {{ toJson $config | sha256sum }}
    spec:
      {{- include "refrain.clientPod" (dict "root" . "principal" "sync" "resources" $sync.resources "mounts" $mounts "volumes" $volumes
        "account" (include "refrain.ownAccountName" (list . "sync"))
        "env" $sync.extraEnv "container" (include "refrain.probes" $config.health.listen | fromYaml)
        "args" (list "sync" "--config=/etc/refrain/config/refrain-sync.toml")) | nindent 6 }}
  volumeClaimTemplates:
    - metadata:
        name: state
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.persistence.storageClass }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests:
            storage: {{ quote $sync.storage }}
---
# Headless, so that clients also reach any Postfix port in the configuration.
apiVersion: v1
kind: Service
metadata:
  {{- include "refrain.metadata" (list . "sync" "-sync") | nindent 2 }}
spec:
  clusterIP: None
  selector:
    {{- include "refrain.selector" (list . "sync") | nindent 4 }}
  ports:
    - {name: webhooks, port: 7411}
{{- if $sync.ingress.enabled }}
---
{{ include "refrain.ingress" (dict "root" . "component" "sync" "values" $sync.ingress "service" "-sync" "port" 7411 "paths" (dict "/" "Prefix")) }}
{{- end }}
{{- end }}
