# Values of the chart. values.schema.json checks them, and refuses names that are not in this file.
#
# Install Twinrun only once in a cluster: objects have fixed names (twinrun-operator, twinrun-agent, twinrun-quorum ...) in the
# namespace of the release, which is `twinrun` in all examples.

global:
  # A registry of your own that has all images under their public names: it takes the place of docker.io and registry.k8s.io in the
  # repositories below.
  imageRegistry: ""
  # Added to imagePullSecrets.
  imagePullSecrets: []

# For `condition: twinrun.enabled` in a chart that depends on Twinrun. It has no effect otherwise.
enabled: true

# An existing namespace that is used instead of the release's, also for the Secrets named below. Set it only when you install.
namespaceOverride: ""

# Labels of every object and pod of the chart. A change replaces the pods, as an upgrade does.
commonLabels: {}
# Annotations of every object of the chart. Pods have podAnnotations.
commonAnnotations: {}

# One image for the operator, the agent and the quorum.
image:
  # Replaces the registry in the repository.
  registry: ""
  repository: docker.io/twinrun/twinrun
  # Default: the chart's appVersion.
  tag: ""
  # sha256:...; if it is set, the tag is ignored.
  digest: ""
  pullPolicy: IfNotPresent

# Names of Secrets in the namespace of the release, for images of a private registry. The hook runs in the pods of guests: there the
# default service accounts need such a Secret as well (docs/start/install.md). Write [registry] or [{ name: registry }].
imagePullSecrets: []

crds:
  # Whether the chart brings the CustomResourceDefinitions (and upgrades them).
  install: true
  # Whether the CustomResourceDefinitions, and with them all ProtectedVMs, stay when the chart is removed.
  keep: true

# The resources that KubeVirt gives a sidecar are enough (64 MB and 200 m for a guaranteed guest): the hook used 17 MiB, and no
# processor time after the start of the guest.
hook:
  # Sidecar: annotation hooks.kubevirt.io/hookSidecars, which needs KubeVirt's feature gate Sidecar. NetworkBinding: the
  # sidecar of a network binding plugin named twinrun; it needs no gate, but an entry in the KubeVirt object, which helm prints.
  # Plugin: a Plugin of KubeVirt 1.9 or later; it needs KubeVirt's feature gate Plugins, and MutatingAdmissionPolicies in Kubernetes.
  mode: Sidecar
  # Images of tenants' own hook sidecars that may run in guests.namespace, exactly as their VMs name them; "*" allows all.
  # Replicas in the VM's namespace need no entry.
  allowedSidecarImages: []
  image:
    registry: ""
    repository: docker.io/twinrun/twinrun-hook
    tag: ""
    digest: ""
    pullPolicy: IfNotPresent

kubevirt:
  # The namespace of KubeVirt's own components. Its controller may make changes that Twinrun refuses to users. The controller is also
  # recognized in any other namespace, by its cluster-wide rights.
  namespace: kubevirt
  # Whether guests move to new launcher pods after an upgrade of KubeVirt (label kubevirt.io/outdatedLauncherImage). Twinrun replaces
  # the standby, switches the guest over, and replaces the other side: one guest at a time, and only while all guests are protected.
  # The guest runs on, and is unprotected while it is copied. By default KubeVirt itself does nothing: it could only end or
  # live-migrate a guest.
  renewLaunchers: true

# The shared namespace in which release 0.1.0 created second replicas. Give tenants no rights there.
guests:
  # Set it to "" if no replica is there. The operator then loses its right to read the Secrets and ConfigMaps of all namespaces.
  namespace: twinrun-guests
  # Moves those replicas into the namespaces of their VMs, one VM at a time.
  move: true
  create: true
  # The Pod Security Standard that the namespace enforces. It applies to KubeVirt's pods of virtual machines.
  podSecurity: privileged
  # A node with this many replicas, of any namespace, gets no more. Each costs about 70 MiB in the agent's pod. 0 means no limit.
  maxReplicasPerNode: 100

