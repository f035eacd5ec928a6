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
{{- $created := dict }}
{{- if (.Values.serviceAccount).create }}{{ $_ := set $created $shared "serviceAccount" }}{{ end }}
{{- range $component := list "backup" "sync" }}
{{- $values := get $.Values $component }}
{{- if $values.enabled }}
{{- $name := include "refrain.ownAccountName" (list $ $component) }}
{{- $key := print $component ".serviceAccount" }}
{{- if ($values.serviceAccount).create }}
{{- with get $created $name }}{{ fail (printf "%s and %s both create %s; rename one" . $key $name) }}{{ end }}
{{- $_ := set $created $name $key }}
{{- end }}
{{- include "refrain.serviceAccount" (dict "root" $ "component" $component "name" $name
  "values" $values.serviceAccount "key" $key) }}
{{- end }}
{{- end }}
