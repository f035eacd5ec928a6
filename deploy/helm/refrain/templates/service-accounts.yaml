{{- /* Takes a map of root, component, name, values, and key for the path of the values. */}}
{{- define "refrain.serviceAccount" }}
{{- if (.values).create }}
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ quote .name }}
  {{- omit (include "refrain.metadata" (list .root .component "") | fromYaml) "name" | toYaml | nindent 2 }}
  annotations: {{ toJson (.values.annotations | default dict) }}
{{- else if (.values).annotations }}
{{- fail (printf "%s.annotations requires %s.create" .key .key) }}
{{- end }}
{{- end }}
{{- $shared := include "refrain.serviceAccountName" . }}
{{- include "refrain.serviceAccount" (dict "root" . "component" "node" "name" $shared
  "values" .Values.serviceAccount "key" "serviceAccount") }}
{{- if .Values.sync.enabled }}
{{- $sync := include "refrain.syncAccountName" . }}
{{- if and (eq $sync $shared) (.Values.serviceAccount).create (.Values.sync.serviceAccount).create }}
{{- fail (printf "serviceAccount and sync.serviceAccount both create %s; rename one" $sync) }}
{{- end }}
{{- include "refrain.serviceAccount" (dict "root" . "component" "sync" "name" $sync
  "values" .Values.sync.serviceAccount "key" "sync.serviceAccount") }}
{{- end }}
