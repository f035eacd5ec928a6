{{- $name := include "refrain.name" . }}
{{- /* A hook would deadlock with `helm install --wait`, which waits for ready pods first. */}}
{{- if include "refrain.bootstraps" . }}
{{- $args := list "cluster" "init" "--if-needed" "--check-endpoints" "--timeout=2m" }}
{{- range untilStep 1 (int .Values.replicas) 1 }}
{{- $args = append $args (printf "--with=%s-%d.%s:7401" $name . (include "refrain.domain" $)) }}
{{- end }}
{{- $pod := include "refrain.clientPod" (dict "root" . "principal" "jobs" "args" $args) }}
apiVersion: batch/v1
kind: Job
metadata:
  {{- /* A Job cannot be changed, so a different one needs a new name. */}}
  {{- include "refrain.metadata" (list . "init" (printf "-init-%s" (print $pod .Release.Revision (.Values.podLabels | default "") | sha256sum | trunc 6))) | nindent 2 }}
spec:
  backoffLimit: 20
  template:
    metadata:
      labels:
        {{- include "refrain.podLabels" (list . "init") | nindent 8 }}
    spec:
      restartPolicy: OnFailure
      {{- $pod | nindent 6 }}
{{- end }}
{{- if ge (int .Values.bringIn) 0 }}
{{- $failed := printf "%s-%d" $name (int .Values.bringIn) }}
---
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "refrain.metadata" (list . "bring-in" (printf "-bring-in-%d" (int .Values.bringIn))) | nindent 2 }}
spec:
  # The failed node locks its data directory briefly on each attempt to start, and the other nodes
  # can take a minute to load the Job's permissions.
  backoffLimit: 20
  # Corruption and rejected opt-outs require manual intervention.
  podFailurePolicy:
    rules:
      - action: FailJob
        onExitCodes: {operator: In, values: [64, 65]}
  template:
    metadata:
      labels:
        {{- include "refrain.podLabels" (list . "bring-in") | nindent 8 }}
    spec:
      restartPolicy: Never
      # Most volumes can be mounted only on the machine to which they are attached.
      affinity:
        podAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels:
                    statefulset.kubernetes.io/pod-name: {{ $failed }}
      {{- include "refrain.clientPod" (dict "root" . "principal" "jobs"
        "args" (list "cluster" "bring-in" "/data" "--timeout=60s")
        "resources" (dict "requests" (dict "cpu" "50m" "memory" "64Mi") "limits" (.Values.resources.limits | default dict))
        "mounts" (list (dict "name" "data" "mountPath" "/data"))
        "volumes" (list (dict "name" "data" "persistentVolumeClaim" (dict "claimName" (printf "data-%s" $failed))))) | nindent 6 }}
{{- end }}
