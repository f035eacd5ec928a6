{{/* Takes a list of the root context and a component. */}}
{{- define "refrain.podLabels" -}}
{{- $selector := include "refrain.selector" . -}}
{{ $selector }}
{{- range $key, $value := (first .).Values.podLabels }}
{{- if hasKey (fromYaml $selector) $key }}
{{- fail (printf "podLabels cannot set %s, which the chart's selectors use; remove it" $key) }}
{{- end }}
{{ quote $key }}: {{ quote $value }}
{{- end }}
{{- end }}

{{/* The fields that all pods share. Takes a map of root and optionally account. */}}
{{- define "refrain.pod" -}}
{{- with .account | default (include "refrain.serviceAccountName" .root) -}}
serviceAccountName: {{ quote . }}
{{- /* Kubernetes restores a removed name from this alias, so an upgrade must remove both. */}}
serviceAccount: {{ quote . }}
{{ end -}}
automountServiceAccountToken: false
enableServiceLinks: false
securityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile:
    type: RuntimeDefault
{{- with .root.Values.image.pullSecrets }}
imagePullSecrets:
  {{- range . }}
  - name: {{ quote . }}
  {{- end }}
{{- end }}
nodeSelector: {{ toJson .root.Values.nodeSelector }}
tolerations: {{ toJson .root.Values.tolerations }}
{{- end }}

{{/* The fields that all containers share. Takes a map of root and optionally image. */}}
{{- define "refrain.container" -}}
{{- $image := merge (dict) (.image | default dict) .root.Values.image -}}
name: refrain
image: "{{ $image.repository }}:{{ $image.tag | default .root.Chart.AppVersion }}"
imagePullPolicy: {{ $image.pullPolicy }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities:
    drop: [ALL]
{{- end }}

{{/*
The spec of a pod that calls the nodes. It receives the CA certificate and only its own token. Takes
a map of root, principal and args, and optionally account, image, resources, env, mounts, volumes,
and container for other container fields.
*/}}
{{- define "refrain.clientPod" -}}
{{ include "refrain.pod" . }}
containers:
  - {{ include "refrain.container" . | indent 4 | trim }}
    args: {{ toJson (append .args "--token-file=/etc/refrain/client/token") }}
    env:
      - name: REFRAIN_ENDPOINT
        value: {{ include "refrain.endpoints" .root }}
      - name: REFRAIN_CA_FILE
        value: /etc/refrain/client/ca.crt
      {{- with .env }}
      {{- toYaml . | nindent 6 }}
      {{- end }}
    {{- with .container }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
    resources: {{ toJson (.resources | default (fromYaml "{requests: {cpu: 50m, memory: 64Mi}, limits: {memory: 256Mi}}")) }}
    volumeMounts:
      - name: client
        mountPath: /etc/refrain/client
        readOnly: true
      {{- with .mounts }}
      {{- toYaml . | nindent 6 }}
      {{- end }}
volumes:
  - name: client
    projected:
      # 0440, because Refrain rejects world-readable secrets.
      defaultMode: 288
      sources:
        - secret:
            name: {{ include "refrain.secretName" (list .root "tls") }}
            items: [{key: ca.crt, path: ca.crt}]
        - secret:
            name: {{ include "refrain.secretName" (list .root "tokens") }}
            items: [{key: {{ .principal }}, path: token}]
  {{- with .volumes }}
  {{- toYaml . | nindent 2 }}
  {{- end }}
{{- end }}

{{/*
Takes the health listener's address. No probe uses /healthz, because one unhealthy connector must
not restart the others or cut off their webhooks.
*/}}
{{- define "refrain.probes" -}}
ports:
  - {name: health, containerPort: {{ splitList ":" . | last | int }}}
# Loading a large state can take a minute.
startupProbe:
  httpGet: {path: /livez, port: health, scheme: HTTP}
  periodSeconds: 2
  timeoutSeconds: 2
  failureThreshold: 150
livenessProbe:
  httpGet: {path: /livez, port: health, scheme: HTTP}
  periodSeconds: 10
  timeoutSeconds: 5
  failureThreshold: 6
readinessProbe:
  httpGet: {path: /readyz, port: health, scheme: HTTP}
  periodSeconds: 3
  timeoutSeconds: 5
{{- end }}
