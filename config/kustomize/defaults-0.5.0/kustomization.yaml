# Generated from charts/twinrun with compatibilityVersion=0.5.0 by make generate: change it there.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - ../base
  - objects.yaml
patches:
  - target:
      kind: ConfigMap
      name: twinrun-defaults
      namespace: twinrun
    patch: |
      - op: replace
        path: /data/settled
        value: |-
          admissionPolicies.denyHarvesterBackups
          admissionPolicies.denyPrimaryDeletion
          admissionPolicies.denyStaleCopies
          admissionPolicies.denyVmDeletion
          admissionPolicies.requireRequester
          admissionPolicies.restrictEdits
          agent.deriveUplinks
          agent.metricsPort
          agent.relaxConntrack
          agent.reserveMemory
          confirmDecreases
          detectWindowsDisks
          extendedStatus
          guests.allowNetworkLoss
          guests.cdDrive
          guests.durableCommits
          guests.followRunStrategy
          guests.isolateNeededHosts
          guests.limitSlowdown
          guests.maxReplicasPerNode
          guests.move
          guests.moveEitherReplica
          guests.namespace
          guests.omitOwnerReference
          guests.omitReadyWhenStopped
          guests.probeHosts
          guests.raiseMemoryLimits
          guests.shareNewReplicas
          guests.switchBack
          guests.uniqueHostnames
          hook.allowedSidecarImages
          listenOnIPv6
          quorum.pair.minCpu
          quorum.tolerations
          useProxy
          vault.guardGiveBack
          vault.limitNamespaces
          vault.lockExtendsRetention
          vault.requireConsent
      - op: replace
        path: /data/values
        value: |
          {
            "admissionPolicies.denyHarvesterBackups": true,
            "admissionPolicies.denyPrimaryDeletion": true,
            "admissionPolicies.denyStaleCopies": true,
            "admissionPolicies.denyVmDeletion": true,
            "admissionPolicies.requireRequester": true,
            "admissionPolicies.restrictEdits": true,
            "agent.deriveUplinks": true,
            "agent.metricsPort": 7002,
            "agent.relaxConntrack": true,
            "agent.reserveMemory": true,
            "confirmDecreases": true,
            "detectWindowsDisks": true,
            "extendedStatus": true,
            "guests.allowNetworkLoss": false,
            "guests.cdDrive": true,
            "guests.durableCommits": true,
            "guests.followRunStrategy": true,
            "guests.isolateNeededHosts": false,
            "guests.limitSlowdown": false,
            "guests.maxReplicasPerNode": 100,
            "guests.move": true,
            "guests.moveEitherReplica": true,
            "guests.namespace": "",
            "guests.omitOwnerReference": true,
            "guests.omitReadyWhenStopped": true,
            "guests.probeHosts": true,
            "guests.raiseMemoryLimits": true,
            "guests.shareNewReplicas": false,
            "guests.switchBack": true,
            "guests.uniqueHostnames": true,
            "hook.allowedSidecarImages": [],
            "listenOnIPv6": true,
            "quorum.pair.minCpu": "500m",
            "quorum.tolerations": [
              {
                "effect": "NoSchedule",
                "key": "node-role.kubernetes.io/control-plane",
                "operator": "Exists"
              },
              {
                "effect": "NoSchedule",
                "key": "node-role.kubernetes.io/etcd",
                "operator": "Exists"
              },
              {
                "effect": "NoSchedule",
                "key": "node-role.kubernetes.io/arbiter",
                "operator": "Exists"
              }
            ],
            "useProxy": true,
            "vault.guardGiveBack": true,
            "vault.limitNamespaces": true,
            "vault.lockExtendsRetention": true,
            "vault.requireConsent": true
          }
      - op: replace
        path: /data/retained
        value: |
          {}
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
              - pods
            verbs:
              - create
              - delete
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
      kind: DaemonSet
      name: twinrun-agent
      namespace: twinrun
    patch: |
      - op: replace
        path: /spec/template/spec/initContainers/0/ports/1/containerPort
        value: 7002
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
          - --metrics=[::]:7002
          - --stop-timeout-ms=20000
          - --log-level=info
          - --successor
          - --started-link=/tmp/started
      - op: replace
        path: /spec/template/spec/containers/0/livenessProbe/tcpSocket/port
        value: 7002
  - target:
      kind: Deployment
      name: twinrun-operator
      namespace: twinrun
    patch: |
      - op: replace
        path: /spec/template/metadata/annotations/twinrun.dev~1settled-defaults
        value: |-
          admissionPolicies.denyHarvesterBackups
          admissionPolicies.denyPrimaryDeletion
          admissionPolicies.denyStaleCopies
          admissionPolicies.denyVmDeletion
          admissionPolicies.requireRequester
          admissionPolicies.restrictEdits
          agent.deriveUplinks
          agent.metricsPort
          agent.relaxConntrack
          agent.reserveMemory
          confirmDecreases
          detectWindowsDisks
          extendedStatus
          guests.allowNetworkLoss
          guests.cdDrive
          guests.durableCommits
          guests.followRunStrategy
          guests.isolateNeededHosts
          guests.limitSlowdown
          guests.maxReplicasPerNode
          guests.move
          guests.moveEitherReplica
          guests.namespace
          guests.omitOwnerReference
          guests.omitReadyWhenStopped
          guests.probeHosts
          guests.raiseMemoryLimits
          guests.shareNewReplicas
          guests.switchBack
          guests.uniqueHostnames
          hook.allowedSidecarImages
          listenOnIPv6
          quorum.pair.minCpu
          quorum.tolerations
          useProxy
          vault.guardGiveBack
          vault.limitNamespaces
          vault.lockExtendsRetention
          vault.requireConsent
      - op: remove
        path: /spec/template/spec/initContainers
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
            value: "true"
          - name: TWINRUN_ISOLATE_NEEDED_HOSTS
            value: "false"
          - name: TWINRUN_RAISE_MEMORY_LIMITS
            value: "true"
          - name: TWINRUN_OMIT_READY_WHEN_STOPPED
            value: "true"
          - name: TWINRUN_LIMIT_SLOWDOWN
            value: "false"
          - name: TWINRUN_DURABLE_COMMITS
            value: "true"
          - name: TWINRUN_PROBE_HOSTS
            value: "true"
          - name: TWINRUN_OMIT_OWNER_REFERENCE
            value: "true"
          - name: TWINRUN_CD_IMAGE
            value: docker.io/twinrun/twinrun:0.6.0
          - name: TWINRUN_MOVE_EITHER_REPLICA
            value: "true"
          - name: TWINRUN_UNIQUE_HOSTNAMES
            value: "true"
          - name: TWINRUN_GUARD_GIVE_BACK
            value: "true"
          - name: TWINRUN_PROBING
            value: |-
              {
                "agentPort": 7002,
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
  - target:
      kind: Deployment
      name: twinrun-quorum
      namespace: twinrun
    patch: |
      - op: replace
        path: /spec/template/spec/tolerations
        value:
          - effect: NoSchedule
            key: node-role.kubernetes.io/control-plane
            operator: Exists
          - effect: NoSchedule
            key: node-role.kubernetes.io/etcd
            operator: Exists
          - effect: NoSchedule
            key: node-role.kubernetes.io/arbiter
            operator: Exists
  - target:
      kind: StatefulSet
      name: twinrun-etcd-0
      namespace: twinrun
    patch: |
      - op: replace
        path: /spec/template/spec/tolerations
        value:
          - effect: NoSchedule
            key: node-role.kubernetes.io/control-plane
            operator: Exists
          - effect: NoSchedule
            key: node-role.kubernetes.io/etcd
            operator: Exists
          - effect: NoSchedule
            key: node-role.kubernetes.io/arbiter
            operator: Exists
  - target:
      kind: StatefulSet
      name: twinrun-etcd-1
      namespace: twinrun
    patch: |
      - op: replace
        path: /spec/template/spec/tolerations
        value:
          - effect: NoSchedule
            key: node-role.kubernetes.io/control-plane
            operator: Exists
          - effect: NoSchedule
            key: node-role.kubernetes.io/etcd
            operator: Exists
          - effect: NoSchedule
            key: node-role.kubernetes.io/arbiter
            operator: Exists
  - target:
      kind: StatefulSet
      name: twinrun-etcd-2
      namespace: twinrun
    patch: |
      - op: replace
        path: /spec/template/spec/tolerations
        value:
          - effect: NoSchedule
            key: node-role.kubernetes.io/control-plane
            operator: Exists
          - effect: NoSchedule
            key: node-role.kubernetes.io/etcd
            operator: Exists
          - effect: NoSchedule
            key: node-role.kubernetes.io/arbiter
            operator: Exists
  - target:
      kind: ValidatingAdmissionPolicy
      name: twinrun-crd-deletion
    patch: |
      - op: replace
        path: /spec/matchConditions/0/expression
        value: oldObject != null && oldObject.metadata.name in ['protectedvms.twinrun.dev', 'guestpairs.twinrun.dev',
          'twinrun', '']
  - target:
      kind: ValidatingAdmissionPolicy
      name: twinrun-prober-pods
    patch: |
      - op: replace
        path: /spec/matchConditions
        value:
          - name: by-the-operator
            expression: request.userInfo.username == 'system:serviceaccount:twinrun:twinrun-operator'
          - name: no-cd-pod
            expression: "!request.name.startsWith('twinrun-cd-')"
          - name: no-placeholder
            expression: request.namespace != 'twinrun' || !request.name.startsWith('twinrun-reservation-')
