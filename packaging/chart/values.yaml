# docs/helm.md is the manual. All Secrets that are named here must exist in the namespace of the release.

# Required: an image built from Quorate's Dockerfile, with its tag or digest.
image: ""
imagePullPolicy: IfNotPresent
imagePullSecrets: []

# The number of voting members. Change it with `helm upgrade`, not with `kubectl scale`.
replicas: 3

# These three can't be changed later. The name of the StatefulSet and the Service; by default that of the release. A subchart needs it.
fullnameOverride: ""
# The label app.kubernetes.io/name; by default "quorate".
nameOverride: ""
clusterDomain: cluster.local

# The volume of each member. Without a class, the default class applies. A change needs the steps in "Larger volumes" of the manual.
storage:
  size: 8Gi
  className: ""

auth:
  # A Secret with the password of root. It switches authentication on, also in a running release.
  secret: ""
  passwordKey: password
  # A Secret with a private key, for signed tokens in place of simple ones.
  jwt:
    secret: ""
    key: jwt-token.pem
    options: sign-method=RS256,ttl=10m

# A certificate comes from `secret` if that is set, else from cert-manager if `issuerRef` is set, else from the chart.
tls:
  # For example {name: my-ca, kind: ClusterIssuer}. The issuer must fill ca.crt.
  issuerRef: {}
  client:
    enabled: false
    # Clients need a certificate of the same CA.
    requireCertificates: false
    # Further DNS names or IP addresses under which clients reach the cluster.
    extraNames: []
    secret: ""
    # The names of the entries in `secret`.
    keys: {cert: tls.crt, key: tls.key, ca: ca.crt}
  peer:
    # With users or TLS for clients, you must set this. `false` lets every pod that reaches port 2380 read and change all keys.
    enabled: null
    secret: ""
    keys: {cert: tls.crt, key: tls.key, ca: ca.crt}

archive:
  # Continuous backup, for example s3://backups/etcd.
  url: ""
  retention: 168h
  # A Secret whose entries become variables, such as AWS_ACCESS_KEY_ID. A restore uses it too.
  credentialsSecret: ""
  # A Secret whose entry `key` encrypts the archive. A restore uses it too.
  keySecret: ""

restore:
  # `helm install` starts the cluster from this archive: from its newest state, or from a time or a revision.
  url: ""
  toTime: ""
  toRevision: ""
  # Or from the claims that are left of a cluster without a majority, for example [data-etcd-0]. With `url`, the newer of the two is
  # taken. See "Lost majority" in the manual.
  claims: []

autopilot:
  # At least five election timeouts.
  deadAfter: 5m
  stableAfter: 10s
  liftNospace: false

hooks:
  # Before an upgrade: refuse it if a member is down or cut off. `false` stays with --reuse-values; --no-hooks skips it once.
  check: true
  # Before an upgrade or a rollback, and after an installation over old volumes: store the size, and remove the members beyond it.
  resize: true

# The console listens on port 2383 of each pod's loopback address, for `kubectl port-forward`.
console:
  enabled: false
  write: false

monitoring:
  # A PodMonitor for the Prometheus operator.
  podMonitor: false
  # The text of contrib/monitoring/alerts.yml, for a PrometheusRule. Use --set-file.
  rules: ""
  # The text of contrib/monitoring/grafana/quorate.json, for a ConfigMap that Grafana's sidecar loads. Use --set-file.
  dashboard: ""
  # Labels of these three objects.
  labels: {}

networkPolicy:
  enabled: false
  # Who may reach the client port and the metrics port, as under `from` in a NetworkPolicy. An empty list allows nobody.
  clients: [{podSelector: {}}]
  metrics: [{namespaceSelector: {}}]

service:
  type: ClusterIP
  annotations: {}

# Whether members on different nodes are `preferred` or `required`. Different zones are always preferred.
antiAffinity: preferred
# It applies beside these rules. Only a `podAntiAffinity` in it replaces the two preferences; `required` always holds.
affinity: {}
topologySpreadConstraints: []
resources:
  requests: {cpu: 100m, memory: 256Mi}
podAnnotations: {}
# Further flags of the members, for example [--auto-compaction-retention=1h].
extraArgs: []

# The resources of the Jobs that run etcdctl, in place of small built-in ones. A restore gets those of a member.
jobResources: {}
# Annotations of the pods of the Jobs, for example to keep a sidecar out of them.
jobAnnotations: {}

# The rest applies to the members and to the Jobs.
podLabels: {}
nodeSelector: {}
tolerations: []
priorityClassName: ""
# An existing account, for example one with a role for the archive's bucket.
serviceAccountName: ""
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 1001
  runAsGroup: 1001
  fsGroup: 1001
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
extraEnv: []
extraVolumes: []
extraVolumeMounts: []
