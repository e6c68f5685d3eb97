{{- include "twinrun.prepareValues" . -}}
{{- if .Values.admissionPolicies.enabled }}
# Allows one ProtectedVM per VirtualMachine. Evaluated for each ProtectedVM in the namespace. If two are created concurrently, the
# later one becomes Stalled.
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
        + params.metadata.name + ' already: edit that ProtectedVM, or delete it first'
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
  # Looked up in the request's namespace.
  paramRef:
    selector: {}
    parameterNotFoundAction: Allow
  validationActions: [Deny]
{{- end }}
