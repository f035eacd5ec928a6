apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: refrain
spec:
  template:
    spec:
      containers:
        - name: refrain
          env:
            - name: REFRAIN_INSECURE
              $patch: delete
            - name: REFRAIN_CONFIG
              value: /etc/refrain/refrain.toml
            - name: REFRAIN_TLS_CERT
              value: /etc/refrain/node.pem
            - name: REFRAIN_PEER_KEY_FILE
              value: /etc/refrain/peer.key
          # Kubernetes's gRPC probes do not support TLS.
          startupProbe:
            grpc: null
            httpGet: {path: /livez, port: clients, scheme: HTTPS}
          livenessProbe:
            grpc: null
            httpGet: {path: /livez, port: clients, scheme: HTTPS}
          readinessProbe:
            grpc: null
            httpGet: {path: /readyz, port: clients, scheme: HTTPS}
          volumeMounts:
            - name: node
              mountPath: /etc/refrain
              readOnly: true
      volumes:
        - name: node
          secret:
            secretName: refrain-node
            # 0440, because Refrain rejects world-readable secrets.
            defaultMode: 288
