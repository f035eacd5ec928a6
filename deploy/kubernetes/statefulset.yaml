# Three nodes, each with its own volume and a stable name.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: refrain
  labels:
    app.kubernetes.io/name: refrain
spec:
  serviceName: refrain-peers
  # Scaling does not change membership. Also run `refrain cluster add` or `refrain cluster remove`.
  replicas: 3
  # Start all pods together, because none is ready until the cluster is initialized. Updates still
  # roll one pod at a time.
  podManagementPolicy: Parallel
  updateStrategy:
    type: RollingUpdate
    # Without a quorum, a rolling update stalls even if it would restore the quorum. In that case,
    # delete the pods (see docs/guides/kubernetes.md). This setting ensures that they are recreated
    # with the new configuration.
    rollingUpdate:
      partition: 0
  minReadySeconds: 10
  # Never delete data volumes automatically.
  persistentVolumeClaimRetentionPolicy:
    whenDeleted: Retain
    whenScaled: Retain
  selector:
    matchLabels:
      app.kubernetes.io/name: refrain
  template:
    metadata:
      labels:
        app.kubernetes.io/name: refrain
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      # Must exceed drain_delay_ms plus drain_timeout_ms.
      terminationGracePeriodSeconds: 30
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile:
          type: RuntimeDefault
      # Run one voter per machine, so that a single machine failure cannot break the quorum. If
      # there are too few machines, a pod stays pending.
      topologySpreadConstraints:
        - maxSkew: 1
          # Keep this equal to `replicas`.
          minDomains: 3
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: DoNotSchedule
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: refrain
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: refrain
      containers:
        - name: refrain
          image: refrain
          args: [serve]
          ports:
            - name: clients
              containerPort: 7400
            - name: peers
              containerPort: 7401
          # Names the link key file, which a new cluster requires. An existing cluster without one
          # uses its token key.
          envFrom:
            - configMapRef:
                name: refrain-key-files
                optional: true
          env:
            - name: REFRAIN_CONFIG
              value: /etc/refrain/refrain.toml
            - name: REFRAIN_TLS_CERT
              value: /etc/refrain/node.pem
            - name: REFRAIN_PEER_KEY_FILE
              value: /etc/refrain/peer.key
            - name: POD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: POD_NAMESPACE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.namespace
            - name: REFRAIN_DATA
              value: /data
            - name: REFRAIN_LISTEN
              value: 0.0.0.0:7400
            - name: REFRAIN_PEER_LISTEN
              value: 0.0.0.0:7401
            - name: REFRAIN_ADVERTISE
              value: $(POD_NAME).refrain-peers.$(POD_NAMESPACE).svc:7400
            - name: REFRAIN_PEER_ADVERTISE
              value: $(POD_NAME).refrain-peers.$(POD_NAMESPACE).svc:7401
            - name: REFRAIN_JOIN
              value: "true"
            - name: REFRAIN_TOKEN_KEY_FILE
              value: /secrets/token.key
            - name: REFRAIN_LOG_FORMAT
              value: json
            # Uncomment to send traces to a collector agent on the same machine.
            # - name: HOST_IP
            #   valueFrom:
            #     fieldRef:
            #       fieldPath: status.hostIP
            # - name: REFRAIN_TRACES
            #   value: http://$(HOST_IP):4317
            # - name: REFRAIN_TRACES_SAMPLED
            #   value: "0.01"
          # Allows time to replay a long log at startup. gRPC probes do not support TLS.
          startupProbe:
            httpGet: {path: /livez, port: clients, scheme: HTTPS}
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 150
          # Checks only that the process responds. A restart would not fix a lost quorum.
          livenessProbe:
            httpGet: {path: /livez, port: clients, scheme: HTTPS}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 3
          # Ready means that the node is a cluster member, has a quorum and has caught up.
          readinessProbe:
            httpGet: {path: /readyz, port: clients, scheme: HTTPS}
            periodSeconds: 3
            timeoutSeconds: 2
            failureThreshold: 2
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          resources:
            requests:
              cpu: 500m
              memory: 512Mi
            limits:
              # The state is held in memory; see "Sizing" in docs/reference/performance.md. Usage
              # can briefly double during a snapshot under heavy write load.
              memory: 2Gi
          volumeMounts:
            - name: node
              mountPath: /etc/refrain
              readOnly: true
            - name: data
              mountPath: /data
            - name: token-key
              mountPath: /secrets
              readOnly: true
            - name: kubernetes-ca
              mountPath: /var/run/secrets/kubernetes.io/serviceaccount
              readOnly: true
      volumes:
        - name: node
          secret:
            secretName: refrain-node
            # 0440, because Refrain rejects world-readable secrets.
            defaultMode: 288
        # Verifying service account tokens requires the API server's CA, but no token.
        - name: kubernetes-ca
          configMap:
            name: kube-root-ca.crt
        - name: token-key
          secret:
            secretName: refrain-token-key
            defaultMode: 288
  volumeClaimTemplates:
    - metadata:
        name: data
        labels:
          app.kubernetes.io/name: refrain
      spec:
        accessModes: [ReadWriteOnce]
        # Use a class that honors fsync. Every write waits for two disks, so local disks are
        # fastest.
        # storageClassName: fast-local
        resources:
          requests:
            storage: 20Gi
