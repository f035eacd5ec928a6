{{- define "refrain.allowedClients" -}}
- podSelector:
    matchLabels:
      app.kubernetes.io/name: refrain
      app.kubernetes.io/instance: {{ quote .Release.Name }}
- podSelector:
    matchLabels: {refrain-client: "true"}
- podSelector:
    matchLabels: {refrain-client: "true"}
  namespaceSelector:
    matchLabels: {refrain-client: "true"}
{{- with .Values.networkPolicy.clients }}
{{ toYaml . }}
{{- end }}
{{- end }}
{{- if .Values.networkPolicy.enabled }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  {{- include "refrain.metadata" (list . "node" "") | nindent 2 }}
spec:
  podSelector:
    matchLabels:
      {{- include "refrain.selector" (list . "node") | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - ports: [{port: 7401}]
      from:
        - podSelector:
            matchLabels:
              {{- include "refrain.selector" (list . "node") | nindent 14 }}
    - ports: [{port: 7400}]
      from:
        {{- include "refrain.allowedClients" . | nindent 8 }}
    # This port serves only the public pages.
    - ports: [{port: 7402}]
{{- if .Values.relays }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  {{- include "refrain.metadata" (list . "relay" "-relay") | nindent 2 }}
spec:
  podSelector:
    matchLabels:
      {{- include "refrain.selector" (list . "relay") | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - ports: [{port: 7412}]
      from:
        {{- include "refrain.allowedClients" . | nindent 8 }}
{{- end }}
{{- if .Values.sync.enabled }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  {{- include "refrain.metadata" (list . "sync" "-sync") | nindent 2 }}
spec:
  podSelector:
    matchLabels:
      {{- include "refrain.selector" (list . "sync") | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    # The Postfix policy service does not authenticate its callers.
    - from:
        {{- include "refrain.allowedClients" . | nindent 8 }}
    {{- if .Values.sync.ingress.enabled }}
    - ports: [{port: 7411}]
    {{- end }}
{{- end }}
{{- end }}
