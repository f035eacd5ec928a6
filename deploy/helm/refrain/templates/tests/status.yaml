{{- /* Every node must be ready, and the cluster must accept the token and report no alarm. */}}
{{- $tests := dict "status" (list "cluster" "status") }}
{{- range $index, $endpoint := splitList "," (include "refrain.endpoints" .) }}
{{- $_ := set $tests (printf "ready-%d" $index) (list "health" (printf "--endpoint=%s" $endpoint)) }}
{{- end }}
{{- range $name, $args := $tests }}
---
apiVersion: v1
kind: Pod
metadata:
  {{- $metadata := include "refrain.metadata" (list $ "test" (printf "-test-%s" $name)) | fromYaml }}
  {{- $labels := include "refrain.podLabels" (list $ "test") | fromYaml }}
  {{- mergeOverwrite $metadata (dict "labels" $labels) | toYaml | nindent 2 }}
  annotations:
    helm.sh/hook: test
    helm.sh/hook-delete-policy: before-hook-creation
spec:
  restartPolicy: Never
  {{- include "refrain.clientPod" (dict "root" $ "principal" "jobs" "args" (append $args "--timeout=30s")) | nindent 2 }}
{{- end }}
