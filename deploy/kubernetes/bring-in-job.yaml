# Recovers the opt-outs and erasures from the volume of a node that can no longer start. Set that
# node's name in `pod-name` and `claimName` below, and apply this Job before deleting the volume. It
# is not part of the kustomization. Its access token needs the `backup`, `cluster`, `erase`,
# `erase_person`, `import` and `opt_out` permissions.
apiVersion: batch/v1
kind: Job
metadata:
  name: refrain-bring-in
  labels:
    app.kubernetes.io/name: refrain-bring-in
spec:
  # The crash-looping node briefly locks its data directory on each start attempt.
  backoffLimit: 20
  # Corruption and rejected opt-outs require manual intervention.
  podFailurePolicy:
    rules:
      - action: FailJob
        onExitCodes:
          operator: In
          values: [64, 65]
  activeDeadlineSeconds: 600
  ttlSecondsAfterFinished: 3600
  template:
    metadata:
      labels:
        app.kubernetes.io/name: refrain-bring-in
        refrain-client: "true"
    spec:
      restartPolicy: Never
      # Most volumes can be mounted only on the machine they are already attached to.
      affinity:
        podAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels:
                    statefulset.kubernetes.io/pod-name: refrain-1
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
      containers:
        - name: bring-in
          # Must match the image in kustomization.yaml.
          image: registry.example.org/refrain:0.1.0
          args:
            - cluster
            - bring-in
            - /data
            - --endpoint=https://refrain-0.$(DOMAIN):7400,https://refrain-1.$(DOMAIN):7400,https://refrain-2.$(DOMAIN):7400
            - --ca-file=/etc/refrain/ca.pem
            - --token-file=/etc/refrain/admin.token
            - --timeout=60s
          env:
            - name: POD_NAMESPACE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.namespace
            - name: DOMAIN
              value: refrain-peers.$(POD_NAMESPACE).svc
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          resources:
            requests:
              cpu: 50m
              memory: 512Mi
            limits:
              # The Job loads the node's state, so use the limit in statefulset.yaml.
              memory: 2Gi
          volumeMounts:
            - name: admin
              mountPath: /etc/refrain
              readOnly: true
            - name: data
              mountPath: /data
      volumes:
        - name: admin
          secret:
            secretName: refrain-admin
            defaultMode: 288
        - name: data
          persistentVolumeClaim:
            claimName: data-refrain-1
