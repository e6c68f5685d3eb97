{{- include "twinrun.prepareValues" . -}}
{{- if .Values.admissionPolicies.enabled }}
{{- $operator := include "twinrun.username" (list . "twinrun-operator") }}
# RBAC cannot limit a patch to some pods or fields, and a patch of a pod's image would run code in that pod.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: twinrun-replica-pods
  labels:
    {{- include "twinrun.labels" (list . "") | nindent 4 }}
  {{- include "twinrun.annotations" (list .) }}
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
      - apiGroups: [""]
        apiVersions: [v1]
        resources: [pods, pods/status]
        operations: [UPDATE]
  matchConditions:
    - name: by-the-operator
      expression: request.userInfo.username == '{{ $operator }}'
  validations:
    - expression: >-
        ['twinrun.dev/guest', 'kubevirt.io', 'kubevirt.io/created-by'].all(key,
        oldObject.metadata.?labels[?key].hasValue() && object.metadata.?labels[?key] == oldObject.metadata.?labels[?key])
        && object.spec == oldObject.spec
        && [dyn(object.status), dyn(oldObject.status)].all(status, status.all(key,
        key == 'conditions' || dyn(object.status)[?key] == dyn(oldObject.status)[?key]))
      message: Twinrun's operator may change only the metadata and conditions of replicas' pods
      reason: Forbidden
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: twinrun-replica-pods
  labels:
    {{- include "twinrun.labels" (list . "") | nindent 4 }}
  {{- include "twinrun.annotations" (list .) }}
spec:
  policyName: twinrun-replica-pods
  validationActions: [Deny]
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: twinrun-vm-services
  labels:
    {{- include "twinrun.labels" (list . "") | nindent 4 }}
  {{- include "twinrun.annotations" (list .) }}
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
      - apiGroups: [""]
        apiVersions: [v1]
        resources: [services]
        operations: [UPDATE, DELETE]
  matchConditions:
    - name: by-the-operator
      expression: request.userInfo.username == '{{ $operator }}'
  validations:
    - expression: >-
        request.operation == 'UPDATE'
        && (oldObject.metadata.?ownerReferences.orValue([]).exists(owner, owner.kind == 'VirtualMachineInstance')
        || ['vmi.kubevirt.io/id', 'vm.kubevirt.io/name', 'twinrun.dev/guest'].exists(key, oldObject.spec.?selector[?key].hasValue()))
        && object.metadata.?labels == oldObject.metadata.?labels
        && object.metadata.?annotations == oldObject.metadata.?annotations
        && [dyn(object.spec), dyn(oldObject.spec)].all(spec, spec.all(key,
        key == 'selector' || dyn(object.spec)[?key] == dyn(oldObject.spec)[?key]))
      message: Twinrun's operator may change only the selector and owner of a VM's Service
      reason: Forbidden
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: twinrun-vm-services
  labels:
    {{- include "twinrun.labels" (list . "") | nindent 4 }}
  {{- include "twinrun.annotations" (list .) }}
spec:
  policyName: twinrun-vm-services
  validationActions: [Deny]
{{- end }}
