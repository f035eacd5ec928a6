{{/* Renders a map as a TOML document. Helm's toToml would write integers as floats. */}}
{{- define "refrain.toml" -}}
{{- range $key, $value := . }}
{{ toJson $key }} = {{ include "refrain.tomlValue" (list $value) }}
{{- end }}
{{- end }}

{{- define "refrain.tomlValue" -}}
{{- $value := first . -}}
{{- $parts := list -}}
{{- if kindIs "map" $value -}}
  {{- range $key, $item := $value -}}
    {{- $parts = append $parts (printf "%s = %s" (toJson $key) (include "refrain.tomlValue" (list $item))) -}}
  {{- end -}}
  {{- printf "{ %s }" (join ", " $parts) -}}
{{- else if kindIs "slice" $value -}}
  {{- range $item := $value -}}
    {{- $parts = append $parts (include "refrain.tomlValue" (list $item)) -}}
  {{- end -}}
  {{- printf "[%s]" (join ", " $parts) -}}
{{- else -}}
  {{- toJson $value -}}
{{- end -}}
{{- end }}
