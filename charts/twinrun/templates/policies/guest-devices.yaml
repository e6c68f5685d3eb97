{{- include "twinrun.prepareValues" . -}}
{{- if .Values.admissionPolicies.enabled }}
# Denies device, CPU and memory changes to a protected VM: they would reach only one replica, and be lost in a failover. Every
# hotplug changes the VMI's spec. Edits to a running VirtualMachine are denied too, so that the user sees the error. Writes to a
# VirtualMachine by KubeVirt's controller do not themselves trigger a hotplug.
{{- $controller := include "twinrun.isKubevirtController" . }}
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: twinrun-guest-devices
  labels:
    {{- include "twinrun.labels" (list . "") | nindent 4 }}
  {{- include "twinrun.annotations" (list .) }}
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
      - apiGroups: [kubevirt.io]
        apiVersions: ["*"]
        resources: [virtualmachineinstances, virtualmachines]
        operations: [UPDATE]
  matchConditions:
    # During live protection, the template is not yet annotated. A VirtualMachine with held-at is stopped and may be changed.
    - name: is-of-a-guest
      expression: >-
        request.resource.resource == 'virtualmachineinstances' ?
        'twinrun.dev/guest' in oldObject.metadata.?annotations.orValue({}) :
        'twinrun.dev/guest' in oldObject.spec.?template.?metadata.?annotations.orValue({})
        || ('twinrun.dev/original' in oldObject.metadata.?annotations.orValue({})
        && !('twinrun.dev/held-at' in oldObject.metadata.?annotations.orValue({})))
    - name: not-by-twinrun
      expression: request.userInfo.username != '{{ include "twinrun.username" (list . "twinrun-operator") }}'
    - name: not-kubevirt-writing-a-machine
      expression: "!({{ $controller }} && request.resource.resource == 'virtualmachines')"
  variables:
    - name: before
      expression: >-
        request.resource.resource == 'virtualmachineinstances' ? oldObject.spec : oldObject.spec.?template.?spec.orValue({})
    - name: after
      expression: >-
        request.resource.resource == 'virtualmachineinstances' ? object.spec : object.spec.?template.?spec.orValue({})
    - name: volumesBefore
      expression: >-
        variables.before.?volumes.orValue([]).map(each, each.name + ' ' + each.?persistentVolumeClaim.?claimName.orValue('')
        + each.?dataVolume.?name.orValue('')) + variables.before.?utilityVolumes.orValue([]).map(each, each.name)
    - name: volumesAfter
      expression: >-
        variables.after.?volumes.orValue([]).map(each, each.name + ' ' + each.?persistentVolumeClaim.?claimName.orValue('')
        + each.?dataVolume.?name.orValue('')) + variables.after.?utilityVolumes.orValue([]).map(each, each.name)
    - name: cardsBefore
      expression: variables.before.?domain.?devices.?interfaces.orValue([]).map(each, each.name + each.?state.orValue(''))
    - name: cardsAfter
      expression: variables.after.?domain.?devices.?interfaces.orValue([]).map(each, each.name + each.?state.orValue(''))
    - name: sizeBefore
      expression: >-
        [dyn(variables.before.?domain.?cpu.?sockets.orValue(0)), dyn(variables.before.?domain.?cpu.?cores.orValue(0)),
        dyn(variables.before.?domain.?cpu.?threads.orValue(0)), dyn(variables.before.?domain.?memory.?guest.orValue('')),
        dyn(variables.before.?domain.?cpu.?features.orValue([])), dyn(variables.before.?domain.?features.?hyperv.orValue({})),
        dyn(variables.before.?domain.?resources.?requests.?memory.orValue(''))]
    - name: sizeAfter
      expression: >-
        [dyn(variables.after.?domain.?cpu.?sockets.orValue(0)), dyn(variables.after.?domain.?cpu.?cores.orValue(0)),
        dyn(variables.after.?domain.?cpu.?threads.orValue(0)), dyn(variables.after.?domain.?memory.?guest.orValue('')),
        dyn(variables.after.?domain.?cpu.?features.orValue([])), dyn(variables.after.?domain.?features.?hyperv.orValue({})),
        dyn(variables.after.?domain.?resources.?requests.?memory.orValue(''))]
  validations:
    # KubeVirt also deletes the claim with the VM's keys when a VMI no longer needs it.
    - expression: >-
        object.spec.?instancetype.orValue({}) == oldObject.spec.?instancetype.orValue({})
        && object.spec.?preference.orValue({}) == oldObject.spec.?preference.orValue({})
        && variables.after.?domain.?devices.?tpm == variables.before.?domain.?devices.?tpm
        && variables.after.?domain.?firmware.?bootloader == variables.before.?domain.?firmware.?bootloader
      message: >-
        the instance type, preference, TPM and bootloader cannot be changed while Twinrun protects the VM, because both replicas must
        match: use kubectl twinrun resize --instancetype; for other changes, kubectl twinrun unprotect
      reason: Forbidden
    - expression: variables.volumesAfter == variables.volumesBefore
      message: >-
        volumes cannot be added, removed or moved to another claim while Twinrun protects the VM, because both replicas must match:
        use kubectl twinrun resize or spec.hardware of the ProtectedVM; for other changes, kubectl twinrun unprotect
      reason: Forbidden
    - expression: variables.cardsAfter == variables.cardsBefore
      message: >-
        network interfaces cannot be added or removed while Twinrun protects the VM, because both replicas must match:
        use kubectl twinrun resize or spec.hardware of the ProtectedVM; for other changes, kubectl twinrun unprotect
      reason: Forbidden
    - expression: variables.sizeAfter == variables.sizeBefore
      message: >-
        CPUs and memory cannot be changed while Twinrun protects the VM, because both replicas must match:
        use kubectl twinrun resize or spec.hardware of the ProtectedVM; for other changes, kubectl twinrun unprotect
      reason: Forbidden
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: twinrun-guest-devices
  labels:
    {{- include "twinrun.labels" (list . "") | nindent 4 }}
  {{- include "twinrun.annotations" (list .) }}
spec:
  policyName: twinrun-guest-devices
  validationActions: [Deny]
{{- end }}
