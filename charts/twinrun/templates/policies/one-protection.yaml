{{- include "twinrun.prepareValues" . -}}
{{- if .Values.admissionPolicies.enabled }}
# A VirtualMachine has one ProtectedVM. Asked for each ProtectedVM there is in the namespace; of two that are made in the same
# moment the later one says so in its condition Stalled.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: twinrun-one-protection
  labels:
    {{- include "twinrun.labels" (list . "") | nindent 4 }}
  {{- include "twinrun.annotations" (list .) }}
spec:
  # A convenience only.
  failurePolicy: Ignore
  paramKind: { apiVersion: twinrun.dev/v1alpha1, kind: ProtectedVM }
  matchConstraints:
    resourceRules:
      - apiGroups: [twinrun.dev]
        apiVersions: ["*"]
        resources: [protectedvms]
        operations: [CREATE]
  matchConditions:
    - name: of-a-virtual-machine
      expression: has(object.spec.virtualMachineRef)
  validations:
    - expression: >-
        params.metadata.name == object.metadata.?name.orValue('')
        || (params.spec.?recoverFrom.?use.orValue('') == 'Takeover' ? params.metadata.name
        : params.spec.?virtualMachineRef.?name.orValue('')) != object.spec.virtualMachineRef.name
      messageExpression: >-
        'spec.virtualMachineRef.name: VirtualMachine ' + object.spec.virtualMachineRef.name + ' is protected by ProtectedVM '
        + params.metadata.name + ' already: change that one, or delete it first'
      reason: Invalid
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: twinrun-one-protection
  labels:
    {{- include "twinrun.labels" (list . "") | nindent 4 }}
  {{- include "twinrun.annotations" (list .) }}
spec:
  policyName: twinrun-one-protection
  # In the namespace of the one that is made.
  paramRef:
    selector: {}
    parameterNotFoundAction: Allow
  validationActions: [Deny]
{{- end }}
