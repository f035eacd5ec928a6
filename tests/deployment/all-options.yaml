# Enables every feature of the chart. The tests add the values that depend on generated keys.
image: {pullSecrets: [registry]}
bootstrap: always
tls: {certManager: {enabled: true}}
issuers:
  - url: https://kubernetes.default.svc.cluster.local
    audience: refrain
    ca_file: /var/run/secrets/kubernetes.io/serviceaccount/ca.crt
principals:
  - name: mailer
    issuer: https://kubernetes.default.svc.cluster.local
    claims: {sub: "system:serviceaccount:everything:mailer"}
    services: [mailer]
    limits: {calls_per_second: 1000000}
    grant: [{permissions: [check], purposes: [marketing]}]
settings: {log: warn, snapshot_log_bytes: 33554432, reflection: true}
pages:
  company: {name: 'Example "Shop" <3'}
  forms: {do-not-sell: {namespace: default, purposes: [sale, sharing, advertising.targeted]}}
persistence: {storageClass: fast}
nodeSelector: {disk: ssd}
tolerations: [{key: dedicated, operator: Exists}]
priorityClassName: system-cluster-critical
podAnnotations: {example.org/team: privacy}
podLabels: {example.org/cost-center: "42"}
serviceAccount: {create: true, annotations: {example.org/team: privacy}}
extraVolumes: [{name: extra, secret: {secretName: connectors, defaultMode: 288}}]
extraVolumeMounts: [{name: extra, mountPath: /etc/extra, readOnly: true}]
networkPolicy:
  clients: [{namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: monitoring}}}]
ingress: {enabled: true, className: nginx, host: privacy.example.org, tlsSecret: privacy-tls}
backup:
  enabled: true
  recipients: [age1placeholder]
  existingClaim: backups
  envSecret: connectors
sync:
  enabled: true
  existingSecret: connectors
  extraPermissions: [gate]
  extraVolumes: [{name: extra, secret: {secretName: connectors, defaultMode: 288}}]
  extraVolumeMounts: [{name: extra, mountPath: /etc/extra, readOnly: true}]
  extraEnv: [{name: AWS_REGION, value: eu-west-1}]
  serviceAccount:
    create: true
    annotations: {eks.amazonaws.com/role-arn: "arn:aws:iam::111122223333:role/refrain-sync"}
  config:
    webhook:
      shop:
        purpose: marketing.email
        webhook_secret_file: /etc/refrain/secrets/WEBHOOK_SECRET
  ingress: {enabled: true, host: hooks.example.org}
relays:
  clicks:
    # The test cluster has no broker.
    replicas: 0
    image: {tag: kafka}
    brokerSecret: {name: broker, key: url}
    brokerConfigSecret: {name: broker, key: kafka.properties}
    from: clicks
    to: allowed
    aside: aside
    purpose: analytics
    person: ["email=json:email", "account=key"]
    orderBy: "json:order"
    passThrough: ["json:op=d"]
    noStamp: true
    drop: false
    schemaVersion: 20270101
monitoring: {serviceMonitor: true, alertRules: true, labels: {release: prometheus}}
