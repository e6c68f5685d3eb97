apiVersion: v2
name: twinrun
description: Keeps a virtual machine of KubeVirt running when the server under it dies.
type: application
version: 0.2.0
appVersion: 0.2.0
# Tokens of pods name their node since 1.32; the policies and the certificates of agents rest on it.
kubeVersion: ">=1.32.0-0"
keywords: [kubevirt, fault tolerance, high availability, virtual machine, replication]
annotations:
  artifacthub.io/category: integration-delivery
  artifacthub.io/license: Apache-2.0
  artifacthub.io/operator: "true"
  artifacthub.io/operatorCapabilities: Deep Insights
  artifacthub.io/prerelease: "true"
  artifacthub.io/images: |
    - name: twinrun
      image: docker.io/twinrun/twinrun:0.2.0
    - name: twinrun-hook
      image: docker.io/twinrun/twinrun-hook:0.2.0
    - name: twinrun-vault
      image: docker.io/twinrun/twinrun-vault:0.2.0
    - name: etcd
      image: registry.k8s.io/etcd:3.6.5-0
  artifacthub.io/crds: |
    - kind: ProtectedVM
      version: v1alpha1
      name: protectedvms.twinrun.dev
      displayName: Protected VM
      description: A virtual machine and the level of availability its owner asks for.
    - kind: SplitSitePair
      version: v1alpha1
      name: splitsitepairs.twinrun.dev
      displayName: Split-site pair
      description: Two sites, each with one side of every guest placed by it.
    - kind: DRPolicy
      version: v1alpha1
      name: drpolicies.twinrun.dev
      displayName: Disaster recovery policy
      description: Where recovery points of guests go, and how new the newest one has to be.
    - kind: GuestPair
      version: v1alpha1
      name: guestpairs.twinrun.dev
      displayName: Guest pair
      description: A protected guest as its two agents need it; written by Twinrun, not by people.
  artifacthub.io/crdsExamples: |
    - apiVersion: twinrun.dev/v1alpha1
      kind: ProtectedVM
      metadata: { name: web, namespace: shop }
      spec:
        mode: FaultTolerant
        virtualMachineRef: { name: web }
        placement: { nodes: [node-a, node-b] }
