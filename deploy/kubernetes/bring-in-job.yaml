# Recovers the opt-outs from the volume of a node that can no longer start. Replace the 1 in both
# occurrences of `refrain-1` below with that node's ordinal, and apply this Job before deleting the
# volume. It is not part of the kustomization. If principals are configured, give it an access token
# with the `backup`, `cluster`, `import` and `opt_out` permissions (see
# docs/guides/access-control.md).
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
            - --endpoint=http://refrain:7400
            - --timeout=60s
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
            - name: data
              mountPath: /data
      volumes:
        - name: data
          persistentVolumeClaim:
            claimName: data-refrain-1
