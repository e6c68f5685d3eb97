{{- include "twinrun.prepareValues" . -}}
{{- if and .Values.admissionPolicies.enabled .Values.quorum.install (eq .Values.quorum.store "lease") }}
# Protects the Lease that prevents split brain. While a VM's GuestPair exists, only the quorum may write it and nobody may delete
# it. Evaluated for each GuestPair. The operator deletes the Lease after the VM.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: twinrun-guest-records
  labels:
    {{- include "twinrun.labels" (list . "") | nindent 4 }}
  {{- include "twinrun.annotations" (list .) }}
spec:
  failurePolicy: Ignore
  paramKind: { apiVersion: twinrun.dev/v1alpha1, kind: GuestPair }
  matchConstraints:
    namespaceSelector:
      matchLabels: { kubernetes.io/metadata.name: {{ .Namespace }} }
    resourceRules:
      - apiGroups: [coordination.k8s.io]
        apiVersions: ["*"]
        resources: [leases]
        operations: [UPDATE, DELETE]
  matchConditions:
    - name: by-others
      expression: >-
        !(request.userInfo.username in
        ['{{ include "twinrun.username" (list . "twinrun-operator") }}', '{{ include "twinrun.username" (list . "twinrun-quorum") }}'])
    # A collection delete has no name.
    - name: a-record
      expression: oldObject != null && oldObject.metadata.?labels[?'twinrun.dev/guest'].hasValue()
  validations:
    - expression: params.spec.guest != oldObject.metadata.labels['twinrun.dev/guest']
      messageExpression: >-
        'VM ' + params.spec.guest + ' is protected, and this Lease prevents split brain: delete its ProtectedVM instead'
      reason: Forbidden
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: twinrun-guest-records
  labels:
    {{- include "twinrun.labels" (list . "") | nindent 4 }}
  {{- include "twinrun.annotations" (list .) }}
spec:
  policyName: twinrun-guest-records
  paramRef:
    namespace: {{ .Namespace | quote }}
    selector: {}
    parameterNotFoundAction: Allow
  validationActions: [Deny]
{{- end }}
