{{/* Takes a map of root, component, values (the Ingress settings), service, port and paths. */}}
{{- define "refrain.ingress" -}}
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  {{- include "refrain.metadata" (list .root .component .service) | nindent 2 }}
  annotations: {{ toJson .values.annotations }}
spec:
  {{- with .values.className }}
  ingressClassName: {{ quote . }}
  {{- end }}
  tls:
    - hosts: [{{ quote .values.host }}]
      {{- with .values.tlsSecret }}
      secretName: {{ quote . }}
      {{- end }}
  rules:
    - host: {{ quote .values.host }}
      http:
        paths:
          {{- range $path, $type := .paths }}
          - path: {{ $path }}
            pathType: {{ $type }}
            backend:
              service:
                name: {{ include "refrain.name" $.root }}{{ $.service }}
                port:
                  number: {{ $.port }}
          {{- end }}
{{- end }}
