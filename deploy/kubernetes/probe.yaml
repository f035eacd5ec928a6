# Runs `refrain probe`, which verifies every node's guarantees twice a minute and serves the results
# on port 9101 (job `refrain-probe` in deploy/prometheus). It is not part of the kustomization:
# first run `refrain probe --prepare` once, and create the probe's principal (see
# docs/guides/monitor.md). Then store its access token:
#
#   kubectl create secret generic refrain-probe --from-file=ca.pem,probe.token
apiVersion: apps/v1
kind: Deployment
metadata:
  name: refrain-probe
  labels:
    app.kubernetes.io/name: refrain-probe
spec:
  replicas: 1
  # Running two probes at once is safe, but doubles the number of events.
  strategy:
    type: Recreate
  selector:
    matchLabels:
      app.kubernetes.io/name: refrain-probe
  template:
    metadata:
      labels:
        app.kubernetes.io/name: refrain-probe
        refrain-client: "true"
    spec:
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
        - name: probe
          # Must match the image in kustomization.yaml.
          image: registry.example.org/refrain:0.1.0
          args:
            - probe
            - --every=30s
            - --metrics-listen=0.0.0.0:9101
            - --endpoint=https://refrain-0.$(DOMAIN):7400,https://refrain-1.$(DOMAIN):7400,https://refrain-2.$(DOMAIN):7400
            - --ca-file=/etc/refrain/ca.pem
            - --token-file=/etc/refrain/probe.token
          env:
            - name: POD_NAMESPACE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.namespace
            - name: DOMAIN
              value: refrain-peers.$(POD_NAMESPACE).svc
          volumeMounts:
            - name: probe
              mountPath: /etc/refrain
              readOnly: true
          ports:
            - name: metrics
              containerPort: 9101
          # A failed pass should raise an alert. A restart would not fix it, so Kubernetes probes
          # ignore the result.
          livenessProbe:
            httpGet:
              path: /metrics
              port: metrics
            periodSeconds: 30
            timeoutSeconds: 5
            failureThreshold: 4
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
              memory: 128Mi
      volumes:
        - name: probe
          secret:
            secretName: refrain-probe
            defaultMode: 288
