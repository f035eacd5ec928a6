{{- /* The first command needs a quorum, and the second fails if the cluster reports an alarm. */}}
{{- range $name, $args := dict "read" (list "purpose" "list") "status" (list "cluster" "status") }}
---
apiVersion: v1
kind: Pod
metadata:
  {{- include "refrain.metadata" (list $ "test" (printf "-test-%s" $name)) | nindent 2 }}
  annotations:
    helm.sh/hook: test
    helm.sh/hook-delete-policy: before-hook-creation
spec:
  restartPolicy: Never
  {{- include "refrain.clientPod" (dict "root" $ "principal" "jobs" "args" (append $args "--timeout=30s")) | nindent 2 }}
{{- end }}
