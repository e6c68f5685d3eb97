# Generated from charts/twinrun with compatibilityVersion=0.4.0 by make generate: change it there.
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
          guests.durableCommits
          guests.followRunStrategy
          guests.isolateNeededHosts
          guests.limitSlowdown
          guests.maxReplicasPerNode
          guests.move
          guests.moveEitherReplica
          guests.namespace
          guests.omitReadyWhenStopped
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
            "guests.cdDrive": false,
            "guests.durableCommits": true,
            "guests.followRunStrategy": true,
            "guests.isolateNeededHosts": false,
            "guests.limitSlowdown": false,
            "guests.maxReplicasPerNode": 100,
            "guests.move": true,
            "guests.moveEitherReplica": true,
            "guests.namespace": "",
            "guests.omitOwnerReference": false,
            "guests.omitReadyWhenStopped": true,
            "guests.probeHosts": false,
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
          {
            "guests.omitOwnerReference": {
              "default": true,
              "effect": "Velero reports each backup of a template or imported VM as PartiallyFailed"
            },
            "guests.probeHosts": {
              "default": true,
              "effect": "clients wait for the whole detection timeout when a host or link fails"
            }
          }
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
          guests.durableCommits
          guests.followRunStrategy
          guests.isolateNeededHosts
          guests.limitSlowdown
          guests.maxReplicasPerNode
          guests.move
          guests.moveEitherReplica
          guests.namespace
          guests.omitReadyWhenStopped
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
        path: /spec/template/spec/containers/0/env/5/value
        value: "false"
      - op: replace
        path: /spec/template/spec/containers/0/env/6/value
        value: "true"
      - op: replace
        path: /spec/template/spec/containers/0/env/7/value
        value: "true"
      - op: replace
        path: /spec/template/spec/containers/0/env/8/value
        value: "false"
      - op: replace
        path: /spec/template/spec/containers/0/env/9/value
        value: "true"
      - op: replace
        path: /spec/template/spec/containers/0/env/12/value
        value: "true"
      - op: replace
        path: /spec/template/spec/containers/0/env/13/value
        value: "true"
      - op: replace
        path: /spec/template/spec/containers/0/env/15/value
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