operator:
  replicas: 2
  logLevel: info
  # Groups that may read the operator's Lease, and nothing else.
  # For a user who cannot, the CLI and the console show every VM as Unknown.
  leaseReaderGroups: ["system:authenticated"]
  # The leading replica used 60 MiB and 6 m with one guest, and 137 MiB and 12 m with 200 idle guests.
  resources:
    requests: { cpu: 50m, memory: 160Mi }
    limits: { memory: 512Mi }
  nodeSelector: {}
  tolerations:
    - { key: node-role.kubernetes.io/control-plane, operator: Exists, effect: NoSchedule }
  priorityClassName: system-cluster-critical
  podAnnotations: {}
  podLabels: {}
  # The next six values mean the same in each component. The affinity is added to the chart's own rules.
  affinity: {}
  # A constraint without a labelSelector selects the pods of this component.
  topologySpreadConstraints: []
  # Entries of the container's env, such as { name: HTTPS_PROXY, value: "http://proxy:3128" }; or a map from names to values.
  extraEnv: []
  # Entries of the container's envFrom, the pod's volumes and the container's volumeMounts.
  extraEnvFrom: []
  extraVolumes: []
  extraVolumeMounts: []

# The screens and serial lines of protected guests: subresources of ProtectedVMs that the operator serves through the API server. They
# follow a guest to its other node. Without them kubectl twinrun screen and serial do not work.
screens:
  enabled: true
  # The port of the operator's pods to which API servers connect. Some providers let their control planes reach only 443 and 10250.
  port: 10250

# Agents watch the memory, disks, arrays, network ports, sensors and power supplies of their servers: docs/guides/monitoring/hardware.md.
hardware:
  # What happens when a part predicts a failure. Report: people are told. Move: guests also go to their other node, if they are in
  # sync and that node predicts none.
  policy: Report

# Guests with spec.monitoring are probed by small pods in their own namespaces: docs/guides/monitoring/probes.md.
probing:
  # With false no guest is probed, and the operator has no right to make pods and Secrets in the namespaces of guests.
  enabled: true
  # Of each prober. A prober that has used up its processor limit measures its own wait, so keep that limit high.
  resources:
    requests: { cpu: 20m, memory: 96Mi }
    limits: { cpu: "1", memory: 256Mi }

agent:
  logLevel: info
  # Ports on the node, on every replication link: heartbeats between agents, and figures over mutual TLS.
  heartbeatPort: 7001
  metricsPort: 9443
  # Ports on the node, on every replication link, for the engines of guests. Each guest has one port, the same on both of its
  # nodes. Do not overlap with Services of type NodePort (30000-32767) and outgoing connections (from 32768 on).
  enginePorts: { first: 7100, last: 8099 }
  # Interfaces of the node over which clients reach the guests. While one is down, guests go to their other node. If nodes
  # differ, set the annotation twinrun.dev/uplinks (INTERFACE,...) on each node; it takes precedence.
  uplinks: []
  # How long an agent that is stopped waits for its guests to change sides. A guest that takes longer, for example one with much
  # memory in HighAvailability, stays on the node and runs alone until the next agent is there.
  handOverTimeoutMs: 20000
  # In an upgrade each node's next agent starts beside the old one, so that no guest is unprotected while it starts. Helm refuses
  # the upgrade if a node has no room for a second agent's requests. False: the next agent starts when the old one has ended.
  surge: true
  # The directory on the node for the agent's key, its certificate, and the last list of quorum replicas.
  stateDirectory: /var/lib/twinrun
  # A directory in the node's memory. Here an agent that is replaced leaves what the next one has to know about running guests.
  runDirectory: /run/twinrun
  # Kubelet's podLogsDir. Here the agent finds the namespace of a pod: it accepts a QEMU only in a pod of the guest's namespace.
  podLogsDirectory: /var/log/pods
  # The agent used 55 MiB and 2 m on a node without guests. Each guest adds an engine with 65 to 100 MiB and 25 m while the guest is
  # idle, and a little more during a copy. The page cache of standby disks counts as memory of this pod, too; the kernel frees it
  # when memory is short.
  resources:
    requests: { cpu: 100m, memory: 256Mi }
    # No limits: the engines of all guests of a node are in this pod, and each keeps the latest changes of its guest in memory.
    limits: {}
  # A node that does not match has no agent, so guests cannot be protected there.
  nodeSelector: { kubernetes.io/os: linux }
  tolerations:
    - { operator: Exists }
  priorityClassName: system-node-critical
  podAnnotations: {}
  podLabels: {}
  affinity: {}
  extraEnv: []
  extraEnvFrom: []
  extraVolumes: []
  extraVolumeMounts: []

