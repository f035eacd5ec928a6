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
  {{- .Files.Get "files/refrain.rules.yaml" | replace `job="refrain"` (printf `job="%s"` $job) | fromYaml | toYaml | nindent 2 }}
{{- end }}
