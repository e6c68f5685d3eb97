# Values whose default became stricter in the release `since`. A new installation gets `default`. An older one retains `earlier`,
# and doctor reports its `effect`, until the value is set. See templates/_stricter-defaults.tpl.
#
#   effect:      omitted if `earlier` does no harm where it works, so that there is nothing to report
#   when:        retained only if one of these values is set; otherwise the installation has nothing to lose
#   unless:      not retained if one of these values is set, because they need `default`
#   wasDefault:  `earlier` was in values.yaml, so --reuse-values passes it, which is no decision
#   addedLater:  the release `since` applied `default` to every installation, and its record lacks this value. An older
#                installation that runs that release then gets `default` with `keep`, and `earlier` again with `restore`
vault.requireConsent:
  since: 0.2.0
  default: true
  earlier: false
  effect: anyone who can edit a namespace can recover and stop the VMs in the namespace of that name at other sites
vault.limitNamespaces:
  since: 0.2.0
  default: true
  earlier: false
  effect: one namespace can fill its site's guestsMax in the vault
  when: [vault.enabled]
vault.lockExtendsRetention:
  since: 0.2.0
  default: true
  earlier: false
  effect: locks end with retention.daily, even if vault.lockedFor is longer
  when: [vault.lockedFor]
guests.move:
  since: 0.2.0
  default: true
  earlier: false
  effect: second replicas stay in the shared namespace, outside their VM's Services, NetworkPolicies and quota
guests.shareNewReplicas:
  since: 0.2.0
  default: false
  earlier: true
  effect: new VMs get their second replica in the shared namespace, unless guests.move is true
guests.maxReplicasPerNode:
  since: 0.2.0
  default: 100
  earlier: 0
  effect: a node accepts any number of replicas, whose engines no quota counts
guests.allowNetworkLoss:
  since: 0.2.0
  default: false
  earlier: true
  effect: a new VM is protected even if its network cannot follow a failover
hook.allowedSidecarImages:
  since: 0.2.0
  default: []
  earlier: ["*"]
  effect: tenants can run any hook sidecar in the shared namespace
useProxy:
  since: 0.2.0
  default: true
  earlier: false
  effect: notifications, S3 copies, OTLP and sign-in ignore HTTPS_PROXY and HTTP_PROXY
extendedStatus:
  since: 0.2.0
  default: true
  earlier: false
  effect: tables of ProtectedVMs omit the columns after AGE and MESSAGE
guests.namespace:
  since: 0.3.0
  default: ""
  earlier: twinrun-guests
  effect: the operator can read Secrets in all namespaces, which only replicas in the shared namespace need
  wasDefault: true
agent.deriveUplinks:
  since: 0.3.0
  default: true
  earlier: false
  effect: a VM does not switch over when its bridge loses its uplink, unless uplinks are configured
admissionPolicies.restrictEdits:
  since: 0.3.0
  default: true
  earlier: false
  effect: edits that a running VM cannot follow are admitted, and wait for its next restart
  when: [admissionPolicies.enabled]
admissionPolicies.requireRequester:
  since: 0.3.0
  default: true
  earlier: false
  effect: a restore or the deletion of a snapshot may name no requester, as with plugins before 0.3.0
  when: [admissionPolicies.enabled]
admissionPolicies.denyHarvesterBackups:
  since: 0.3.0
  default: true
  earlier: false
  effect: Harvester may back up a protected VM, although it takes only one replica
  when: [admissionPolicies.enabled]
agent.reserveMemory:
  since: 0.3.0
  default: true
  earlier: false
  effect: the scheduler does not count the engines' memory beyond agent.resources.requests
guests.followRunStrategy:
  since: 0.3.0
  default: true
  earlier: false
  effect: a VM that was protected before 0.3.0 stays off when it powers itself off, even with runStrategy Always
confirmDecreases:
  since: 0.3.0
  default: true
  earlier: false
  effect: a script can reduce a VM's CPUs or memory with resize, without --yes
admissionPolicies.denyPrimaryDeletion:
  since: 0.3.0
  default: true
  earlier: false
  effect: kubectl delete vmi --all stops both replicas of a VM
  when: [admissionPolicies.enabled]
