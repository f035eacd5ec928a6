image:
  # Required: your registry's copy of the release image.
  repository: registry.example.org/refrain
  # Default: the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
  pullSecrets: []

# The number of nodes. Changing it does not change the cluster's membership.
replicas: 3

# When to run the Job that forms the cluster and adds missing nodes: install, always or never. With
# `install`, it runs only in a `helm install` that generates the keys. With `always`, it runs in
# every upgrade, and forms a new, empty cluster whenever all nodes are empty.
bootstrap: install

# The ordinal of a failed pod. Unless it is -1, a Job replays the opt-outs spooled on its volume.
bringIn: -1

# By default, the chart generates each of the next three Secrets once and keeps it.
keys:
  # A Secret with token.key, peer.key and link.key, each 64 hex digits. Also set
  # settings.link_key_file: /etc/refrain/keys/link.key. An existing cluster may lack a link key.
  existingSecret: ""

tls:
  # A Secret with tls.crt, tls.key and ca.crt. It must cover the names that the chart's notes list.
  existingSecret: ""
  certManager:
    enabled: false
    # An issuer that provides ca.crt. Default: a CA that the chart creates through cert-manager.
    issuerRef: {}

# The access tokens of the chart's own principals: admin and jobs, and also backup, metrics, sync
# and relay-NAME if those features are enabled.
tokens:
  # A Secret with one entry for each of these principals.
  existingSecret: ""
  # With existingSecret, the SHA-256 hash of each token.
  sha256: {}

# Further principals and OIDC issuers, with the keys of [[principal]] and [[issuer]] in the
# configuration file. The nodes reload them without a restart.
principals: []
issuers: []

# Other node settings, such as `log: debug`.
settings: {}

# The preference center's configuration, with the keys of pages.toml. Give files as absolute paths
# into extraVolumeMounts. The nodes reload it without a restart.
pages: {}

# Kubernetes does not allow changing these later. To grow a volume, edit its claim.
persistence:
  size: 20Gi
  # Use a class that honors fsync.
  storageClass: ""

resources:
  requests:
    cpu: 500m
    memory: 512Mi
  limits:
    # The state is held in memory.
    memory: 2Gi

# Whether each node needs its own machine. Disable this only for evaluation.
requireSeparateMachines: true
nodeSelector: {}
tolerations: []
priorityClassName: ""
podAnnotations: {}

# Further labels for all pods, including those of Jobs and tests. The selector labels
# app.kubernetes.io/name, instance and component are rejected.
podLabels: {}

# The service account of all pods. It needs no RBAC permissions, and its API token is not mounted.
serviceAccount:
  create: false
  # Default: the StatefulSet's name with `create`, and otherwise the namespace's default account.
  name: ""
  # Requires `create`.
  annotations: {}

# Further volumes for the nodes, such as a Secret with an OIDC client secret. Give Secrets
# `defaultMode: 288` (0440), because the nodes reject world-readable secrets.
extraVolumes: []
extraVolumeMounts: []

networkPolicy:
  enabled: true
  # Peers that may reach the client port, in addition to pods labeled `refrain-client: "true"`.
  clients: []

# Exposes the preference center, unsubscribe links and gpc.json, and no other route.
ingress:
  enabled: false
  className: ""
  host: ""
  tlsSecret: ""
  # The nodes use TLS, so the controller must connect with HTTPS.
  annotations:
    nginx.ingress.kubernetes.io/backend-protocol: HTTPS

# Runs `refrain backup --follow`.
backup:
  enabled: false
  # The public keys from `refrain backup key`.
  recipients: []
  # Set either a URL, such as s3://BUCKET/PATH, or the name of a PersistentVolumeClaim.
  destination: ""
  existingClaim: ""
  # A Secret with environment variables, such as AWS_ACCESS_KEY_ID.
  envSecret: ""
  # The minimum time between two updates, such as 5s. Default: 30s for a bucket, and 1s for a volume.
  interval: ""
  # The pod's service account, such as one with an IAM role for the bucket. See sync.serviceAccount.
  serviceAccount:
    create: false
    name: ""
    annotations: {}
  # Default: the nodes' resources, because a backup needs as much memory.
  resources: {}

# Runs `refrain sync`.
sync:
  enabled: false
  # The keys of refrain-sync.toml, except for `cluster`, `state_dir` and `webhooks.listen`. The
  # probes use `health.listen`, which defaults to 0.0.0.0:7412.
  config: {}
  # A Secret with the connectors' credentials. It is mounted at /etc/refrain/secrets.
  existingSecret: ""
  # Further volumes, such as a claim with an audience file that exceeds a Secret's limit of 1 MiB.
  extraVolumes: []
  extraVolumeMounts: []
  # Further environment variables, in the format of a container's `env`.
  extraEnv: []
  # The pod's service account, such as one with an IAM role for Amazon SES.
  serviceAccount:
    create: false
    # Default: the StatefulSet's name with `create`, and otherwise the account of the other pods.
    name: ""
    # Requires `create`.
    annotations: {}
  # Such as `gate`, in addition to check, import and watch.
  extraPermissions: []
  # Cannot be changed later.
  storage: 1Gi
  resources:
    requests:
      cpu: 100m
      memory: 128Mi
    limits:
      memory: 1Gi
  # Receives the providers' webhooks at https://HOST/CONNECTOR.
  ingress:
    enabled: false
    className: ""
    host: ""
    tlsSecret: ""
    annotations: {}

# Runs `refrain relay`, with one Deployment for each entry.
relays: {}
#  clicks:
#    # Set either a URL without credentials, or the entry of a Secret that holds the URL.
#    broker: nats://nats.nats.svc:4222
#    brokerSecret: {name: broker, key: url}
#    # The file for --broker-config. The whole Secret is mounted at /etc/refrain/broker.
#    brokerConfigSecret: {name: broker, key: nats.creds}
#    # Required flags. With `drop: true`, `aside` is optional.
#    from: clicks.in
#    to: clicks.allowed
#    aside: clicks.aside
#    purpose: analytics
#    person: ["email=json:email"]
#    # Optional flags. The others are name, namespace, region, orderBy and schemaVersion.
#    passThrough: ["json:op=d"]
#    noStamp: false
#    # Also grants the `gate` permission, which reveals the token key.
#    gate: false
#    # Default: relay-NAME.
#    service: clicks
#    replicas: 1
#    # Overrides repository, tag or pullPolicy. The release image does not support Kafka.
#    image: {}
#    resources: {requests: {cpu: 100m, memory: 128Mi}, limits: {memory: 1Gi}}
#    extraEnv: []
#    extraVolumes: []
#    extraVolumeMounts: []

# These require the Prometheus Operator. Add Prometheus to networkPolicy.clients.
monitoring:
  serviceMonitor: false
  alertRules: false
  # The labels by which your Prometheus selects these objects.
  labels: {}
