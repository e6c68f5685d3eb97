# Generated from charts/twinrun with compatibilityVersion=0.1.0 by make generate: change it there.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - ../base
  - objects.yaml
patches:
  - patch: |
      $patch: delete
      apiVersion: scheduling.k8s.io/v1
      kind: PriorityClass
      metadata:
        name: twinrun-reservation
  - target:
      kind: ConfigMap
      name: twinrun-defaults
      namespace: twinrun
    patch: |
      - op: replace
        path: /data/settled
        value: |-
          quorum.pair.minCpu
          vault.limitNamespaces
          vault.lockExtendsRetention
      - op: replace
        path: /data/values
        value: |
          {
            "admissionPolicies.denyHarvesterBackups": false,
            "admissionPolicies.denyPrimaryDeletion": false,
            "admissionPolicies.denyStaleCopies": false,
            "admissionPolicies.denyVmDeletion": false,
            "admissionPolicies.requireRequester": false,
            "admissionPolicies.restrictEdits": false,
            "agent.deriveUplinks": false,
            "agent.metricsPort": 9443,
            "agent.relaxConntrack": false,
            "agent.reserveMemory": false,
            "confirmDecreases": false,
            "detectWindowsDisks": false,
            "extendedStatus": false,
            "guests.allowNetworkLoss": true,
            "guests.cdDrive": false,
            "guests.durableCommits": false,
            "guests.followRunStrategy": false,
            "guests.isolateNeededHosts": true,
            "guests.limitSlowdown": true,
            "guests.maxReplicasPerNode": 0,
            "guests.move": false,
            "guests.moveEitherReplica": false,
            "guests.namespace": "twinrun-guests",
            "guests.omitOwnerReference": false,
            "guests.omitReadyWhenStopped": false,
            "guests.probeHosts": false,
            "guests.raiseMemoryLimits": false,
            "guests.shareNewReplicas": true,
            "guests.switchBack": false,
            "guests.uniqueHostnames": false,
            "hook.allowedSidecarImages": [
              "*"
            ],
            "listenOnIPv6": false,
            "quorum.pair.minCpu": "500m",
            "quorum.tolerations": [
              {
                "effect": "NoSchedule",
                "key": "node-role.kubernetes.io/control-plane",
                "operator": "Exists"
              }
            ],
            "useProxy": false,
            "vault.guardGiveBack": false,
            "vault.limitNamespaces": true,
            "vault.lockExtendsRetention": true,
            "vault.requireConsent": false
          }
      - op: replace
        path: /data/retained
        value: |
          {
            "admissionPolicies.denyHarvesterBackups": {
              "default": true,
              "effect": "Harvester may back up a protected VM, although it takes only one replica"
            },
            "admissionPolicies.denyPrimaryDeletion": {
              "default": true,
              "effect": "kubectl delete vmi --all stops both replicas of a VM"
            },
            "admissionPolicies.denyStaleCopies": {
              "default": true,
              "effect": "a backup tool may copy a stale replica's claim, and gets only a warning"
            },
            "admissionPolicies.denyVmDeletion": {
              "default": true,
              "effect": "renaming or pruning a ProtectedVM, or deleting its namespace, can delete both copies of the VM's disks"
            },
            "admissionPolicies.requireRequester": {
              "default": true,
              "effect": "a restore or the deletion of a snapshot may name no requester, as with plugins before 0.3.0"
            },
            "admissionPolicies.restrictEdits": {
              "default": true,
              "effect": "edits that a running VM cannot follow are admitted, and wait for its next restart"
            },
            "agent.deriveUplinks": {
              "default": true,
              "effect": "a VM does not switch over when its bridge loses its uplink, unless uplinks are configured"
            },
            "agent.relaxConntrack": {
              "default": true,
              "effect": "kube-proxy's iptables mode or a firewall can drop the connections of a VM that returns to a node"
            },
            "agent.reserveMemory": {
              "default": true,
              "effect": "the scheduler does not count the engines' memory beyond agent.resources.requests"
            },
            "confirmDecreases": {
              "default": true,
              "effect": "a script can reduce a VM's CPUs or memory with resize, without --yes"
            },
            "detectWindowsDisks": {
              "default": true,
              "effect": "an imported Windows disk gets virtio devices, and does not boot without their drivers"
            },
            "extendedStatus": {
              "default": true,
              "effect": "tables of ProtectedVMs omit the columns after AGE and MESSAGE"
            },
            "guests.allowNetworkLoss": {
              "default": false,
              "effect": "a new VM is protected even if its network cannot follow a failover"
            },
            "guests.durableCommits": {
              "default": true,
              "effect": "after a blackout the standby may lack confirmed commits, so only the primary's node boots the VM"
            },
            "guests.followRunStrategy": {
              "default": true,
              "effect": "a VM that was protected before 0.3.0 stays off when it powers itself off, even with runStrategy Always"
            },
            "guests.isolateNeededHosts": {
              "default": false,
              "effect": "a host that fails repeatedly is isolated even without a replacement, which leaves its VMs unprotected"
            },
            "guests.limitSlowdown": {
              "default": false,
              "effect": "a VM that dirties memory too fast is slowed by 50 % at most, and then loses its protection"
            },
            "guests.maxReplicasPerNode": {
              "default": 100,
              "effect": "a node accepts any number of replicas, whose engines no quota counts"
            },
            "guests.move": {
              "default": true,
              "effect": "second replicas stay in the shared namespace, outside their VM's Services, NetworkPolicies and quota"
            },
            "guests.moveEitherReplica": {
              "default": true,
              "effect": "an adopted VM stays unprotected while the node of its own volumes is down, even if a third node is eligible"
            },
            "guests.namespace": {
              "default": "",
              "effect": "the operator can read Secrets in all namespaces, which only replicas in the shared namespace need"
            },
            "guests.omitOwnerReference": {
              "default": true,
              "effect": "Velero reports each backup of a template or imported VM as PartiallyFailed"
            },
            "guests.omitReadyWhenStopped": {
              "default": true,
              "effect": "Helm 4 waits in vain for a stopped VM, and its rollback starts the VM again"
            },
            "guests.probeHosts": {
              "default": true,
              "effect": "clients wait for the whole detection timeout when a host or link fails"
            },
            "guests.raiseMemoryLimits": {
              "default": true,
              "effect": "a large VM with a memory limit or dedicated CPUs may be killed for the memory that its protection needs"
            },
            "guests.shareNewReplicas": {
              "default": false,
              "effect": "new VMs get their second replica in the shared namespace, unless guests.move is true"
            },
            "guests.switchBack": {
              "default": true,
              "effect": "protect leaves a running VM on its second node, where KubeVirt shows it as Paused"
            },
            "guests.uniqueHostnames": {
              "default": true,
              "effect": "on OVN-Kubernetes 1.1 to 1.3, a VM's second replica has no network"
            },
            "hook.allowedSidecarImages": {
              "default": [],
              "effect": "tenants can run any hook sidecar in the shared namespace"
            },
            "useProxy": {
              "default": true,
              "effect": "notifications, S3 copies, OTLP and sign-in ignore HTTPS_PROXY and HTTP_PROXY"
            },
            "vault.guardGiveBack": {
              "default": true,
              "effect": "removing a VM's DRPolicy, or a vault's stop --give-back, resumes the VM even if another cluster runs it"
            },
            "vault.requireConsent": {
              "default": true,
              "effect": "anyone who can edit a namespace can recover and stop the VMs in the namespace of that name at other sites"
            }
          }
  - target:
      kind: CustomResourceDefinition
      name: protectedvms.twinrun.dev
    patch: |
      - op: replace
        path: /spec/versions/0/additionalPrinterColumns
        value:
          - name: Mode
            type: string
            description: Level of availability.
            jsonPath: .spec.mode
          - name: Ready
            type: string
            description: Whether the VM would survive the loss of either replica.
            jsonPath: .status.conditions[?(@.type=="Ready")].status
          - name: Reason
            type: string
            description: Why the VM is ready or not.
            jsonPath: .status.conditions[?(@.type=="Ready")].reason
          - name: Primary
            type: string
            description: Node that runs the VM.
            jsonPath: .status.primary.node
          - name: Standby
            type: string
            description: Node that can take over.
            jsonPath: .status.standby.node
          - name: Age
            type: date
            description: Time since the object was created.
            jsonPath: .metadata.creationTimestamp
          - name: In-Sync
            type: string
            description: Whether the standby has every acknowledged checkpoint.
            jsonPath: .status.conditions[?(@.type=="InSync")].status
            priority: 1
          - name: Term
            type: integer
            description: How often the VM has changed its owner.
            jsonPath: .status.term
            priority: 1
          - name: Latency-P99
            type: number
            description: Added latency in milliseconds.
            jsonPath: .status.checkpoint.addedLatency.p99Ms
            priority: 1
          - name: Last-Failover
            type: date
            description: Time since the last failover.
            jsonPath: .status.lastFailover.at
            priority: 1
          - name: Recovery-Point
            type: date
            description: Time since the newest recovery point that the vault has reported.
            jsonPath: .status.disasterRecovery.newestPoint
            priority: 1
          - name: Objective-Met
            type: string
            description: Whether the VM's services answer their probes in time.
            jsonPath: .status.conditions[?(@.type=="ObjectiveMet")].status
            priority: 1
  - target:
      kind: ClusterRole
      name: twinrun-operator
    patch: |
      - op: replace
        path: /rules
        value:
          - apiGroups:
              - twinrun.dev
            resources:
              - protectedvms
            verbs:
              - get
              - list
              - watch
              - update
              - patch
          - apiGroups:
              - twinrun.dev
            resources:
              - splitsitepairs
              - drpolicies
            verbs:
              - get
              - list
              - watch
          - apiGroups:
              - twinrun.dev
            resources:
              - protectedvms/status
              - splitsitepairs/status
              - drpolicies/status
            verbs:
              - update
              - patch
          - apiGroups:
              - twinrun.dev
            resources:
              - protectedvms/finalizers
            verbs:
              - update
          - apiGroups:
              - kubevirt.io
            resources:
              - virtualmachineinstances
            verbs:
              - get
              - list
              - watch
              - create
              - update
              - patch
              - delete
          - apiGroups:
              - kubevirt.io
            resources:
              - kubevirts
            verbs:
              - list
              - watch
          - apiGroups:
              - ""
            resources:
              - pods
              - namespaces
            verbs:
              - list
              - watch
          - apiGroups:
              - ""
            resources:
              - events
            verbs:
              - list
              - watch
          - apiGroups:
              - k8s.cni.cncf.io
            resources:
              - network-attachment-definitions
            verbs:
              - list
              - watch
          - apiGroups:
              - subresources.kubevirt.io
            resources:
              - expand-vm-spec
            verbs:
              - update
          - apiGroups:
              - kubevirt.io
            resources:
              - virtualmachines
            verbs:
              - get
              - list
              - watch
              - create
              - update
              - patch
          - apiGroups:
              - subresources.kubevirt.io
            resources:
              - virtualmachineinstances/unfreeze
              - virtualmachineinstances/pause
              - virtualmachineinstances/unpause
              - virtualmachineinstances/reset
              - virtualmachines/restart
            verbs:
              - update
          - apiGroups:
              - subresources.kubevirt.io
            resources:
              - virtualmachineinstances/vnc
              - virtualmachineinstances/console
            verbs:
              - get
          - apiGroups:
              - ""
            resources:
              - configmaps
            resourceNames:
              - extension-apiserver-authentication
            verbs:
              - get
          - apiGroups:
              - apiregistration.k8s.io
            resources:
              - apiservices
            resourceNames:
              - v1alpha1.subresources.twinrun.dev
            verbs:
              - get
              - patch
          - apiGroups:
              - authorization.k8s.io
            resources:
              - subjectaccessreviews
            verbs:
              - create
          - apiGroups:
              - cdi.kubevirt.io
            resources:
              - datavolumes/source
            verbs:
              - create
          - apiGroups:
              - cdi.kubevirt.io
            resources:
              - datasources
            verbs:
              - get
          - apiGroups:
              - cdi.kubevirt.io
            resources:
              - datavolumes
            verbs:
              - get
              - list
              - watch
              - create
              - update
              - patch
              - delete
          - apiGroups:
              - ""
            resources:
              - persistentvolumeclaims
            verbs:
              - get
              - list
              - watch
              - create
              - update
              - patch
              - delete
          - apiGroups:
              - ""
            resources:
              - secrets
              - configmaps
            verbs:
              - get
          - apiGroups:
              - ""
            resources:
              - nodes
              - persistentvolumes
            verbs:
              - get
              - list
              - watch
          - apiGroups:
              - storage.k8s.io
            resources:
              - storageclasses
            verbs:
              - list
              - watch
          - apiGroups:
              - events.k8s.io
            resources:
              - events
            verbs:
              - create
              - patch
          - apiGroups:
              - certificates.k8s.io
            resources:
              - certificatesigningrequests
            verbs:
              - get
              - list
              - watch
          - apiGroups:
              - certificates.k8s.io
            resources:
              - certificatesigningrequests/approval
              - certificatesigningrequests/status
            verbs:
              - update
              - patch
          - apiGroups:
              - certificates.k8s.io
            resources:
              - signers
            resourceNames:
              - twinrun.dev/node
            verbs:
              - approve
              - sign
  - target:
      kind: Role
      name: twinrun-operator
      namespace: twinrun
    patch: |
      - op: replace
        path: /rules
        value:
          - apiGroups:
              - twinrun.dev
            resources:
              - guestpairs
            verbs:
              - get
              - list
              - watch
              - create
              - update
              - patch
              - delete
          - apiGroups:
              - twinrun.dev
            resources:
              - guestpairs/status
            verbs:
              - update
              - patch
          - apiGroups:
              - ""
            resources:
              - pods
            verbs:
              - get
              - list
              - watch
          - apiGroups:
              - ""
            resources:
              - podtemplates
            resourceNames:
              - twinrun-reservation
            verbs:
              - get
          - apiGroups:
              - apps
            resources:
              - statefulsets
              - daemonsets
              - controllerrevisions
            verbs:
              - list
          - apiGroups:
              - ""
            resources:
              - pods/eviction
            verbs:
              - create
          - apiGroups:
              - ""
            resources:
              - services
            verbs:
              - get
              - list
          - apiGroups:
              - discovery.k8s.io
            resources:
              - endpointslices
            verbs:
              - list
          - apiGroups:
              - ""
            resources:
              - secrets
              - configmaps
            verbs:
              - get
              - list
              - watch
              - create
              - update
              - patch
              - delete
          - apiGroups:
              - coordination.k8s.io
            resources:
              - leases
            verbs:
              - get
              - list
              - watch
              - create
              - update
              - patch
              - delete
  - target:
      kind: DaemonSet
      name: twinrun-agent
      namespace: twinrun
    patch: |
      - op: replace
        path: /spec/template/spec/containers/0/args
        value:
          - src/main/agent.ts
          - --assignments=kubernetes
          - --node=$(NODE_NAME)
          - --namespace=$(POD_NAMESPACE)
          - --run-directory=/run/twinrun
          - --state-directory=/var/lib/twinrun
          - --quorum-service=twinrun-quorum
          - --heartbeat-port=7001
          - --metrics=0.0.0.0:9443
          - --no-derive-uplinks
          - --no-relax-conntrack
          - --stop-timeout-ms=20000
          - --log-level=info
          - --successor
          - --started-link=/tmp/started
  - target:
      kind: Deployment
      name: twinrun-operator
      namespace: twinrun
    patch: |
      - op: replace
        path: /spec/template/metadata/annotations/twinrun.dev~1settled-defaults
        value: |-
          quorum.pair.minCpu
          vault.limitNamespaces
          vault.lockExtendsRetention
      - op: replace
        path: /spec/template/spec/initContainers/0/args
        value:
          - src/main/preflight.ts
          - defaults
          - --namespace=twinrun
          - --reverted=admissionPolicies.denyStaleCopies@0.3.0
          - --reverted=agent.relaxConntrack@0.4.0
          - --reverted=detectWindowsDisks@0.4.0
          - --reverted=guests.moveEitherReplica@0.4.0
          - --reverted=guests.uniqueHostnames@0.4.0
          - --reverted=listenOnIPv6@0.3.0
          - --reverted=quorum.tolerations@0.4.0
      - op: replace
        path: /spec/template/spec/containers/0/args
        value:
          - --max-semi-space-size=4
          - src/main/operator.ts
          - --namespace=$(POD_NAMESPACE)
          - --identity=$(POD_NAME)
          - --guests-namespace=twinrun-guests
          - --move-replicas=false
          - --share-new-replicas
          - --allow-network-loss
          - --hook-image=docker.io/twinrun/twinrun-hook:0.6.0
          - --hook-mode=Sidecar
          - --ports=7100-8099
          - --quorum-service=twinrun-quorum
          - --renew-launchers=true
          - --max-replicas-per-node=0
          - --allowed-sidecar-images=*
          - --health=0.0.0.0:8081
          - --metrics=0.0.0.0:9443
          - --streams=0.0.0.0:10250
          - --log-level=info
      - op: replace
        path: /spec/template/spec/containers/0/env
        value:
          - name: POD_NAME
            valueFrom:
              fieldRef:
                fieldPath: metadata.name
          - name: POD_NAMESPACE
            valueFrom:
              fieldRef:
                fieldPath: metadata.namespace
          - name: MALLOC_ARENA_MAX
            value: "1"
          - name: MALLOC_MMAP_THRESHOLD_
            value: "131072"
          - name: TWINRUN_FOLLOW_RUN_STRATEGY
            value: "false"
          - name: TWINRUN_ISOLATE_NEEDED_HOSTS
            value: "true"
          - name: TWINRUN_RAISE_MEMORY_LIMITS
            value: "false"
          - name: TWINRUN_OMIT_READY_WHEN_STOPPED
            value: "false"
          - name: TWINRUN_LIMIT_SLOWDOWN
            value: "true"
          - name: TWINRUN_DURABLE_COMMITS
            value: "false"
          - name: TWINRUN_PROBE_HOSTS
            value: "false"
          - name: TWINRUN_OMIT_OWNER_REFERENCE
            value: "false"
          - name: TWINRUN_MOVE_EITHER_REPLICA
            value: "false"
          - name: TWINRUN_UNIQUE_HOSTNAMES
            value: "false"
          - name: TWINRUN_GUARD_GIVE_BACK
            value: "false"
          - name: TWINRUN_PROBING
            value: |-
              {
                "agentPort": 9443,
                "image": "docker.io/twinrun/twinrun:0.6.0",
                "pullPolicy": "IfNotPresent",
                "pullSecrets": [],
                "resources": {
                  "limits": {
                    "cpu": "1",
                    "memory": "256Mi"
                  },
                  "requests": {
                    "cpu": "20m",
                    "memory": "96Mi"
                  }
                },
                "securityContext": {
                  "fsGroup": 65532,
                  "runAsGroup": 65532,
                  "runAsNonRoot": true,
                  "runAsUser": 65532,
                  "seccompProfile": {
                    "type": "RuntimeDefault"
                  }
                }
              }
          - name: TWINRUN_USE_PROXY
            value: "false"
  - target:
      kind: Deployment
      name: twinrun-quorum
      namespace: twinrun
    patch: |
      - op: replace
        path: /spec/template/spec/containers/0/args/1
        value: --listen=0.0.0.0:7000
      - op: replace
        path: /spec/template/spec/containers/0/env
        value:
          - name: POD_NAMESPACE
            valueFrom:
              fieldRef:
                fieldPath: metadata.namespace
          - name: TWINRUN_USE_PROXY
            value: "false"
  - patch: |
      $patch: delete
      apiVersion: v1
      kind: PodTemplate
      metadata:
        name: twinrun-reservation
        namespace: twinrun
  - patch: |
      $patch: delete
      apiVersion: admissionregistration.k8s.io/v1
      kind: ValidatingAdmissionPolicy
      metadata:
        name: twinrun-reservation-pods
  - target:
      kind: ValidatingAdmissionPolicy
      name: twinrun-guest-devices
    patch: |
      - op: replace
        path: /spec/validations
        value:
          - expression: object.spec.?instancetype.orValue({}) == oldObject.spec.?instancetype.orValue({}) &&
              object.spec.?preference.orValue({}) == oldObject.spec.?preference.orValue({}) &&
              variables.after.?domain.?devices.?tpm == variables.before.?domain.?devices.?tpm &&
              variables.after.?domain.?firmware.?bootloader == variables.before.?domain.?firmware.?bootloader
            message: "the instance type, preference, TPM and bootloader cannot be changed while Twinrun protects the VM,
              because both replicas must match: for CPUs, memory, the instance type, disks, CDs and interfaces, use
              kubectl twinrun resize or spec.hardware of the ProtectedVM; other changes need kubectl twinrun
              unprotect"
            reason: Forbidden
          - expression: variables.volumesAfter == variables.volumesBefore
            message: "volumes cannot be added, removed or moved to another claim while Twinrun protects the VM, because
              both replicas must match: for CPUs, memory, the instance type, disks, CDs and interfaces, use kubectl
              twinrun resize or spec.hardware of the ProtectedVM; other changes need kubectl twinrun unprotect"
            reason: Forbidden
          - expression: variables.cardsAfter == variables.cardsBefore
            message: "network interfaces cannot be added or removed while Twinrun protects the VM, because both replicas
              must match: for CPUs, memory, the instance type, disks, CDs and interfaces, use kubectl twinrun resize
              or spec.hardware of the ProtectedVM; other changes need kubectl twinrun unprotect"
            reason: Forbidden
          - expression: variables.sizeAfter == variables.sizeBefore
            message: "CPUs and memory cannot be changed while Twinrun protects the VM, because both replicas must match:
              for CPUs, memory, the instance type, disks, CDs and interfaces, use kubectl twinrun resize or
              spec.hardware of the ProtectedVM; other changes need kubectl twinrun unprotect"
            reason: Forbidden
  - target:
      kind: ValidatingAdmissionPolicy
      name: twinrun-guest-snapshots
    patch: |
      - op: replace
        path: /spec/matchConstraints/resourceRules/3/resources
        value:
          - virtualmachinerestores
  - patch: |
      $patch: delete
      apiVersion: admissionregistration.k8s.io/v1
      kind: ValidatingAdmissionPolicy
      metadata:
        name: twinrun-primary-deletion
  - target:
      kind: ValidatingAdmissionPolicy
      name: twinrun-prober-pods
    patch: |
      - op: replace
        path: /spec/matchConditions
        value:
          - name: by-the-operator
            expression: request.userInfo.username == 'system:serviceaccount:twinrun:twinrun-operator'
  - patch: |
      $patch: delete
      apiVersion: admissionregistration.k8s.io/v1
      kind: ValidatingAdmissionPolicy
      metadata:
        name: twinrun-recovery-consent
  - target:
      kind: ValidatingAdmissionPolicy
      name: twinrun-recovery-starts
    patch: |
      - op: replace
        path: /spec/validations
        value:
          - expression: variables.after in ['', variables.before, request.userInfo.username]
            messageExpression: "'annotation twinrun.dev/recovery-asked-by must be your own name, ' +
              request.userInfo.username + ', or be left out'"
            reason: Forbidden
  - target:
      kind: ValidatingAdmissionPolicy
      name: twinrun-snapshot-requests
    patch: |
      - op: replace
        path: /spec/variables/2/expression
        value: "!variables.text.startsWith('{\"who\":')"
  - patch: |
      $patch: delete
      apiVersion: admissionregistration.k8s.io/v1
      kind: ValidatingAdmissionPolicyBinding
      metadata:
        name: twinrun-reservation-pods
  - patch: |
      $patch: delete
      apiVersion: admissionregistration.k8s.io/v1
      kind: ValidatingAdmissionPolicyBinding
      metadata:
        name: twinrun-primary-deletion
  - patch: |
      $patch: delete
      apiVersion: admissionregistration.k8s.io/v1
      kind: ValidatingAdmissionPolicyBinding
      metadata:
        name: twinrun-recovery-consent
  - target:
      kind: ValidatingAdmissionPolicyBinding
      name: twinrun-stale-claims
    patch: |
      - op: replace
        path: /spec/validationActions/0
        value: Warn
