{{- if .Values.backup.enabled }}
{{- $backup := .Values.backup }}
{{- if eq (empty $backup.destination) (empty $backup.existingClaim) }}
{{- fail "set either backup.destination or backup.existingClaim" }}
{{- end }}
{{- /* The volume's root may contain lost+found. */}}
{{- $args := list "backup" ($backup.destination | default "/backup/refrain") "--follow" }}
{{- range $backup.recipients }}{{ $args = append $args (printf "--recipient=%s" .) }}{{ end }}
{{- with $backup.interval }}{{ $args = append $args (printf "--interval=%s" .) }}{{ end }}
{{- $pod := dict "root" . "principal" "backup" "args" $args "resources" ($backup.resources | default .Values.resources) }}
{{- $_ := set $pod "account" (include "refrain.ownAccountName" (list . "backup")) }}
{{- with $backup.existingClaim }}
{{- $_ := set $pod "mounts" (list (dict "name" "backup" "mountPath" "/backup")) }}
{{- $_ := set $pod "volumes" (list (dict "name" "backup" "persistentVolumeClaim" (dict "claimName" .))) }}
{{- end }}
{{- with $backup.envSecret }}
{{- $_ := set $pod "container" (dict "envFrom" (list (dict "secretRef" (dict "name" .)))) }}
{{- end }}
# Only one process may write to a destination. Unlike a Deployment, a StatefulSet guarantees that.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  {{- include "refrain.metadata" (list . "backup" "-backup") | nindent 2 }}
spec:
  serviceName: {{ include "refrain.name" . }}-backup
  replicas: 1
  # Lets an update replace a pod that is failing. On early Kubernetes 1.35 releases, delete the pod.
  podManagementPolicy: Parallel
  selector:
    matchLabels:
      {{- include "refrain.selector" (list . "backup") | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "refrain.podLabels" (list . "backup") | nindent 8 }}
    spec:
      {{- include "refrain.clientPod" $pod | nindent 6 }}
{{- end }}
