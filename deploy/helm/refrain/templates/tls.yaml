{{- $name := include "refrain.name" . }}
{{- $dnsNames := splitList "," (include "refrain.dnsNames" .) }}
{{- if and .Values.tls.existingSecret .Values.tls.certManager.enabled }}
{{- fail "set either tls.existingSecret or tls.certManager.enabled" }}
{{- else if .Values.tls.certManager.enabled }}
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  {{- include "refrain.metadata" (list . "node" "") | nindent 2 }}
spec:
  secretName: {{ $name }}-tls
  dnsNames: {{ toJson $dnsNames }}
  privateKey:
    algorithm: ECDSA
  issuerRef: {{ toJson (.Values.tls.certManager.issuerRef | default (dict "name" (printf "%s-ca" $name))) }}
{{- if not .Values.tls.certManager.issuerRef }}
---
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  {{- include "refrain.metadata" (list . "node" "-self-signed") | nindent 2 }}
spec:
  selfSigned: {}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  {{- include "refrain.metadata" (list . "node" "-ca") | nindent 2 }}
spec:
  secretName: {{ $name }}-ca
  isCA: true
  commonName: {{ $name }}-ca
  duration: 87600h
  privateKey:
    algorithm: ECDSA
    # Clients keep trusting a renewed CA certificate only if its key stays the same.
    rotationPolicy: Never
  issuerRef:
    name: {{ $name }}-self-signed
---
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  {{- include "refrain.metadata" (list . "node" "-ca") | nindent 2 }}
spec:
  ca:
    secretName: {{ $name }}-ca
{{- end }}
{{- else if not .Values.tls.existingSecret }}
{{- $data := (lookup "v1" "Secret" .Release.Namespace (printf "%s-tls" $name)).data }}
{{- if not $data }}
  {{- $ca := genCA (printf "%s-ca" $name) 3650 }}
  {{- $leaf := genSignedCert $name nil (concat $dnsNames) 3650 $ca }}
  {{- $data = dict "ca.crt" (b64enc $ca.Cert) "tls.crt" (b64enc $leaf.Cert) "tls.key" (b64enc $leaf.Key) }}
{{- end }}
apiVersion: v1
kind: Secret
metadata:
  {{- include "refrain.metadata" (list . "node" "-tls") | nindent 2 }}
  annotations:
    helm.sh/resource-policy: keep
type: kubernetes.io/tls
data: {{ toJson $data }}
{{- end }}
