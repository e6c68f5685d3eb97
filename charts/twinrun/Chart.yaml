apiVersion: v2
name: twinrun
description: Keeps a KubeVirt virtual machine running when its server fails.
type: application
version: 0.6.0
appVersion: 0.6.0
# Pod tokens include the node name since 1.32. Admission policies and agent certificates depend on this.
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
      image: docker.io/twinrun/twinrun:0.6.0
    - name: twinrun-hook
      image: docker.io/twinrun/twinrun-hook:0.6.0
    - name: twinrun-vault
      image: docker.io/twinrun/twinrun-vault:0.6.0
    - name: etcd
      image: registry.k8s.io/etcd:3.6.18-0
  artifacthub.io/crds: |
    - kind: ProtectedVM
      version: v1alpha1
      name: protectedvms.twinrun.dev
      displayName: Protected VM
      description: A virtual machine and its protection mode.
    - kind: SplitSitePair
      version: v1alpha1
      name: splitsitepairs.twinrun.dev
      displayName: Split-site pair
      description: Two sites that each host one replica of a VM.
    - kind: DRPolicy
      version: v1alpha1
      name: drpolicies.twinrun.dev
      displayName: Disaster recovery policy
      description: The target vault and the recovery point objective (RPO) of VMs.
    - kind: GuestPair
      version: v1alpha1
      name: guestpairs.twinrun.dev
      displayName: Guest pair
      description: Internal state of a protected VM, shared by the operator and two agents.
    - kind: UsageHistory
      version: v1alpha1
      name: usagehistories.twinrun.dev
      displayName: Usage history
      description: A day of resource usage of a protected VM.
  artifacthub.io/crdsExamples: |
    - apiVersion: twinrun.dev/v1alpha1
      kind: ProtectedVM
      metadata: { name: web, namespace: shop }
      spec:
        mode: FaultTolerant
        virtualMachineRef: { name: web }
        placement: { nodes: [node-a, node-b] }
