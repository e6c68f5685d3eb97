{{- include "twinrun.prepareValues" . -}}
{{- if .Values.admissionPolicies.enabled }}
# Keeps both replicas identical: a template change under a running VM would reach only the next replica created. A stopped VM's
# template may change, except for its volumes, because renamed volumes would be recreated empty.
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
    - name: isDown
      expression: >-
        oldObject.status.?conditions.orValue([]).exists(each, each.type == 'Ready' && each.reason == 'NotRunning')
  validations:
    - expression: >-
        variables.volumesAfter == variables.volumesBefore
        && variables.after.?dataVolumeTemplates.orValue([]) == variables.before.?dataVolumeTemplates.orValue([])
      message: >-
        spec.virtualMachineTemplate: volumes cannot change after the first start, because each replica has its own:
        {{ include "twinrun.remedy.resize" . }}
      reason: Forbidden
    - expression: variables.isDown || variables.after == variables.before
      message: >-
        spec.virtualMachineTemplate: cannot change while the VM is running, because both replicas must match:
        {{ include "twinrun.remedy.stoppedChange" . | wrap 110 | indent 8 | trim }}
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
