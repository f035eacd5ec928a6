# A cluster as earlier manifests deployed it: no TLS, no principals and only a token key.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - ../../../deploy/kubernetes
patches:
  - patch: |
      apiVersion: apps/v1
      kind: StatefulSet
      metadata: {name: refrain}
      spec:
        template:
          spec:
            containers:
              - name: refrain
                env:
                  - {name: REFRAIN_CONFIG, $patch: delete}
                  - {name: REFRAIN_TLS_CERT, $patch: delete}
                  - {name: REFRAIN_PEER_KEY_FILE, $patch: delete}
                  - {name: REFRAIN_INSECURE, value: "true"}
                  - {name: REFRAIN_SEPARATE_KEYS, value: "false"}
                startupProbe: {httpGet: null, grpc: {port: 7400, service: live}}
                livenessProbe: {httpGet: null, grpc: {port: 7400, service: live}}
                readinessProbe: {httpGet: null, grpc: {port: 7400}}
                volumeMounts:
                  - {mountPath: /etc/refrain, $patch: delete}
            volumes:
              - {name: node, $patch: delete}
