# Generated from charts/twinrun with compatibilityVersion=0.3.0 by make generate: change it there.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - ../base
patches:
  - target:
      kind: Deployment
      name: twinrun-operator
      namespace: twinrun
    patch: |
      - op: replace
        path: /spec/template/spec/initContainers/0/args
        value:
          - src/main/preflight.ts
          - defaults
          - --namespace=twinrun
          - --reverted=agent.relaxConntrack@0.4.0
          - --reverted=detectWindowsDisks@0.4.0
          - --reverted=guests.moveEitherReplica@0.4.0
          - --reverted=guests.uniqueHostnames@0.4.0
          - --reverted=quorum.tolerations@0.4.0
  - target:
      kind: ValidatingAdmissionPolicy
      name: twinrun-crd-deletion
    patch: |
      - op: replace
        path: /spec/matchConditions/0/expression
        value: oldObject != null && oldObject.metadata.name in ['protectedvms.twinrun.dev', 'guestpairs.twinrun.dev',
          'twinrun', '']