quorum:
  # False if all replicas run outside the cluster (externalEndpoints).
  install: true
  # etcd: a failover works without the API server; the cluster needs three nodes. lease: the records are Lease objects of the API
  # server and need no etcd; a failover waits while the API server is down.
  store: etcd
  # Each replica is on another node. Default: three with etcd, so one is left after the loss of any two nodes; two with lease,
  # which is for clusters of two nodes.
  # replicas: 3
  logLevel: info
  # HOST:PORT of quorum services outside the cluster, for example at a third site. Agents ask them as well.
  externalEndpoints: []
  # Each replica used 48 MiB and 6 m with one guest.
  resources:
    requests: { cpu: 20m, memory: 96Mi }
    limits: { memory: 256Mi }
  # Nodes of the control plane are preferred, because they seldom run guests.
  nodeSelector: {}
  tolerations:
    - { key: node-role.kubernetes.io/control-plane, operator: Exists, effect: NoSchedule }
  priorityClassName: system-cluster-critical
  podAnnotations: {}
  podLabels: {}
  affinity: {}
  topologySpreadConstraints: []
  extraEnv: []
  extraEnvFrom: []
  extraVolumes: []
  extraVolumeMounts: []
  etcd:
    # URLs of an etcd of your own, e.g. [https://10.0.0.9:2379]; empty: the chart installs three members.
    endpoints: []
    # With endpoints: the Secret in the namespace of the release that holds ca.crt, tls.crt and tls.key for them.
    tlsSecret: ""
    # With endpoints, if that etcd has authentication switched on: the Secret in the namespace of the release that holds username and
    # password of a user who may read and write the prefix.
    userSecret: ""
    # All keys in etcd begin with this prefix.
    prefix: /twinrun/
    image:
      registry: ""
      repository: registry.k8s.io/etcd
      tag: 3.6.5-0
      digest: ""
      pullPolicy: IfNotPresent
    # How often the leader sends a heartbeat, and after what silence the members elect another leader (plus a random time of up to
    # the same length). Make the silence at least ten times the round trip between members. If the node of the leader is lost, a
    # failover waits for the new leader; with a failover.detectionTimeoutMs of 600 the new leader is there in time.
    heartbeatMs: 50
    electionMs: 250
    # The storage class of each member's volume. Default: that of the cluster.
    storageClassName: ""
    storageSize: 1Gi
    # Each member used 26 MiB and 15 to 25 m with one guest.
    resources:
      requests: { cpu: 50m, memory: 96Mi }
      limits: { memory: 512Mi }
    # The members use the nodeSelector, tolerations and priorityClassName of the quorum.
    affinity: {}
    topologySpreadConstraints: []
    extraEnv: []
    extraEnvFrom: []
    extraVolumes: []
    extraVolumeMounts: []

# A vault keeps recovery points of the guests of other sites, and guests are recovered from it here: docs/guides/dr/failover-and-failback.md.
vault:
  # Whether the chart installs a vault.
  enabled: false
  # HOST:PORT of a vault of this site outside of the cluster. Guests are recovered from there; leave enabled false then.
  endpoint: ""
  # With endpoint: the Secret in the namespace of the release with the certificate that this vault takes from an operator (ca.crt,
  # tls.crt and tls.key). For `recovery return` also make the Secret twinrun-return-tls: docs/guides/dr/failover-and-failback.md.
  tlsSecret: ""
  # A recovery needs the annotation twinrun.dev/may-recover on its Namespace, and a takeover also the ClusterRole twinrun-takeover.
  # With false, a user who may edit a namespace can read and stop the VMs of every site's namespace of that name.
  requireConsent: true
  # The sites that may send points, by the names in their credentials (kubectl twinrun recovery credentials), for example
  # { hamburg: { guestsMax: 100, gibMax: 2000 } }. src/recovery/api/vault-config.ts has all fields.
  sites: {}
  # How long points are kept: all of them, then one an hour, day, week and month, up to 512 points in total. For a year of history
  # set { daily: 30d, weekly: 91d, monthly: 365d }.
  retention: { recent: 30m, recentMax: 30, hourly: 24h, daily: 10d }
  # For this long nobody can have a daily point deleted, even with a site's stolen credentials or a shorter retention.daily. The lock
  # of an hourly point ends with retention.hourly at the latest. Default: as long as retention.daily, up to 10d.
  lockedFor: ""
  # The IANA time zone of tests.at, verify.at, and of weekly and monthly points, such as Europe/Berlin. Default: UTC.
  timeZone: ""
  # The vault can boot guests from their newest points by itself, every so many days; 0: never. Then its pod needs memory for the
  # largest guest, and /dev/kvm (resources.limits, devices.kubevirt.io/kvm: 1). A ProtectedVM with recoverFrom tests without that.
  tests: { everyDays: 0, at: "03:00", patienceSeconds: 300 }
  # The vault reads all points every so many days to find damage on its volume; 0: never.
  verify: { everyDays: 7, at: "01:00" }
  # A Secret in the namespace of the release whose entry `key` encrypts the points. If it is lost, so are they.
  encryptionSecret: ""
  # To change the key: the Secret that encryptionSecret named before. See docs/guides/dr/vault.md.
  previousEncryptionSecret: ""
  # A second copy of the points in an S3 store with Object Lock: endpoint, bucket and the other fields of `copies` in
  # src/recovery/api/vault-config.ts, for example { endpoint: "https://s3.example.org", bucket: twinrun-copies }.
  copies: {}
  # With copies: a Secret in the namespace of the release with the entries accessKeyId and secretAccessKey. If it also has the
  # authority of the store as ca.crt, set copies.caPath to /etc/twinrun/copies/ca.crt.
  copiesSecret: ""
  # The storage class of the volume with the points. Default: that of the cluster.
  storageClassName: ""
  # Room for all disks of all guests once, and for what they write within the time that points are kept.
  # Later enlarge the PersistentVolumeClaim points-twinrun-vault-0 instead: Kubernetes refuses another size here.
  storageSize: 100Gi
  service:
    # How other sites reach it: LoadBalancer, NodePort or ClusterIP. The port is 7443.
    type: LoadBalancer
    # With NodePort: the port on every node. Default: chosen by the cluster.
    # nodePort: 30443
    annotations: {}
  image:
    registry: ""
    repository: docker.io/twinrun/twinrun-vault
    tag: ""
    digest: ""
    pullPolicy: IfNotPresent
  logLevel: info
  resources:
    requests: { cpu: 100m, memory: 256Mi }
    limits: { memory: 2Gi }
  nodeSelector: {}
  tolerations: []
  priorityClassName: ""
  podAnnotations: {}
  podLabels: {}
  affinity: {}
  topologySpreadConstraints: []
  extraEnv: []
  extraEnvFrom: []
  extraVolumes: []
  extraVolumeMounts: []

