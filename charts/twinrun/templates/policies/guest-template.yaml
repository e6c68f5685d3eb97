{{- include "twinrun.prepareValues" . -}}
{{- if .Values.admissionPolicies.enabled }}
# Both sides of a guest were made from its ProtectedVM's template, and are the same machine. One that is changed while the guest runs
# would reach the side that is made next, and no other. A guest that was shut down starts on both sides as its template is by then;
# but its volumes have their names from there, and under others it would find empty ones.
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
    # The quorum has a record of a guest before there is one: what never started may be corrected.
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
        spec.virtualMachineTemplate: a guest that has run keeps its volumes, each under its name, for both its sides have their own:
        copy what is in them (kubectl twinrun export), delete the ProtectedVM, which deletes the volumes that were made for it, and
        apply it again as it is to be
      reason: Forbidden
    - expression: variables.isDown || variables.after == variables.before
      message: >-
        spec.virtualMachineTemplate: cannot change while the guest runs, for both its sides have to be the same machine: shut it
        down from inside, change the template, then start it again (kubectl annotate pvm NAME twinrun.dev/start=true)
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
