{{- include "twinrun.prepareValues" . -}}
{{- if .Values.admissionPolicies.enabled }}
# The label and annotations by which hook, agent and operator know a guest are Twinrun's to write: with them anybody who may make
# a VirtualMachineInstance could pass it off as a side of another's guest. KubeVirt copies them from a VirtualMachine's template
# into the instance, and may do no more: what it makes for others (clones, restored snapshots, pools, replica sets) has to be
# without them, and so have the templates it makes that from. What undoes an adoption is written back by the operator with its own
# rights, so nobody else may say what that is.
{{- $controller := include "twinrun.isKubevirtController" . }}
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: twinrun-guest-marks
  labels:
    {{- include "twinrun.labels" (list . "") | nindent 4 }}
  {{- include "twinrun.annotations" (list .) }}
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
      - apiGroups: [kubevirt.io]
        apiVersions: ["*"]
        resources: [virtualmachineinstances, virtualmachines, virtualmachineinstancereplicasets]
        operations: [CREATE, UPDATE]
  matchConditions:
    - name: not-by-twinrun
      expression: request.userInfo.username != '{{ include "twinrun.username" (list . "twinrun-operator") }}'
    - name: not-kubevirt-making-an-instance
      expression: >-
        !({{ $controller }} && request.operation == 'CREATE'
        && request.resource.resource == 'virtualmachineinstances')
    # A backup has an adopted VirtualMachine with its marks. Whoever may restore GuestPairs may restore that too.
    - name: not-a-restore
      expression: >-
        !(request.operation == 'CREATE' && request.resource.resource == 'virtualmachines'
        && ['velero.io/restore-name', 'twinrun.dev/restored'].exists(key, object.metadata.?labels[?key].hasValue())
        && authorizer.group('twinrun.dev').resource('guestpairs').namespace('{{ .Namespace }}').check('create').allowed())
  variables:
    # Of the VirtualMachineInstance, or of the one that is made from the template.
    - name: after
      expression: >-
        request.resource.resource == 'virtualmachineinstances' ? object.metadata : object.?spec.?template.?metadata.orValue({})
    - name: before
      expression: >-
        oldObject == null ? {} :
        request.resource.resource == 'virtualmachineinstances' ? oldObject.metadata : oldObject.?spec.?template.?metadata.orValue({})
    - name: original
      expression: "'twinrun.dev/original'"
    - name: annotations
      expression: "['twinrun.dev/guest', 'twinrun.dev/started-as', 'twinrun.dev/protected-vm']"
  validations:
    - expression: >-
        variables.annotations.all(key,
        variables.after.?annotations[?key].orValue('') == variables.before.?annotations[?key].orValue(''))
      message: >-
        annotations twinrun.dev/guest, twinrun.dev/started-as and twinrun.dev/protected-vm are Twinrun's to write:
        make a ProtectedVM instead; clone a protected VirtualMachine without them (spec.template.annotationFilters and labelFilters
        of the VirtualMachineClone: '*', '!twinrun.dev/*')
      reason: Forbidden
    - expression: >-
        variables.after.?labels[?'twinrun.dev/guest'].orValue('') == variables.before.?labels[?'twinrun.dev/guest'].orValue('')
      message: "label twinrun.dev/guest is Twinrun's to write: make a ProtectedVM instead"
      reason: Forbidden
    - expression: >-
        variables.after.?labels[?'twinrun.dev/hook'].orValue('') == variables.before.?labels[?'twinrun.dev/hook'].orValue('')
        && variables.after.?annotations[?'twinrun.dev/running-machine'].orValue('')
        == variables.before.?annotations[?'twinrun.dev/running-machine'].orValue('')
      message: "label twinrun.dev/hook and annotation twinrun.dev/running-machine are Twinrun's to write: make a ProtectedVM instead"
      reason: Forbidden
    - expression: >-
        variables.after.?annotations[?'twinrun.dev/tsc-frequency'].orValue('')
        == variables.before.?annotations[?'twinrun.dev/tsc-frequency'].orValue('')
      message: "annotation twinrun.dev/tsc-frequency is Twinrun's to write: set minimumClusterTSCFrequency in KubeVirt instead"
      reason: Forbidden
    - expression: >-
        object.metadata.?annotations[?variables.original].orValue('')
        == (oldObject == null ? '' : oldObject.metadata.?annotations[?variables.original].orValue(''))
      message: >-
        annotation twinrun.dev/original is Twinrun's to write: it is what the VirtualMachine was before it was protected; clone one
        without it (spec.annotationFilters of the VirtualMachineClone: '*', '!twinrun.dev/*')
      reason: Forbidden
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: twinrun-guest-marks
  labels:
    {{- include "twinrun.labels" (list . "") | nindent 4 }}
  {{- include "twinrun.annotations" (list .) }}
spec:
  policyName: twinrun-guest-marks
  validationActions: [Deny]
{{- end }}
