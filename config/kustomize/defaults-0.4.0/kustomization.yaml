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
          agent.reserveMemory
          confirmDecreases
          extendedStatus
          guests.allowNetworkLoss
          guests.durableCommits
          guests.followRunStrategy
          guests.isolateNeededHosts
          guests.limitSlowdown
          guests.maxReplicasPerNode
          guests.move
          guests.namespace
          guests.omitReadyWhenStopped
          guests.raiseMemoryLimits
          guests.shareNewReplicas
          guests.switchBack
          hook.allowedSidecarImages
          listenOnIPv6
          quorum.pair.minCpu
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
            "agent.reserveMemory": true,
            "confirmDecreases": true,
            "extendedStatus": true,
            "guests.allowNetworkLoss": false,
            "guests.durableCommits": true,
            "guests.followRunStrategy": true,
            "guests.isolateNeededHosts": false,
            "guests.limitSlowdown": false,
            "guests.maxReplicasPerNode": 100,
            "guests.move": true,
            "guests.namespace": "",
            "guests.omitReadyWhenStopped": true,
            "guests.raiseMemoryLimits": true,
            "guests.shareNewReplicas": false,
            "guests.switchBack": true,
            "hook.allowedSidecarImages": [],
            "listenOnIPv6": true,
            "quorum.pair.minCpu": "500m",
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
      kind: DaemonSet
      name: twinrun-agent
      namespace: twinrun
    patch: |
      - op: replace
        path: /spec/template/spec/initContainers/0/ports/1/containerPort
        value: 7002
      - op: replace
        path: /spec/template/spec/containers/0/args/8
        value: --metrics=[::]:7002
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
          agent.reserveMemory
          confirmDecreases
          extendedStatus
          guests.allowNetworkLoss
          guests.durableCommits
          guests.followRunStrategy
          guests.isolateNeededHosts
          guests.limitSlowdown
          guests.maxReplicasPerNode
          guests.move
          guests.namespace
          guests.omitReadyWhenStopped
          guests.raiseMemoryLimits
          guests.shareNewReplicas
          guests.switchBack
          hook.allowedSidecarImages
          listenOnIPv6
          quorum.pair.minCpu
          useProxy
          vault.guardGiveBack
          vault.limitNamespaces
          vault.lockExtendsRetention
          vault.requireConsent
      - op: remove
        path: /spec/template/spec/initContainers
      - op: replace
        path: /spec/template/spec/containers/0/env/3/value
        value: "false"
      - op: replace
        path: /spec/template/spec/containers/0/env/4/value
        value: "true"
      - op: replace
        path: /spec/template/spec/containers/0/env/5/value
        value: "true"
      - op: replace
        path: /spec/template/spec/containers/0/env/6/value
        value: "false"
      - op: replace
        path: /spec/template/spec/containers/0/env/7/value
        value: "true"
      - op: replace
        path: /spec/template/spec/containers/0/env/9/value
        value: |-
          {
            "agentPort": 7002,
            "image": "docker.io/twinrun/twinrun:0.5.0",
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
      kind: ValidatingAdmissionPolicy
      name: twinrun-crd-deletion
    patch: |
      - op: replace
        path: /spec/matchConditions/0/expression
        value: oldObject != null && oldObject.metadata.name in ['protectedvms.twinrun.dev', 'guestpairs.twinrun.dev',
          'twinrun', '']
