{{- if not .Values.keys.existingSecret }}
{{- $name := include "refrain.secretName" (list . "keys") }}
{{- $data := (lookup "v1" "Secret" .Release.Namespace $name).data }}
{{- if and .Release.IsUpgrade (not $data) }}
{{- fail (printf "cannot read the Secret %s, and new keys would not match the stored data; restore the Secret, use --dry-run=server, or set keys.existingSecret" $name) }}
{{- end }}
apiVersion: v1
kind: Secret
metadata:
  {{- include "refrain.metadata" (list . "node" "-keys") | nindent 2 }}
  annotations:
    helm.sh/resource-policy: keep
# A tool that renders the chart without cluster access generates new keys. It cannot apply them.
immutable: true
data:
  {{- range compact (list "token.key" "peer.key" (include "refrain.linkKey" .)) }}
  {{ . }}: {{ get ($data | default dict) . | default (randBytes 32 | sha256sum | b64enc) }}
  {{- end }}
{{- end }}
