# Forms the cluster. Apply this Job once, after the kustomization; it is deleted automatically.
# It is not part of the kustomization, so that lost volumes never become a new, empty cluster.
apiVersion: batch/v1
kind: Job
metadata:
  name: refrain-init
  labels:
    app.kubernetes.io/name: refrain-init
spec:
  backoffLimit: 10
  activeDeadlineSeconds: 600
  ttlSecondsAfterFinished: 3600
  template:
    metadata:
      labels:
        app.kubernetes.io/name: refrain-init
        refrain-client: "true"
    spec:
      restartPolicy: Never
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: init
          # Must match the image in kustomization.yaml.
          image: registry.example.org/refrain:0.1.0
          args:
            - cluster
            - init
            - --if-needed
            - --check-endpoints
            - --with=refrain-1.$(DOMAIN):7401,refrain-2.$(DOMAIN):7401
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
          volumeMounts:
            - name: admin
              mountPath: /etc/refrain
              readOnly: true
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          resources:
            requests:
              cpu: 50m
              memory: 32Mi
            limits:
              memory: 64Mi
      volumes:
        - name: admin
          secret:
            secretName: refrain-admin
            defaultMode: 288