admissionPolicies.denyStaleCopies:
  since: 0.3.0
  default: true
  earlier: false
  effect: a backup tool may copy a stale replica's claim, and gets only a warning
  when: [admissionPolicies.enabled]
  addedLater: keep
listenOnIPv6:
  since: 0.3.0
  default: true
  earlier: false
  unless: [vault.service.ipFamilyPolicy, console.service.ipFamilyPolicy, quorum.etcd.ipFamily]
  addedLater: keep
vault.guardGiveBack:
  since: 0.3.0
  default: true
  earlier: false
  effect: removing a VM's DRPolicy, or a vault's stop --give-back, resumes the VM even if another cluster runs it
admissionPolicies.denyVmDeletion:
  since: 0.4.0
  default: true
  earlier: false
  effect: renaming or pruning a ProtectedVM, or deleting its namespace, can delete both copies of the VM's disks
  when: [admissionPolicies.enabled]
agent.metricsPort:
  since: 0.4.0
  default: 7002
  earlier: 9443
  wasDefault: true
quorum.pair.minCpu:
  since: 0.4.0
  default: 500m
  earlier: 0
  effect: a busy server can starve the pair store of CPU, and VMs then cannot fail over
  when: [quorum.witness.kind]
guests.isolateNeededHosts:
  since: 0.4.0
  default: false
  earlier: true
  effect: a host that fails repeatedly is isolated even without a replacement, which leaves its VMs unprotected
guests.raiseMemoryLimits:
  since: 0.4.0
  default: true
  earlier: false
  effect: a large VM with a memory limit or dedicated CPUs may be killed for the memory that its protection needs
guests.omitReadyWhenStopped:
  since: 0.4.0
  default: true
  earlier: false
  effect: Helm 4 waits in vain for a stopped VM, and its rollback starts the VM again
guests.limitSlowdown:
  since: 0.4.0
  default: false
  earlier: true
  effect: a VM that dirties memory too fast is slowed by 50 % at most, and then loses its protection
guests.durableCommits:
  since: 0.4.0
  default: true
  earlier: false
  effect: after a blackout the standby may lack confirmed commits, so only the primary's node boots the VM
guests.switchBack:
  since: 0.4.0
  default: true
  earlier: false
  effect: protect leaves a running VM on its second node, where KubeVirt shows it as Paused
guests.moveEitherReplica:
  since: 0.4.0
  default: true
  earlier: false
  effect: an adopted VM stays unprotected while the node of its own volumes is down, even if a third node is eligible
  addedLater: restore
guests.uniqueHostnames:
  since: 0.4.0
  default: true
  earlier: false
  effect: on OVN-Kubernetes 1.1 to 1.3, a VM's second replica has no network
  addedLater: restore
agent.relaxConntrack:
  since: 0.4.0
  default: true
  earlier: false
  effect: kube-proxy's iptables mode or a firewall can drop the connections of a VM that returns to a node
  addedLater: restore
detectWindowsDisks:
  since: 0.4.0
  default: true
  earlier: false
  effect: an imported Windows disk gets virtio devices, and does not boot without their drivers
  addedLater: restore
quorum.tolerations:
  since: 0.4.0
  default:
    - { key: node-role.kubernetes.io/control-plane, operator: Exists, effect: NoSchedule }
    - { key: node-role.kubernetes.io/etcd, operator: Exists, effect: NoSchedule }
    - { key: node-role.kubernetes.io/arbiter, operator: Exists, effect: NoSchedule }
  earlier:
    - { key: node-role.kubernetes.io/control-plane, operator: Exists, effect: NoSchedule }
  wasDefault: true
  addedLater: restore
guests.probeHosts:
  since: 0.5.0
  default: true
  earlier: false
  effect: clients wait for the whole detection timeout when a host or link fails
guests.cdDrive:
  since: 0.5.0
  default: true
  earlier: false
guests.omitOwnerReference:
  since: 0.5.0
  default: true
  earlier: false
  effect: Velero reports each backup of a template or imported VM as PartiallyFailed
