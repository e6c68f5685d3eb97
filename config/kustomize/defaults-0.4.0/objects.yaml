# Generated from charts/twinrun with compatibilityVersion=0.4.0 by make generate: change it there.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: twinrun-adopted-vm-data-deletion
  labels:
    app.kubernetes.io/instance: twinrun
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/name: twinrun
    app.kubernetes.io/part-of: twinrun
    app.kubernetes.io/version: 0.6.0
    helm.sh/chart: twinrun-0.6.0
  annotations:
    argocd.argoproj.io/compare-options: IgnoreExtraneous
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
    kustomize.toolkit.fluxcd.io/prune: disabled
spec:
  failurePolicy: Ignore
  paramKind:
    apiVersion: kubevirt.io/v1
    kind: VirtualMachine
  matchConstraints:
    resourceRules:
      - apiGroups:
          - ""
        apiVersions:
          - v1
        resources:
          - persistentvolumeclaims
        operations:
          - DELETE
      - apiGroups:
          - cdi.kubevirt.io
        apiVersions:
          - "*"
        resources:
          - datavolumes
        operations:
          - DELETE
    objectSelector:
      matchExpressions:
        - key: twinrun.dev/allow-delete
          operator: NotIn
          values:
            - "true"
  matchConditions:
    - name: not-deleted-yet
      expression: oldObject != null && !has(dyn(oldObject).metadata.deletionTimestamp)
    - name: not-by-twinrun
      expression: request.userInfo.username != 'system:serviceaccount:twinrun:twinrun-operator'
  variables:
    - name: vm
      expression: dyn(params)
    - name: target
      expression: dyn(oldObject).metadata
    - name: isProtected
      expression: variables.vm.metadata.?annotations[?'twinrun.dev/original'].hasValue() || 'twinrun.dev/protection'
        in variables.vm.metadata.?finalizers.orValue([]) && variables.vm.spec.?recoverFrom.?use.orValue('') !=
        'Test'
    - name: hasConsent
      expression: variables.vm.metadata.?labels[?'twinrun.dev/allow-delete'].orValue('') == 'true' ||
        variables.vm.metadata.?annotations[?'twinrun.dev/discard-disks'].orValue('') == 'true' ||
        request.resource.resource != 'namespaces' && dyn(namespaceObject).?status.?phase.orValue('') ==
        'Terminating'
    - name: spec
      expression: variables.vm.spec.?virtualMachineTemplate.?spec.orValue(variables.vm.spec)
    - name: isAttached
      expression: variables.vm.spec.?hardware.?disks.orValue([]).exists(each, each.?claimName.orValue('') ==
        variables.target.name && each.?state.orValue('') != 'Absent') ||
        variables.vm.?status.?hardware.?disks.orValue([]).exists(each, each.?claimName.orValue('') ==
        variables.target.name)
    - name: risksData
      expression: request.resource.resource == 'namespaces' || !has(variables.target.ownerReferences) &&
        !variables.target.?labels[?'twinrun.dev/guest'].hasValue() &&
        !variables.spec.?dataVolumeTemplates.orValue([]).exists(each, each.metadata.name ==
        variables.target.name) && (variables.isAttached ||
        variables.spec.?template.?spec.?volumes.orValue([]).exists(each,
        each.?persistentVolumeClaim.?claimName.orValue(each.?dataVolume.?name.orValue('')) ==
        variables.target.name))
  validations:
    - expression: "!variables.isProtected || variables.hasConsent || !variables.risksData"
      messageExpression: "'VM ' + string(variables.vm.metadata.name) + ' is protected, and this deletion could lead
        to the loss of its disks. ' + 'End the protection with kubectl twinrun unprotect; or, to delete this '
        + request.kind.kind + ' anyway, label it twinrun.dev/allow-delete=true'"
      reason: Forbidden
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: twinrun-vm-data-deletion
  labels:
    app.kubernetes.io/instance: twinrun
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/name: twinrun
    app.kubernetes.io/part-of: twinrun
    app.kubernetes.io/version: 0.6.0
    helm.sh/chart: twinrun-0.6.0
  annotations:
    argocd.argoproj.io/compare-options: IgnoreExtraneous
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
    kustomize.toolkit.fluxcd.io/prune: disabled
