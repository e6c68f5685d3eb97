{{- include "twinrun.prepareValues" . -}}
{{- if .Values.admissionPolicies.enabled }}
# Denies the template changes that cannot wait for a restart. All others do, because the operator creates each replica from the
# template with which the VM was started. Claims cannot change even while it is stopped: renamed volumes would be recreated empty.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: twinrun-guest-template
  labels:
    {{- include "twinrun.labels" (list . "") | nindent 4 }}
  {{- include "twinrun.annotations" (list .) }}
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
      - apiGroups: [twinrun.dev]
        apiVersions: ["*"]
        resources: [protectedvms]
        operations: [UPDATE]
  matchConditions:
    # The quorum record exists before the first boot. A VM that never started may still be corrected.
    - name: has-run
      expression: >-
        has(oldObject.spec.virtualMachineTemplate) && oldObject.?status.?term.hasValue()
        && !oldObject.status.?conditions.orValue([]).exists(each, each.type == 'Ready' && each.reason == 'Creating')
    - name: not-by-twinrun
      expression: request.userInfo.username != '{{ include "twinrun.username" (list . "twinrun-operator") }}'
  variables:
    - name: before
      expression: oldObject.spec.virtualMachineTemplate.spec
    - name: after
      expression: object.spec.virtualMachineTemplate.spec
    - name: volumesBefore
      expression: >-
        variables.before.template.spec.?volumes.orValue([]).filter(each, has(each.persistentVolumeClaim) || has(each.dataVolume))
        .map(each, each.name + ' ' + each.?persistentVolumeClaim.?claimName.orValue('') + each.?dataVolume.?name.orValue(''))
    - name: volumesAfter
      expression: >-
        variables.after.template.spec.?volumes.orValue([]).filter(each, has(each.persistentVolumeClaim) || has(each.dataVolume))
        .map(each, each.name + ' ' + each.?persistentVolumeClaim.?claimName.orValue('') + each.?dataVolume.?name.orValue(''))
    # The operator does not store cloud-init data or KubeVirt's annotations, so they would reach the next standby. The others decide
    # which claims are replicated, and whether the VM retains its keys, which no unattended restart may change.
    - name: fixed
      expression: >-
        [variables.before, variables.after].map(vm, {
        'cloud-init volumes':
        dyn(vm.template.spec.?volumes.orValue([]).filter(each, has(each.cloudInitNoCloud) || has(each.cloudInitConfigDrive))),
        'the list of CD-ROMs and read-only disks': dyn(vm.template.spec.domain.?devices.?disks.orValue([])
        .filter(each, has(each.cdrom) || each.?disk.?readonly.orValue(false)).map(each, each.name)),
        'domain.devices.tpm': dyn(vm.template.spec.domain.?devices.?tpm.orValue(null)),
        'domain.firmware.bootloader': dyn(vm.template.spec.domain.?firmware.?bootloader.orValue(null)),
        'preference': dyn(vm.?preference.orValue(null))})
    - name: annotations
      expression: "[variables.before, variables.after].map(vm, vm.template.?metadata.?annotations.orValue({}))"
    - name: changed
      expression: >-
        variables.fixed[0].filter(part, variables.fixed[0][part] != variables.fixed[1][part])
        + (variables.annotations[0].filter(key, variables.annotations[0][?key] != variables.annotations[1][?key])
        + variables.annotations[1].filter(key, !(key in variables.annotations[0])))
        .filter(key, key.contains('kubevirt.io/')).map(key, 'annotation ' + string(key))
    - name: isDown
      expression: >-
        oldObject.status.?conditions.orValue([]).exists(each, each.type == 'Ready' && each.reason == 'NotRunning')
        || oldObject.status.?power.?phase.orValue('') == 'Stopped'
  validations:
    - expression: >-
        variables.volumesAfter == variables.volumesBefore
        && variables.after.?dataVolumeTemplates.orValue([]) == variables.before.?dataVolumeTemplates.orValue([])
      message: >-
        spec.virtualMachineTemplate: volumes cannot change after the first start, because each replica has its own:
        {{ include "twinrun.remedy.resize" . }}
      reason: Forbidden
    - expression: variables.isDown || variables.changed == []
      messageExpression: >-
        'spec.virtualMachineTemplate: ' + variables.changed.join(', ') + ' cannot change while the VM is running:
        {{ include "twinrun.remedy.stoppedChange" . | wrap 110 | indent 8 | trim }}'
      reason: Forbidden
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: twinrun-guest-template
  labels:
    {{- include "twinrun.labels" (list . "") | nindent 4 }}
  {{- include "twinrun.annotations" (list .) }}
spec:
  policyName: twinrun-guest-template
  validationActions: [Deny]
{{- end }}
