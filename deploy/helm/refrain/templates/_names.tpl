{{/* The prefix of all object names. The limit leaves room for suffixes within 63 characters. */}}
{{- define "refrain.name" -}}
{{- $name := ternary .Release.Name (printf "%s-refrain" .Release.Name) (contains "refrain" .Release.Name) -}}
{{- if gt (len $name) 45 }}{{ fail "the release name is too long; use at most 37 characters" }}{{ end -}}
{{- $name -}}
{{- end }}

{{/* Takes a list of the root context and a component. */}}
{{- define "refrain.selector" -}}
app.kubernetes.io/name: refrain
app.kubernetes.io/instance: {{ (first .).Release.Name | quote }}
app.kubernetes.io/component: {{ last . }}
{{- end }}

{{/* Takes a list of the root context, a component and a suffix for the name. */}}
{{- define "refrain.metadata" -}}
{{- $root := first . -}}
name: {{ include "refrain.name" $root }}{{ last . }}
namespace: {{ $root.Release.Namespace | quote }}
labels:
  {{- include "refrain.selector" (initial .) | nindent 2 }}
  app.kubernetes.io/version: {{ $root.Chart.AppVersion | quote }}
  app.kubernetes.io/managed-by: {{ $root.Release.Service }}
{{- end }}

{{/* Takes a list of the root context and one of keys, tls and tokens. */}}
{{- define "refrain.secretName" -}}
{{- (get (first .).Values (last .)).existingSecret | default (printf "%s-%s" (include "refrain.name" (first .)) (last .)) -}}
{{- end }}

{{/* link.key, unless the keys' Secret lacks it. Adding one would break the links already sent. */}}
{{- define "refrain.linkKey" -}}
{{- $data := (lookup "v1" "Secret" .Release.Namespace (include "refrain.secretName" (list . "keys"))).data | default dict -}}
{{- if not .Values.keys.existingSecret -}}
{{- if or (hasKey $data "link.key") (not $data) }}link.key{{ end -}}
{{- else if and (hasKey $data "link.key") (not (get (.Values.settings | default dict) "link_key_file")) -}}
{{- fail "keys.existingSecret has a link.key, so set settings.link_key_file=/etc/refrain/keys/link.key. If the nodes have run without it, first append the token key to link.key, or sent unsubscribe links will fail" -}}
{{- end -}}
{{- end }}

{{/* Empty for the namespace's default account. With `--reuse-values`, the value may be missing. */}}
{{- define "refrain.serviceAccountName" -}}
{{- with .Values.serviceAccount -}}
{{- if .name }}{{ .name }}{{ else if .create }}{{ include "refrain.name" $ }}{{ end -}}
{{- end -}}
{{- end }}

{{/* Takes a list of the root context and a component. Empty unless that has its own account. */}}
{{- define "refrain.ownAccountName" -}}
{{- with (get (first .).Values (last .)).serviceAccount -}}
{{- if .name }}{{ .name }}{{ else if .create }}{{ include "refrain.name" (first $) }}-{{ last $ }}{{ end -}}
{{- end -}}
{{- end }}

{{/* The domain of the nodes' host names. */}}
{{- define "refrain.domain" -}}
{{ include "refrain.name" . }}-peers.{{ .Release.Namespace }}.svc
{{- end }}

{{- define "refrain.endpoints" -}}
{{- range $index := until (int .Values.replicas) -}}
{{ if $index }},{{ end }}https://{{ include "refrain.name" $ }}-{{ $index }}.{{ include "refrain.domain" $ }}:7400
{{- end -}}
{{- end }}

{{/* The names in the nodes' certificate, separated by commas. */}}
{{- define "refrain.dnsNames" -}}
{{- $name := include "refrain.name" . -}}
*.{{ include "refrain.domain" . }},{{ $name }}.{{ .Release.Namespace }}.svc,{{ $name }}-public.{{ .Release.Namespace }}.svc,localhost
{{- end }}

{{/*
Not empty if the Job that forms the cluster runs. Opt-outs may depend on any key that already exists,
so by default it runs only with new keys. Without cluster access, as in `helm template`, even a list
of Secrets is empty, and existing keys cannot be ruled out.
*/}}
{{- define "refrain.bootstraps" -}}
{{- if eq .Values.bootstrap "always" -}}
true
{{- else if and (eq .Values.bootstrap "install") .Release.IsInstall (not .Values.keys.existingSecret) -}}
{{- $hasAccess := lookup "v1" "Secret" .Release.Namespace "" -}}
{{- $hasKeys := lookup "v1" "Secret" .Release.Namespace (include "refrain.secretName" (list . "keys")) -}}
{{- if and $hasAccess (not $hasKeys) }}true{{ end -}}
{{- end -}}
{{- end }}