spec:
  failurePolicy: Ignore
  paramKind:
    apiVersion: twinrun.dev/v1alpha1
    kind: ProtectedVM
  matchConstraints:
    resourceRules:
      - apiGroups:
          - ""
        apiVersions:
          - v1
        resources:
          - persistentvolumeclaims
          - namespaces
        operations:
          - DELETE
      - apiGroups:
          - cdi.kubevirt.io
        apiVersions:
          - "*"
        resources:
          - datavolumes
        operations:
          - DELETE
    objectSelector:
      matchExpressions:
        - key: twinrun.dev/allow-delete
          operator: NotIn
          values:
            - "true"
  matchConditions:
    - name: not-deleted-yet
      expression: oldObject != null && !has(dyn(oldObject).metadata.deletionTimestamp)
    - name: not-by-twinrun
      expression: request.userInfo.username != 'system:serviceaccount:twinrun:twinrun-operator'
  variables:
    - name: vm
      expression: dyn(params)
    - name: target
      expression: dyn(oldObject).metadata
    - name: isProtected
      expression: variables.vm.metadata.?annotations[?'twinrun.dev/original'].hasValue() || 'twinrun.dev/protection'
        in variables.vm.metadata.?finalizers.orValue([]) && variables.vm.spec.?recoverFrom.?use.orValue('') !=
        'Test'
    - name: hasConsent
      expression: variables.vm.metadata.?labels[?'twinrun.dev/allow-delete'].orValue('') == 'true' ||
        variables.vm.metadata.?annotations[?'twinrun.dev/discard-disks'].orValue('') == 'true' ||
        request.resource.resource != 'namespaces' && dyn(namespaceObject).?status.?phase.orValue('') ==
        'Terminating'
    - name: spec
      expression: variables.vm.spec.?virtualMachineTemplate.?spec.orValue(variables.vm.spec)
    - name: isAttached
      expression: variables.vm.spec.?hardware.?disks.orValue([]).exists(each, each.?claimName.orValue('') ==
        variables.target.name && each.?state.orValue('') != 'Absent') ||
        variables.vm.?status.?hardware.?disks.orValue([]).exists(each, each.?claimName.orValue('') ==
        variables.target.name)
    - name: risksData
      expression: request.resource.resource == 'namespaces' || !has(variables.target.ownerReferences) &&
        !variables.target.?labels[?'twinrun.dev/guest'].hasValue() &&
        !variables.spec.?dataVolumeTemplates.orValue([]).exists(each, each.metadata.name ==
        variables.target.name) && (variables.isAttached ||
        variables.spec.?template.?spec.?volumes.orValue([]).exists(each,
        each.?persistentVolumeClaim.?claimName.orValue(each.?dataVolume.?name.orValue('')) ==
        variables.target.name))
  validations:
    - expression: "!variables.isProtected || variables.hasConsent || !variables.risksData"
      messageExpression: "'VM ' + string(variables.vm.metadata.name) + ' is protected, and this deletion could lead
        to the loss of its disks. ' + 'End the protection with kubectl twinrun unprotect; or, to delete this '
        + request.kind.kind + ' anyway, label it twinrun.dev/allow-delete=true'"
      reason: Forbidden
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: twinrun-vm-deletion
  labels:
    app.kubernetes.io/instance: twinrun
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/name: twinrun
    app.kubernetes.io/part-of: twinrun
    app.kubernetes.io/version: 0.6.0
    helm.sh/chart: twinrun-0.6.0
  annotations:
    argocd.argoproj.io/compare-options: IgnoreExtraneous
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
    kustomize.toolkit.fluxcd.io/prune: disabled
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
      - apiGroups:
          - twinrun.dev
        apiVersions:
          - "*"
        resources:
          - protectedvms
        operations:
          - DELETE
      - apiGroups:
          - kubevirt.io
        apiVersions:
          - "*"
        resources:
          - virtualmachines
        operations:
          - DELETE
    objectSelector:
      matchExpressions:
        - key: twinrun.dev/allow-delete
          operator: NotIn
          values:
            - "true"
  matchConditions:
    - name: not-deleted-yet
      expression: oldObject != null && !has(dyn(oldObject).metadata.deletionTimestamp)
    - name: not-by-twinrun
      expression: request.userInfo.username != 'system:serviceaccount:twinrun:twinrun-operator'
  variables:
    - name: vm
      expression: dyn(oldObject)
    - name: target
      expression: dyn(oldObject).metadata
    - name: isProtected
      expression: variables.vm.metadata.?annotations[?'twinrun.dev/original'].hasValue() || 'twinrun.dev/protection'
        in variables.vm.metadata.?finalizers.orValue([]) && variables.vm.spec.?recoverFrom.?use.orValue('') !=
        'Test'
    - name: hasConsent
      expression: variables.vm.metadata.?labels[?'twinrun.dev/allow-delete'].orValue('') == 'true' ||
        variables.vm.metadata.?annotations[?'twinrun.dev/discard-disks'].orValue('') == 'true' ||
        request.resource.resource != 'namespaces' && dyn(namespaceObject).?status.?phase.orValue('') ==
        'Terminating'
    - name: risksData
      expression: "!has(variables.vm.spec.recoverFrom) && !(has(variables.vm.spec.virtualMachineTemplate) &&
        variables.vm.metadata.?annotations[?'twinrun.dev/keep-vm'].orValue('') == 'true')"
  validations:
    - expression: "!variables.isProtected || variables.hasConsent || !variables.risksData"
      messageExpression: "'VM ' + string(variables.vm.metadata.name) + ' is protected, and this deletion could lead
        to the loss of its disks. ' + 'End the protection with kubectl twinrun unprotect; or, to delete this '
        + request.kind.kind + ' anyway, label it twinrun.dev/allow-delete=true'"
      reason: Forbidden
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: twinrun-adopted-vm-data-deletion
  labels:
    app.kubernetes.io/instance: twinrun
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/name: twinrun
    app.kubernetes.io/part-of: twinrun
    app.kubernetes.io/version: 0.6.0
    helm.sh/chart: twinrun-0.6.0
  annotations:
    argocd.argoproj.io/compare-options: IgnoreExtraneous
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
    kustomize.toolkit.fluxcd.io/prune: disabled
