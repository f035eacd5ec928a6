{{- $grants := dict
  "admin" (list "check" "opt_out" "opt_in" "import" "watch" "audit" "registry" "override" "cluster" "metrics" "report" "erase" "erase_person" "evidence" "backup")
  "jobs" (list "cluster" "opt_out") }}
{{- if ge (int .Values.bringIn) 0 }}{{ $_ := set $grants "jobs" (concat $grants.jobs (list "backup" "import" "erase" "erase_person")) }}{{ end }}
{{- if .Values.backup.enabled }}{{ $_ := set $grants "backup" (list "backup" "evidence") }}{{ end }}
{{- if .Values.sync.enabled }}{{ $_ := set $grants "sync" (concat (list "check" "import" "watch") .Values.sync.extraPermissions) }}{{ end }}
{{- if .Values.monitoring.serviceMonitor }}{{ $_ := set $grants "metrics" (list "metrics") }}{{ end }}
{{- $relays := dict }}
{{- range $name, $relay := .Values.relays }}
  {{- $_ := set $relays (print "relay-" $name) $relay }}
  {{- $_ := set $grants (print "relay-" $name) (ternary (list "check") (list "check" "gate") (not .gate)) }}
{{- end }}
{{- $tokens := (lookup "v1" "Secret" .Release.Namespace (printf "%s-tokens" (include "refrain.name" .))).data | default dict }}
{{- $principals := list }}
{{- range $name, $permissions := $grants }}
  {{- $hash := get $.Values.tokens.sha256 $name }}
  {{- if $.Values.tokens.existingSecret }}
    {{- $hash = required (printf "tokens.existingSecret requires tokens.sha256.%s" $name) $hash }}
  {{- else }}
    {{- $_ := set $tokens $name (get $tokens $name | default (randBytes 32 | sha256sum | b64enc)) }}
    {{- $hash = get $tokens $name | b64dec | trim | sha256sum }}
  {{- end }}
  {{- $principal := dict "name" $name "token_sha256" $hash "services" (list $name) "grant" (list (dict "permissions" $permissions)) }}
  {{- with get $relays $name }}
    {{- $_ := set $principal "services" (list (.service | default $name)) }}
    {{- $_ := merge (first $principal.grant) (dict "namespaces" (list (.namespace | default "default")) "purposes" (list .purpose)) }}
  {{- end }}
  {{- $principals = append $principals $principal }}
{{- end }}
{{- range .Values.principals }}
  {{- if hasKey $grants .name }}{{ fail (printf "the chart already defines the principal %s" .name) }}{{ end }}
{{- end }}
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "refrain.metadata" (list . "node" "") | nindent 2 }}
data:
  refrain.toml: |
    {{- range .Values.issuers }}
    [[issuer]]
    {{- include "refrain.toml" . | trim | nindent 4 }}
    {{- end }}
    {{- range concat $principals .Values.principals }}
    [[principal]]
    {{- include "refrain.toml" . | trim | nindent 4 }}
    {{- end }}
  pages.toml: |
    # This comment lets you remove all settings, because nodes do not reload an empty file.
    {{- include "refrain.toml" .Values.pages | trim | nindent 4 }}
{{- if not .Values.tokens.existingSecret }}
---
apiVersion: v1
kind: Secret
metadata:
  {{- include "refrain.metadata" (list . "node" "-tokens") | nindent 2 }}
  annotations:
    helm.sh/resource-policy: keep
data: {{ toJson $tokens }}
{{- end }}
