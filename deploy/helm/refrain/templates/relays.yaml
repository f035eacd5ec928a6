{{- range $name, $relay := .Values.relays }}
{{- $principal := printf "relay-%s" $name }}
{{- $listen := "0.0.0.0:7412" }}
{{- $args := list "relay" (print "--service=" (.service | default $principal)) (print "--metrics-listen=" $listen) }}
{{- range $key, $value := pick . "broker" "from" "to" "aside" "name" "namespace" "purpose" "region" "orderBy" }}
{{- $args = append $args (printf "--%s=%s" (kebabcase $key) $value) }}
{{- end }}
{{- range $key, $values := pick . "person" "passThrough" }}
{{- range $values }}{{ $args = append $args (printf "--%s=%s" (kebabcase $key) .) }}{{ end }}
{{- end }}
{{- range $key, $enabled := pick . "drop" "gate" "noStamp" }}
{{- if $enabled }}{{ $args = append $args (print "--" (kebabcase $key)) }}{{ end }}
{{- end }}
{{- with .schemaVersion }}{{ $args = append $args (printf "--schema-version=%d" (int .)) }}{{ end }}
{{- if not (or .aside .drop) }}{{ fail (printf "relays.%s requires aside or drop" $name) }}{{ end }}
{{- if eq (empty .broker) (empty .brokerSecret) }}
{{- fail (printf "relays.%s requires exactly one of broker and brokerSecret" $name) }}
{{- end }}
{{- if contains "@" (.broker | default "") }}
{{- fail (printf "relays.%s.broker contains credentials; use brokerSecret instead" $name) }}
{{- end }}
{{- $env := .extraEnv | default list }}
{{- with .brokerSecret }}
{{- $env = append $env (dict "name" "REFRAIN_BROKER" "valueFrom" (dict "secretKeyRef" .)) }}
{{- end }}
{{- $mounts := .extraVolumeMounts | default list }}
{{- $volumes := .extraVolumes | default list }}
{{- with .brokerConfigSecret }}
{{- $args = append $args (print "--broker-config=/etc/refrain/broker/" .key) }}
{{- $mounts = append $mounts (dict "name" "broker" "mountPath" "/etc/refrain/broker" "readOnly" true) }}
{{- $volumes = append $volumes (dict "name" "broker" "secret" (dict "secretName" .name "defaultMode" 288)) }}
{{- end }}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  {{- include "refrain.metadata" (list $ "relay" (print "-" $principal)) | nindent 2 }}
spec:
  replicas: {{ dig "replicas" 1 . }}
  selector:
    matchLabels:
      {{- include "refrain.selector" (list $ "relay") | nindent 6 }}
      refrain-relay: {{ quote $name }}
  template:
    metadata:
      labels:
        {{- include "refrain.podLabels" (list $ "relay") | nindent 8 }}
        refrain-relay: {{ quote $name }}
    spec:
      # A relay needs up to 50 seconds to finish its messages and disconnect.
      terminationGracePeriodSeconds: 70
      {{- include "refrain.clientPod" (dict "root" $ "principal" $principal "image" .image "args" $args
        "env" $env "mounts" $mounts "volumes" $volumes "container" (include "refrain.probes" $listen | fromYaml)
        "resources" (.resources | default (fromYaml "{requests: {cpu: 100m, memory: 128Mi}, limits: {memory: 1Gi}}"))) | nindent 6 }}
{{- end }}
{{- if .Values.relays }}
---
apiVersion: v1
kind: Service
metadata:
  {{- include "refrain.metadata" (list . "relay" "-relay") | nindent 2 }}
spec:
  clusterIP: None
  # A stalled relay is not ready, but must still be scraped.
  publishNotReadyAddresses: true
  selector:
    {{- include "refrain.selector" (list . "relay") | nindent 4 }}
  ports:
    - {name: health, port: 7412}
{{- end }}
