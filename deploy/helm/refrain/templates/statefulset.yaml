{{- $name := include "refrain.name" . }}
{{- $host := printf "$(POD_NAME).%s" (include "refrain.domain" .) }}
{{- $settings := dict
  "config" "/etc/refrain/config/refrain.toml"
  "pages" "/etc/refrain/config/pages.toml"
  "data" "/data"
  "join" true
  "listen" "0.0.0.0:7400"
  "peer_listen" "0.0.0.0:7401"
  "public_listen" "0.0.0.0:7402"
  "advertise" (printf "%s:7400" $host)
  "peer_advertise" (printf "%s:7401" $host)
  "tls_cert" "/etc/refrain/tls/tls.crt"
  "tls_key" "/etc/refrain/tls/tls.key"
  "token_key_file" "/etc/refrain/keys/token.key"
  "peer_key_file" "/etc/refrain/keys/peer.key"
  "log_format" "json" }}
{{- if include "refrain.linkKey" . }}
{{- $_ := set $settings "link_key_file" "/etc/refrain/keys/link.key" }}
{{- end }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  {{- include "refrain.metadata" (list . "node" "") | nindent 2 }}
spec:
  serviceName: {{ $name }}-peers
  replicas: {{ .Values.replicas }}
  # No pod is ready until the cluster has formed. Updates still replace one pod at a time.
  podManagementPolicy: Parallel
  # With Parallel, some Kubernetes versions ignore this during updates.
  minReadySeconds: 10
  selector:
    matchLabels:
      {{- include "refrain.selector" (list . "node") | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "refrain.podLabels" (list . "node") | nindent 8 }}
      {{- with .Values.podAnnotations }}
      annotations: {{ toJson . }}
      {{- end }}
    spec:
      {{- include "refrain.pod" (dict "root" .) | nindent 6 }}
      {{- with .Values.priorityClassName }}
      priorityClassName: {{ quote . }}
      {{- end }}
      # Must exceed drain_delay_ms plus drain_timeout_ms.
      terminationGracePeriodSeconds: 30
      {{- if .Values.requireSeparateMachines }}
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels:
                  {{- include "refrain.selector" (list . "node") | nindent 18 }}
      {{- end }}
      topologySpreadConstraints:
        {{- range list "kubernetes.io/hostname" "topology.kubernetes.io/zone" }}
        - topologyKey: {{ . }}
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              {{- include "refrain.selector" (list $ "node") | nindent 14 }}
        {{- end }}
      containers:
        - {{ include "refrain.container" (dict "root" .) | indent 10 | trim }}
          args: [serve]
          ports:
            - {name: clients, containerPort: 7400}
            - {name: peers, containerPort: 7401}
            - {name: public, containerPort: 7402}
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            {{- range $key, $value := mergeOverwrite $settings .Values.settings }}
            - name: REFRAIN_{{ upper $key }}
              value: {{ ternary $value (toJson $value) (kindIs "string" $value) | quote }}
            {{- end }}
            # For commands that are run with `kubectl exec`.
            - name: REFRAIN_ENDPOINT
              value: https://{{ $host }}:7400
            - name: REFRAIN_CA_FILE
              value: /etc/refrain/tls/ca.crt
          # Kubernetes's gRPC probes do not support TLS.
          startupProbe:
            httpGet: {path: /livez, port: clients, scheme: HTTPS}
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 150
          # A restart would not fix a lost quorum, so liveness ignores it.
          livenessProbe:
            httpGet: {path: /livez, port: clients, scheme: HTTPS}
            periodSeconds: 10
            timeoutSeconds: 5
          readinessProbe:
            httpGet: {path: /readyz, port: clients, scheme: HTTPS}
            periodSeconds: 3
            timeoutSeconds: 2
            failureThreshold: 2
          resources: {{ toJson .Values.resources }}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: config, mountPath: /etc/refrain/config, readOnly: true}
            - {name: keys, mountPath: /etc/refrain/keys, readOnly: true}
            - {name: tls, mountPath: /etc/refrain/tls, readOnly: true}
            - {name: kubernetes-ca, mountPath: /var/run/secrets/kubernetes.io/serviceaccount, readOnly: true}
            {{- with .Values.extraVolumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
      volumes:
        - name: config
          configMap:
            name: {{ $name }}
        {{- range list "keys" "tls" }}
        - name: {{ . }}
          secret:
            secretName: {{ include "refrain.secretName" (list $ .) }}
            # 0440, because Refrain rejects world-readable secrets.
            defaultMode: 288
        {{- end }}
        # Verifying service account tokens requires the API server's CA, but no token.
        - name: kubernetes-ca
          configMap:
            name: kube-root-ca.crt
        {{- with .Values.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.persistence.storageClass }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests:
            storage: {{ quote .Values.persistence.size }}
{{- if gt (int .Values.replicas) 1 }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  {{- include "refrain.metadata" (list . "node" "") | nindent 2 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      {{- include "refrain.selector" (list . "node") | nindent 6 }}
{{- end }}