spec:
  policyName: twinrun-adopted-vm-data-deletion
  paramRef:
    selector: {}
    parameterNotFoundAction: Allow
  validationActions:
    - Deny
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: twinrun-vm-data-deletion
  labels:
    app.kubernetes.io/instance: twinrun
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/name: twinrun
    app.kubernetes.io/part-of: twinrun
    app.kubernetes.io/version: 0.6.0
    helm.sh/chart: twinrun-0.6.0
  annotations:
    argocd.argoproj.io/compare-options: IgnoreExtraneous
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
    kustomize.toolkit.fluxcd.io/prune: disabled
spec:
  policyName: twinrun-vm-data-deletion
  paramRef:
    selector: {}
    parameterNotFoundAction: Allow
  validationActions:
    - Deny
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: twinrun-vm-deletion
  labels:
    app.kubernetes.io/instance: twinrun
    app.kubernetes.io/managed-by: kustomize
    app.kubernetes.io/name: twinrun
    app.kubernetes.io/part-of: twinrun
    app.kubernetes.io/version: 0.6.0
    helm.sh/chart: twinrun-0.6.0
  annotations:
    argocd.argoproj.io/compare-options: IgnoreExtraneous
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
    kustomize.toolkit.fluxcd.io/prune: disabled
spec:
  policyName: twinrun-vm-deletion
  validationActions:
    - Deny
