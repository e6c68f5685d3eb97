{{- include "twinrun.prepareValues" . -}}
{{- if .Values.admissionPolicies.enabled }}
# KubeVirt stops a VirtualMachine by deleting its VMI, which an engine takes for the loss of a pod. With this policy the request
# stays in the VirtualMachine until the operator has told both engines, and deletes the VMI itself.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: twinrun-guest-stops
  labels:
    {{- include "twinrun.labels" (list . "") | nindent 4 }}
  {{- include "twinrun.annotations" (list .) }}
spec:
  failurePolicy: Ignore
  matchConstraints:
    resourceRules:
      - apiGroups: [kubevirt.io]
        apiVersions: ["*"]
        resources: [virtualmachineinstances]
        operations: [DELETE]
    objectSelector:
      matchExpressions:
        - { key: twinrun.dev/guest, operator: Exists }
  matchConditions:
    - name: by-kubevirt
      expression: request.userInfo.username.matches('^system:serviceaccount:[^:]+:kubevirt-controller$')
  validations:
    - expression: oldObject.?status.?phase.orValue('') != 'Running' || has(oldObject.metadata.deletionTimestamp)
      message: >-
        this VMI is a replica of a protected VM, so Twinrun's operator carries out the request: see status.power of its
        ProtectedVM
      reason: Forbidden
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: twinrun-guest-stops
  labels:
    {{- include "twinrun.labels" (list . "") | nindent 4 }}
  {{- include "twinrun.annotations" (list .) }}
spec:
  policyName: twinrun-guest-stops
  validationActions: [Deny]
{{- end }}
