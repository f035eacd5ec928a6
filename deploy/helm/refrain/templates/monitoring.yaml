{{- $name := include "refrain.name" . }}
{{- $job := printf "%s/%s" .Release.Namespace $name }}
{{- if .Values.monitoring.serviceMonitor }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  {{- include "refrain.metadata" (list . "node" "") | nindent 2 }}
    {{- with .Values.monitoring.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  selector:
    matchLabels:
      {{- include "refrain.selector" (list . "peers") | nindent 6 }}
  endpoints:
    - port: clients
      scheme: https
      interval: 15s
      authorization:
        credentials: {name: {{ include "refrain.secretName" (list . "tokens") }}, key: metrics}
      tlsConfig:
        serverName: {{ $name }}.{{ .Release.Namespace }}.svc
        ca:
          secret: {name: {{ include "refrain.secretName" (list . "tls") }}, key: ca.crt}
      relabelings:
        - {targetLabel: job, replacement: {{ $job }}}
        # Alerts follow a node across restarts, which change its IP address.
        - {targetLabel: instance, sourceLabels: [__meta_kubernetes_pod_name]}
{{- if .Values.relays }}
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  {{- include "refrain.metadata" (list . "relay" "-relay") | nindent 2 }}
    {{- with .Values.monitoring.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  selector:
    matchLabels:
      {{- include "refrain.selector" (list . "relay") | nindent 6 }}
  endpoints:
    - port: health
      interval: 15s
      relabelings:
        - {targetLabel: job, replacement: {{ $job }}/relay}
        - {targetLabel: instance, sourceLabels: [__meta_kubernetes_pod_name]}
        - {targetLabel: relay, sourceLabels: [__meta_kubernetes_pod_label_refrain_relay]}
{{- end }}
{{- end }}
{{- if .Values.monitoring.alertRules }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  {{- include "refrain.metadata" (list . "node" "") | nindent 2 }}
    {{- with .Values.monitoring.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  {{- /* A pod that cannot start is not a target, so RefrainRelayDown lists the expected relays. */}}
  {{- $down := list `up{job="refrain-relay"} == 0` }}
  {{- range $relay, $values := .Values.relays }}
  {{- if dig "replicas" 1 $values }}{{ $down = append $down (printf `absent(up{job="refrain-relay",relay=%q})` $relay) }}{{ end }}
  {{- end }}
  {{- .Files.Get "files/refrain.rules.yaml" | replace (first $down) (join " or " $down)
    | replace `job="refrain-relay"` (printf `job="%s/relay"` $job)
    | replace `job="refrain"` (printf `job="%s"` $job) | fromYaml | toYaml | nindent 2 }}
{{- end }}
