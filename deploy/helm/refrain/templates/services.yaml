apiVersion: v1
kind: Service
metadata:
  {{- include "refrain.metadata" (list . "node" "") | nindent 2 }}
spec:
  selector:
    {{- include "refrain.selector" (list . "node") | nindent 4 }}
  ports:
    - {name: clients, port: 7400, targetPort: clients, appProtocol: https}
---
# Gives each pod a DNS name. Nodes must reach each other before they can become ready.
apiVersion: v1
kind: Service
metadata:
  {{- include "refrain.metadata" (list . "peers" "-peers") | nindent 2 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    {{- include "refrain.selector" (list . "node") | nindent 4 }}
  ports:
    - {name: clients, port: 7400, targetPort: clients, appProtocol: https}
    - {name: peers, port: 7401, targetPort: peers}
---
# Includes nodes that are not ready, because a node without a quorum still spools unsubscribes.
apiVersion: v1
kind: Service
metadata:
  {{- include "refrain.metadata" (list . "node" "-public") | nindent 2 }}
spec:
  publishNotReadyAddresses: true
  selector:
    {{- include "refrain.selector" (list . "node") | nindent 4 }}
  ports:
    - {name: https, port: 7402, targetPort: public, appProtocol: https}
{{- if .Values.ingress.enabled }}
---
{{- /* Some controllers reject a dot in an exact path. */}}
{{- $paths := dict "/u" "Prefix" "/.well-known/gpc.json" "ImplementationSpecific" }}
{{ include "refrain.ingress" (dict "root" . "component" "node" "values" .Values.ingress "service" "-public" "port" 7402 "paths" $paths) }}
{{- end }}
