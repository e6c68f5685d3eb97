{{- include "twinrun.prepareValues" . -}}
{{- if .Values.admissionPolicies.enabled }}
# Reserves the labels and annotations that identify a replica. Otherwise, anyone who can create a VMI could impersonate a replica
# of another VM. KubeVirt may only copy them from a VirtualMachine's template to its VMI; clones, restored snapshots, pools and
# replica sets must not have them. The saved original spec is reserved too, because the operator applies it with its own
# permissions.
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
    # Backups contain these labels and annotations. Users who may restore GuestPairs may restore them too.
    - name: not-a-restore
      expression: >-
        !(request.operation == 'CREATE' && request.resource.resource == 'virtualmachines'
        && ['velero.io/restore-name', 'twinrun.dev/restored'].exists(key, object.metadata.?labels[?key].hasValue())
        && authorizer.group('twinrun.dev').resource('guestpairs').namespace('{{ .Namespace }}').check('create').allowed())
  variables:
    # The metadata of the VMI, or of the VMI template.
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
        annotations twinrun.dev/guest, twinrun.dev/started-as and twinrun.dev/protected-vm are reserved for Twinrun:
        create a ProtectedVM instead; clone a protected VirtualMachine without them (spec.template.annotationFilters and labelFilters
        of the VirtualMachineClone: '*', '!twinrun.dev/*')
      reason: Forbidden
    - expression: >-
        variables.after.?labels[?'twinrun.dev/guest'].orValue('') == variables.before.?labels[?'twinrun.dev/guest'].orValue('')
      message: "label twinrun.dev/guest is reserved for Twinrun: create a ProtectedVM instead"
      reason: Forbidden
    - expression: >-
        variables.after.?annotations[?'twinrun.dev/running-machine'].orValue('')
        == variables.before.?annotations[?'twinrun.dev/running-machine'].orValue('')
      message: "annotation twinrun.dev/running-machine is reserved for Twinrun: create a ProtectedVM instead"
      reason: Forbidden
    - expression: >-
        variables.after.?annotations[?'twinrun.dev/tsc-frequency'].orValue('')
        == variables.before.?annotations[?'twinrun.dev/tsc-frequency'].orValue('')
      message: "annotation twinrun.dev/tsc-frequency is reserved for Twinrun: set minimumClusterTSCFrequency in KubeVirt instead"
      reason: Forbidden
    - expression: >-
        variables.after.?annotations[?'twinrun.dev/cpu'].orValue('') == variables.before.?annotations[?'twinrun.dev/cpu'].orValue('')
      message: "annotation twinrun.dev/cpu is reserved for Twinrun: set the model and features in spec.domain.cpu instead"
      reason: Forbidden
    - expression: >-
        object.metadata.?annotations[?'twinrun.dev/deferred-edit'].orValue('')
        == (oldObject == null ? '' : oldObject.metadata.?annotations[?'twinrun.dev/deferred-edit'].orValue(''))
        && variables.after.?annotations[?'twinrun.dev/without-edit'].orValue('')
        == variables.before.?annotations[?'twinrun.dev/without-edit'].orValue('')
      message: "annotations twinrun.dev/deferred-edit and twinrun.dev/without-edit are reserved for Twinrun: edit the spec instead"
      reason: Forbidden
    # Its disks may still be in use by a replica.
    - expression: >-
        !('twinrun.dev/conversion' in object.metadata.?annotations.orValue({})) || object.?spec.?runStrategy.orValue('') == 'Halted'
      message: this VirtualMachine cannot be started until its ProtectedVM, which is being deleted, is gone
      reason: Forbidden
    - expression: >-
        object.metadata.?annotations[?variables.original].orValue('')
        == (oldObject == null ? '' : oldObject.metadata.?annotations[?variables.original].orValue(''))
      message: >-
        annotation twinrun.dev/original is reserved for Twinrun: it stores the spec from before protection; clone the VirtualMachine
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