# The watchdog has people told when a node, a site or a guest fails, also when no Prometheus is left: docs/guides/monitoring/alerting.md.
watchdog:
  enabled: false
  # HOST:PORT of watchdogs outside the cluster, for example at a third site. Agents and operator tell them as well how they are.
  externalEndpoints: []
  # Every Alertmanager replica, for example [{ url: "http://alertmanager-main-0.alertmanager-operated.monitoring:9093" }].
  alertmanagers: []
  # In place of Alertmanagers: { url: ... } gets each change once, as the same JSON.
  webhook: {}
  # A service outside that tells people when the watchdog itself is silent, for example { urlPath: /etc/twinrun/secret/heartbeat }.
  outside: {}
  # A Secret in the namespace of the release, mounted at /etc/twinrun/secret. urlPath and tokenPath above may name its entries.
  secret: ""
  # Whether the alert of your Prometheus that always fires is sent to the watchdog, which then minds if it stays away.
  expectsMonitoring: false
  # Whether notices have the messages of faults, with paths and addresses.
  details: false
  # The document that has a section for each incident; its address stands in the notices.
  runbookUrl: https://github.com/twinrun/twinrun/blob/main/docs/guides/monitoring/alerting.md
  logLevel: info
  resources:
    requests: { cpu: 10m, memory: 96Mi }
    limits: { memory: 256Mi }
  # Nodes of the control plane are preferred, because they seldom run guests.
  nodeSelector: {}
  tolerations:
    - { key: node-role.kubernetes.io/control-plane, operator: Exists, effect: NoSchedule }
  priorityClassName: system-cluster-critical
  podAnnotations: {}
  podLabels: {}
  affinity: {}
  topologySpreadConstraints: []
  extraEnv: []
  extraEnvFrom: []
  extraVolumes: []
  extraVolumeMounts: []

# The web console (docs/guides/console-install.md). It has no rights of its own: users can do there what they may do with kubectl.
console:
  enabled: false
  # The address as users type it, such as https://twinrun.example.org. Requests for any other name are refused.
  address: ""
  # The Secret in the namespace of the release with the certificate for that name (tls.crt, tls.key), as cert-manager makes it. The
  # console speaks HTTPS itself; an ingress in front of it has to pass that on or to connect with HTTPS.
  tlsSecret: ""
  # The name of this cluster in the console.
  clusterName: local
  # Other clusters with Twinrun, where users sign in as well: a list of
  # { name, server: https://HOST:PORT, certificateAuthority: PEM, trustsOidc: false }. With trustsOidc a sign-in at the provider
  # below counts there, too.
  clusters: []
  # The OpenID Connect provider whose ID tokens the API server of this cluster takes. Without one, users paste a token.
  oidc:
    # As the API server has it, such as https://login.example.org.
    issuer: ""
    # The client whose tokens the API server takes. It has to allow the redirect to console.address with the path /_signed-in.
    clientId: ""
    # The Secret in the namespace of the release with the key clientSecret; empty for a public client.
    secretName: ""
    # Beside openid. Some providers want groups here. offline_access is left out if the provider does not offer it.
    scopes: [email, profile, offline_access]
    # PEM, if a private authority has signed the provider's certificate.
    certificateAuthority: ""
  # How long a pasted token keeps a user signed in, 480 at most. A stolen cookie can be used for as long.
  tokenSessionMinutes: 60
  # Each replica is on another node, if there is one: people open the console when a node has just failed.
  replicas: 2
  service:
    # ClusterIP, LoadBalancer or NodePort. The port is 443.
    type: ClusterIP
    # The port on the nodes, which console.address has to name for the type NodePort. With 0 Kubernetes chooses one.
    nodePort: 0
    annotations: {}
  logLevel: info
  resources:
    requests: { cpu: 20m, memory: 96Mi }
    limits: { memory: 512Mi }
  nodeSelector: {}
  # A node that is gone is given up after 15 seconds.
  tolerations:
    - { key: node.kubernetes.io/not-ready, operator: Exists, effect: NoExecute, tolerationSeconds: 15 }
    - { key: node.kubernetes.io/unreachable, operator: Exists, effect: NoExecute, tolerationSeconds: 15 }
  priorityClassName: ""
  podAnnotations: {}
  podLabels: {}
  affinity: {}
  topologySpreadConstraints: []
  extraEnv: []
  extraEnvFrom: []
  extraVolumes: []
  extraVolumeMounts: []

# NetworkPolicies for incoming connections to operator, quorum and etcd. Agents use the network of their node, where policies do
# not apply. Every connection needs a certificate, with or without policies.
networkPolicies:
  enabled: true

certManager:
  # Whether cert-manager issues and renews the two certificate authorities (Secrets twinrun-ca and twinrun-etcd-ca). The operator
  # issues all other certificates in any case. Choose this before the first installation: with another authority the certificates of
  # the first one are not accepted any more.
  enabled: false
  # How long the authorities are valid. Choose years: agents learn of a renewal by cert-manager only when it has happened.
  duration: 87600h

# ValidatingAdmissionPolicies. Without them a stolen token of an agent can write the reports of other nodes. Users can then
# live-migrate a protected guest or change its devices, which ends its protection; they can take a snapshot of one side, which
# may be incomplete; they can boot the old disks of a guest that has just migrated; and they can override the quorum in the name of
# another user. Nothing checks who takes over a VM of another site, or who annotates a Namespace to allow that.
admissionPolicies:
  enabled: true
  # The failurePolicy of the policies that look up whether a VM is protected. With Fail, every start, migration and snapshot of any
  # VM is refused while the API server cannot read Twinrun's objects, for example without the CustomResourceDefinitions.
  lookupFailurePolicy: Ignore

monitoring:
  # Each object is made only if the cluster knows its kind.
  podMonitor: true
  prometheusRule: true
  # Labels that your Prometheus selects PodMonitors and PrometheusRules by.
  labels: {}
  # A ConfigMap with the label grafana_dashboard, which Grafana's sidecar picks up.
  dashboard: true
  # The document that has a section for each alert; the heading is the name of the alert.
  runbookUrl: https://github.com/twinrun/twinrun/blob/main/charts/twinrun/README.md
  # Sends the figures of probes under OpenTelemetry's names; see docs/reference/monitoring-metrics.md.
  otlp:
    # A receiver of OTLP/HTTP, such as http://collector.monitoring:4318. Empty: nothing is sent.
    endpoint: ""
    # A Secret in the namespace of the release. Each of its entries is sent as a header, such as Authorization.
    headersSecret: ""
    # A Secret with the entry ca.crt, the authority of the receiver's certificate. Empty: the public authorities.
    caSecret: ""

# Before the chart is removed, a Job refuses the removal while there is a ProtectedVM.
uninstallGuard:
  enabled: true

# After the chart is removed, a Job removes the Secrets and the ConfigMap with the certificates that the operator made, and the
# volumes of the chart's etcd. If you keep the authority, a second installation goes on with the certificates of the first.
uninstallCleanup:
  enabled: true
